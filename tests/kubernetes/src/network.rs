//! The node's network: a bridge in a network namespace, and a veth pair that connects it to the
//! machine.
//!
//! ```text
//! machine                     | namespace of the node
//! mainstay-node 10.89.0.254 --+-- uplink --+
//!                             |            bridge0 10.89.0.1 -- pods 10.89.0.10-250
//! ```
//!
//! The API server, the kubelet and the name server listen on the bridge's address. The machine
//! has a route to the Services, so a test outside of the node can connect to them like a pod. The
//! diagram shows IPv4; `addresses.rs` also has the addresses for IPv6.

use std::process::Command;

use anyhow::{Context, Result, bail};
use mainstay_harness::command;

use crate::NAME;
use crate::addresses::{Addresses, IPV4, IpFamilies};

pub const BRIDGE: &str = "bridge0";
pub const UPLINK: &str = "uplink";
/// The bridge's MAC address. It is a locally administered address that ends with the node's IPv4 address.
///
/// Without a fixed address, a bridge uses the lowest MAC address of its ports, so the bridge's address
/// can change when a pod is deleted. Clients of the node would then keep the old address in their ARP
/// cache, and send packets to that address for half a minute or longer.
const BRIDGE_ADDRESS: &str = "02:00:0a:59:00:01";

/// Creates the veth pair between this machine and the network namespace of process `pid`, and
/// configures the machine's end. [`configure_node`] configures the other end.
pub fn connect(pid: u32, families: IpFamilies) -> Result<()> {
    let pid = pid.to_string();
    ip(&[
        "link", "add", NAME, "type", "veth", "peer", "name", UPLINK, "netns", &pid,
    ])?;
    ip(&["link", "set", NAME, "up"])?;
    for family in families.all() {
        add_address(NAME, family.machine, family)?;
        let node = family.node.to_string();
        ip(&["route", "add", family.services, "via", &node, "dev", NAME])?;
    }
    Ok(())
}

/// Gives an interface an address in the subnet of `family`.
fn add_address(interface: &str, address: &str, family: &Addresses) -> Result<()> {
    let (_, length) = family.subnet.split_once('/').unwrap_or_default();
    let address = format!("{address}/{length}");
    let mut arguments = vec!["address", "add", &address, "dev", interface];
    if family.node.is_ipv6() {
        // Otherwise the address is unusable for a second, while the kernel checks that it is unique.
        arguments.push("nodad");
    }
    ip(&arguments)
}

/// Deletes the veth pair, if it exists.
pub fn disconnect() -> Result<()> {
    if exists(NAME) {
        ip(&["link", "delete", NAME])?;
    }
    Ok(())
}

/// Returns an error if this machine already has a route to the node's address ranges.
pub fn check_ranges_unused(families: IpFamilies) -> Result<()> {
    for family in families.all() {
        let version = if family.node.is_ipv6() { "-6" } else { "-4" };
        for range in [family.subnet, family.services] {
            let show = [version, "route", "show", "to", "root", range];
            let found = command::output(Command::new("ip").args(show))?;
            let found = found.trim();
            if !found.is_empty() {
                bail!("this machine already has a route to {range}: {found}");
            }
        }
    }
    Ok(())
}

/// True if the caller's network namespace has an interface with this name.
pub fn exists(name: &str) -> bool {
    command::output(Command::new("ip").args(["link", "show", "dev", name])).is_ok()
}

/// Configures the node's end of the veth pair. Must run in the node's network namespace, after [`connect`].
pub fn configure_node(families: IpFamilies) -> Result<()> {
    ip(&["link", "set", "lo", "up"])?;
    ip(&[
        "link",
        "add",
        BRIDGE,
        "address",
        BRIDGE_ADDRESS,
        "type",
        "bridge",
    ])?;
    ip(&["link", "set", BRIDGE, "up"])?;
    ip(&["link", "set", UPLINK, "master", BRIDGE, "up"])?;
    for family in families.all() {
        add_address(BRIDGE, &family.node.to_string(), family)?;
        // Connections to other addresses fail immediately instead of timing out.
        ip(&["route", "add", "unreachable", family.everywhere])?;
        let forwarding = match family.node.is_ipv6() {
            true => "/proc/sys/net/ipv6/conf/all/forwarding",
            false => "/proc/sys/net/ipv4/ip_forward",
        };
        std::fs::write(forwarding, "1").context("cannot enable IP forwarding")?;
    }
    Ok(())
}

/// Adds a test port to the node's bridge, or removes that port. `pid` is the node's first process.
///
/// The port's MAC address is lower than the random ones of pods. After adding the port, this function
/// deletes the machine's ARP entry for the bridge, so the machine resolves the bridge's address again.
pub fn set_test_port(pid: u32, is_present: bool) -> Result<()> {
    const PORT: &str = "lowest";
    let pid = pid.to_string();
    let ip_link_in_node = |arguments: &[&str]| {
        let mut command = Command::new("nsenter");
        command.args(["--target", &pid, "--net", "ip", "link"]);
        command::output(command.args(arguments)).map(drop)
    };
    if !is_present {
        return ip_link_in_node(&["delete", PORT]);
    }
    let address = "02:00:00:00:00:01";
    ip_link_in_node(&["add", PORT, "address", address, "type", "veth"])?;
    ip_link_in_node(&["set", PORT, "master", BRIDGE, "up"])?;
    let node = IPV4.node.to_string();
    ip(&["neighbour", "flush", "to", &node, "dev", NAME])
}

fn ip(arguments: &[&str]) -> Result<()> {
    command::output(Command::new("ip").args(arguments)).map(drop)
}
