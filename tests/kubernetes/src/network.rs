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

/// A network namespace.
#[derive(Clone, Copy, Debug)]
pub enum Network {
    /// That of the caller.
    Own,
    /// That of the process with this id.
    Of(u32),
}

impl Network {
    /// Runs a command line, which is split at whitespace.
    pub fn run(self, line: &str) -> Result<()> {
        self.output(line).map(drop)
    }

    fn output(self, line: &str) -> Result<String> {
        let line = match self {
            Self::Own => line.to_owned(),
            Self::Of(pid) => format!("nsenter --target {pid} --net {line}"),
        };
        let mut words = line.split_whitespace();
        let program = words.next().context("the command line is empty")?;
        command::output(Command::new(program).args(words))
    }

    pub fn ip(self, arguments: &str) -> Result<()> {
        self.run(&format!("ip {arguments}"))
    }

    /// True if the namespace has an interface with this name.
    pub fn has_link(self, name: &str) -> bool {
        self.ip(&format!("link show dev {name}")).is_ok()
    }

    /// Deletes a veth pair, if it exists.
    pub fn delete_link(self, name: &str) -> Result<()> {
        match self.ip(&format!("link delete dev {name}")) {
            Err(_) if !self.has_link(name) => Ok(()),
            result => result,
        }
    }
}

/// Creates the veth pair between this machine and the network namespace of process `pid`, and
/// configures the machine's end. [`configure_node`] configures the other end.
pub fn connect(pid: u32, families: IpFamilies) -> Result<()> {
    Network::Own.ip(&format!(
        "link add {NAME} type veth peer name {UPLINK} netns {pid}"
    ))?;
    Network::Own.ip(&format!("link set {NAME} up"))?;
    for family in families.all() {
        add_address(NAME, family.machine, family)?;
        let (services, node) = (family.services, family.node);
        Network::Own.ip(&format!("route add {services} via {node} dev {NAME}"))?;
    }
    Ok(())
}

/// Gives an interface an address in the subnet of `family`.
fn add_address(interface: &str, address: &str, family: &Addresses) -> Result<()> {
    let (_, length) = family.subnet.split_once('/').unwrap_or_default();
    // Without `nodad`, the address is unusable for a second, while the kernel checks that it is unique.
    let flag = if family.node.is_ipv6() { "nodad" } else { "" };
    Network::Own.ip(&format!(
        "address add {address}/{length} dev {interface} {flag}"
    ))
}

/// Returns an error if this machine already has a route to the node's address ranges.
pub fn check_ranges_unused(families: IpFamilies) -> Result<()> {
    let mut ranges = families
        .all()
        .iter()
        .flat_map(|family| [family.subnet, family.services]);
    ranges.try_for_each(check_range_unused)
}

pub fn check_range_unused(range: &str) -> Result<()> {
    let version = if range.contains(':') { "-6" } else { "-4" };
    let found = Network::Own.output(&format!("ip {version} route show to root {range}"))?;
    let found = found.trim();
    if !found.is_empty() {
        bail!("this machine already has a route to {range}: {found}");
    }
    Ok(())
}

/// Configures the node's end of the veth pair. Must run in the node's network namespace, after [`connect`].
pub fn configure_node(families: IpFamilies) -> Result<()> {
    Network::Own.ip("link set lo up")?;
    Network::Own.ip(&format!(
        "link add {BRIDGE} address {BRIDGE_ADDRESS} type bridge"
    ))?;
    Network::Own.ip(&format!("link set {BRIDGE} up"))?;
    Network::Own.ip(&format!("link set {UPLINK} master {BRIDGE} up"))?;
    for family in families.all() {
        add_address(BRIDGE, &family.node.to_string(), family)?;
        // Connections to other addresses fail immediately instead of timing out.
        Network::Own.ip(&format!("route add unreachable {}", family.everywhere))?;
        enable_forwarding(family)?;
    }
    Ok(())
}

/// Applies to the caller's network namespace.
pub fn enable_forwarding(family: &Addresses) -> Result<()> {
    let forwarding = match family.node.is_ipv6() {
        true => "/proc/sys/net/ipv6/conf/all/forwarding",
        false => "/proc/sys/net/ipv4/ip_forward",
    };
    std::fs::write(forwarding, "1").context("cannot enable IP forwarding")
}

/// Adds a test port to the node's bridge, or removes that port. `pid` is the node's first process.
///
/// The port's MAC address is lower than the random ones of pods. After adding the port, this function
/// deletes the machine's ARP entry for the bridge, so the machine resolves the bridge's address again.
pub fn set_test_port(pid: u32, is_present: bool) -> Result<()> {
    const PORT: &str = "lowest";
    let node = Network::Of(pid);
    if !is_present {
        return node.delete_link(PORT);
    }
    node.ip(&format!(
        "link add {PORT} address 02:00:00:00:00:01 type veth"
    ))?;
    node.ip(&format!("link set {PORT} master {BRIDGE} up"))?;
    Network::Own.ip(&format!("neighbour flush to {} dev {NAME}", IPV4.node))
}
