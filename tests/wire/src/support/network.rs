//! Runs members in separate network namespaces, so that a member can be disconnected as if its
//! cable were unplugged: packets are dropped, nothing is refused or reset. Only root can create the namespaces.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;

/// Prefix of the names of all interfaces and namespaces that this module creates. The process id follows the prefix.
const TAG: &str = "mw";
/// The first two octets of every IP address. Each test uses the first free network `10.94.N.0/24`.
const NETWORKS: &str = "10.94";

/// A bridge, and for each member a namespace that is connected to it.
#[derive(Debug)]
pub struct Network {
    tag: String,
    /// The third octet of the addresses.
    third_octet: u8,
    size: usize,
}

impl Network {
    /// Whether this user may create a network.
    pub fn is_possible() -> bool {
        rustix::process::geteuid().is_root()
    }

    pub fn create(size: usize) -> Result<Network> {
        // Otherwise two processes could choose the same addresses.
        let _lock = xtask::cache::lock("network")?;
        remove_leftovers()?;
        let used_addresses = ip_output(&["-o", "address"])?;
        let is_free = |octet: &u8| !used_addresses.contains(&format!("{NETWORKS}.{octet}."));
        let third_octet = (0..=u8::MAX).find(is_free).context("no network is free")?;
        let tag = format!("{TAG}{}", std::process::id());
        let network = Network {
            tag,
            third_octet,
            size,
        };
        let bridge = network.bridge();
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        let host_address = format!("{NETWORKS}.{third_octet}.254/24");
        ip(&["address", "add", &host_address, "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])?;
        for at in 0..size {
            let (namespace, link) = (network.namespace(at), network.link(at));
            ip(&["netns", "add", &namespace])?;
            ip(&[
                "link", "add", &link, "type", "veth", "peer", "name", "eth0", "netns", &namespace,
            ])?;
            ip(&["link", "set", &link, "master", &bridge, "up"])?;
            let address = format!("{}/24", network.address(at));
            for arguments in [
                &["address", "add", &address, "dev", "eth0"][..],
                &["link", "set", "eth0", "up"],
                &["link", "set", "lo", "up"],
            ] {
                ip(&[&["-n", &namespace][..], arguments].concat())?;
            }
        }
        Ok(network)
    }

    /// The IP address of a member.
    pub fn address(&self, at: usize) -> String {
        format!("{NETWORKS}.{}.{}", self.third_octet, at + 1)
    }

    /// The command that runs a program in the namespace of a member. It execs the program without a
    /// fork.
    pub fn wrapper(&self, at: usize) -> Vec<String> {
        ["ip", "netns", "exec", &self.namespace(at)]
            .map(str::to_owned)
            .to_vec()
    }

    /// Disconnects a member from the others and from clients.
    pub fn disconnect(&self, at: usize) -> Result<()> {
        ip(&["link", "set", &self.link(at), "down"])
    }

    pub fn reconnect(&self, at: usize) -> Result<()> {
        ip(&["link", "set", &self.link(at), "up"])
    }

    /// Lets only 20 kB/s reach a member. What it sends is not slowed.
    pub fn throttle(&self, at: usize) -> Result<()> {
        let limit = "root tbf rate 160kbit burst 16kb latency 100ms";
        tc(&format!("qdisc add dev {} {limit}", self.link(at)))
    }

    pub fn end_throttle(&self, at: usize) -> Result<()> {
        tc(&format!("qdisc delete dev {} root", self.link(at)))
    }

    fn bridge(&self) -> String {
        format!("{}b", self.tag)
    }

    fn namespace(&self, at: usize) -> String {
        format!("{}n{at}", self.tag)
    }

    fn link(&self, at: usize) -> String {
        format!("{}v{at}", self.tag)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Delete the links explicitly: a namespace and its link exist until the last process in the
        // namespace has exited.
        let links = (0..self.size).map(|at| self.link(at));
        for link in links.chain([self.bridge()]) {
            if Path::new("/sys/class/net").join(&link).exists() {
                report_removal_error(ip(&["link", "delete", &link]));
            }
        }
        for namespace in (0..self.size).map(|at| self.namespace(at)) {
            if Path::new("/run/netns").join(&namespace).exists() {
                report_removal_error(ip(&["netns", "delete", &namespace]));
            }
        }
    }
}

fn report_removal_error(result: Result<()>) {
    if let Err(error) = result {
        eprintln!("cannot remove a part of the test network: {error:#}");
    }
}

/// Removes the networks of earlier runs that were killed.
fn remove_leftovers() -> Result<()> {
    let is_leftover = |name: &str| {
        let rest = name.strip_prefix(TAG).unwrap_or_default();
        let pid: String = rest.chars().take_while(char::is_ascii_digit).collect();
        let kind = rest.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let is_ours = !pid.is_empty() && kind.starts_with(['b', 'n']);
        is_ours && !Path::new("/proc").join(pid).exists()
    };
    let names = ip_output(&["netns", "list"])?;
    for name in names.lines().filter_map(|line| line.split(' ').next()) {
        if is_leftover(name) {
            ip(&["netns", "delete", name])?;
        }
    }
    let links = ip_output(&["-o", "link", "show", "type", "bridge"])?;
    for name in links.lines().filter_map(|line| line.split(": ").nth(1)) {
        if is_leftover(name) {
            ip(&["link", "delete", name])?;
        }
    }
    Ok(())
}

fn ip(arguments: &[&str]) -> Result<()> {
    ip_output(arguments).map(drop)
}

fn ip_output(arguments: &[&str]) -> Result<String> {
    command::output(Command::new("ip").args(arguments))
}

fn tc(line: &str) -> Result<()> {
    command::output(Command::new("tc").args(line.split(' '))).map(drop)
}
