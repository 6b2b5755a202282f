//! The network between the workers, and its faults. The control plane's node is the router, with one bridge for each zone.
//!
//! ```text
//! machine -- bridge0 | control plane | zone-a 10.90.1.254 --+-- a1 10.90.1.1 -- pods 10.90.11.0/24
//!                    |               |                      +-- a2 10.90.1.2 -- pods 10.90.12.0/24
//!                    |               | zone-b 10.90.2.254 ----- b1 10.90.2.1 -- pods 10.90.21.0/24
//! ```
//!
//! All packets of a worker pass the router, also those for its own zone. The router's kube-proxy drops
//! connections of which it sees only one direction.

use std::net::Ipv4Addr;

use anyhow::Result;

use super::name::{RANGE, WorkerName, Zone};
use crate::addresses::IPV4;
use crate::network::{self, Network, UPLINK};

/// The packets that a slow worker's pods get in a second.
const SLOW_RATE: &str = "15/second";

/// Creates the bridges of the zones. Must run in the network namespace of the control plane.
pub fn configure_router() -> Result<()> {
    for zone in Zone::ALL {
        let (bridge, gateway) = (bridge(zone), zone.gateway());
        let mac = mac_address(gateway);
        Network::Own.ip(&format!("link add {bridge} address {mac} up type bridge"))?;
        Network::Own.ip(&format!("address add {gateway}/24 dev {bridge}"))?;
    }
    Ok(())
}

/// Lets this machine reach the workers and their pods. The route is deleted together with the machine's link.
pub fn add_machine_route() -> Result<()> {
    Network::Own.ip(&format!("route add {RANGE} via {}", IPV4.node))
}

/// Configures a worker's end of its link. Must run in the worker's network namespace, after [`plug_in`].
pub fn configure_worker(name: WorkerName) -> Result<()> {
    let (address, gateway) = (name.address(), name.zone.gateway());
    for command in [
        "link set lo up".to_owned(),
        format!("address add {address}/32 dev {UPLINK}"),
        format!("link set {UPLINK} up"),
        format!("route add default via {gateway} dev {UPLINK} onlink"),
    ] {
        Network::Own.ip(&command)?;
    }
    network::enable_forwarding(&IPV4)
}

/// Connects the worker whose first process is `pid` to its zone.
pub fn plug_in(router: Network, name: WorkerName, pid: u32) -> Result<()> {
    let (address, bridge, pods) = (name.address(), bridge(name.zone), name.pod_subnet());
    let mac = mac_address(address);
    for command in [
        format!(
            "link add {} master {bridge} up type veth peer name {UPLINK} address {mac} netns {pid}",
            port(name)
        ),
        // With a permanent entry, packets for a dead worker vanish, as in a cloud. Otherwise ARP would fail,
        // and clients would get an error at once.
        format!("neighbour replace {address} lladdr {mac} dev {bridge} nud permanent"),
        format!("route replace {pods} via {address}"),
    ] {
        router.ip(&command)?;
    }
    Ok(())
}

/// Deletes the link of a worker, if it exists.
pub fn unplug(router: Network, name: WorkerName) -> Result<()> {
    router.delete_link(&port(name))
}

/// Drops all packets between a zone and everything else, or lets them pass again.
pub fn set_cut(router: Network, zone: Zone, is_cut: bool) -> Result<()> {
    let bridge = bridge(zone);
    let rules = [
        format!("FORWARD -i {bridge} ! -o {bridge} -j DROP"),
        format!("FORWARD ! -i {bridge} -o {bridge} -j DROP"),
        format!("INPUT -i {bridge} -j DROP"),
        format!("OUTPUT -o {bridge} -j DROP"),
    ];
    set_rules(router, &rules, is_cut)
}

/// Drops most packets for the pods of a worker, or lets them pass again. The kubelet is not affected.
pub fn set_slow(router: Network, name: WorkerName, is_slow: bool) -> Result<()> {
    let pods = name.pod_subnet();
    let rules = [
        format!("POSTROUTING -d {pods} -m limit --limit {SLOW_RATE} -j RETURN"),
        format!("POSTROUTING -d {pods} -j DROP"),
    ];
    set_rules(router, &rules, is_slow)
}

/// The rules are in the table `mangle`, so that the rules of kube-proxy cannot accept a packet before them.
fn set_rules(router: Network, rules: &[String], are_wanted: bool) -> Result<()> {
    for rule in rules {
        let iptables = |action| router.run(&format!("iptables --wait -t mangle {action} {rule}"));
        match (iptables("--check").is_ok(), are_wanted) {
            (false, true) => iptables("--append")?,
            (true, false) => iptables("--delete")?,
            _ => {}
        }
    }
    Ok(())
}

fn bridge(zone: Zone) -> String {
    format!("zone-{zone}")
}

fn port(name: WorkerName) -> String {
    format!("worker-{name}")
}

/// A locally administered address that stays the same after a reboot.
fn mac_address(address: Ipv4Addr) -> String {
    let [first, second, third, fourth] = address.octets();
    format!("02:00:{first:02x}:{second:02x}:{third:02x}:{fourth:02x}")
}
