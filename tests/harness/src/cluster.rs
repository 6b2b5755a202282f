//! Runs a cluster of real etcd or Mainstay processes on loopback.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::member::{Member, new_cluster_flags};
use crate::process;

/// How to start a cluster.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The server program. It must accept etcd's flags.
    pub program: PathBuf,
    /// Contains a data directory and a log file for each member.
    pub folder: PathBuf,
    /// Client port and peer port of each member.
    pub ports: Vec<(u16, u16)>,
    /// `--initial-cluster-token`.
    pub token: String,
    /// Use https URLs. `flags` must then name the certificates.
    pub secure: bool,
    /// Additional flags for every member.
    pub flags: Vec<String>,
}

/// A running cluster. Its members are in the same order as their ports in `ClusterConfig::ports`.
#[derive(Debug)]
pub struct Cluster {
    pub members: Vec<Member>,
}

impl Cluster {
    /// Starts all members without waiting until they serve clients.
    pub fn start(config: &ClusterConfig) -> Result<Cluster> {
        config.check_ports()?;
        fs::create_dir_all(&config.folder)
            .with_context(|| format!("cannot create {}", config.folder.display()))?;
        let mut members = config.members();
        for member in &mut members {
            member.start()?;
        }
        Ok(Cluster { members })
    }

    /// Waits until every member serves clients, and returns how long that took.
    pub fn wait_until_serving(&mut self, limit: Duration) -> Result<Duration> {
        process::wait_until("the cluster serves", limit, || {
            let mut all_serving = true;
            for member in &mut self.members {
                if let Some(report) = member.exit_report() {
                    bail!(report);
                }
                all_serving &= member.is_serving()?;
            }
            Ok(all_serving)
        })
    }

    /// `127.0.0.1:port` of the client port of each member.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(Member::endpoint).collect()
    }

    /// The process id of each running member.
    pub fn pids(&self) -> Vec<u32> {
        self.members.iter().filter_map(Member::pid).collect()
    }

    /// Total CPU time of all members since they started.
    pub fn cpu_time(&self) -> Result<Duration> {
        self.pids().into_iter().map(process::cpu_time).sum()
    }

    /// Stops the members one after another. The member with the endpoint `last` (usually the
    /// leader) is stopped last.
    pub fn stop(&mut self, last: Option<&str>) -> Result<()> {
        self.members
            .sort_by_key(|member| Some(member.endpoint().as_str()) == last);
        self.members.iter_mut().try_for_each(Member::stop)
    }
}

impl ClusterConfig {
    /// Ports for `count` members, at most five: etcd's 2379 and 2380, then 22379 and 22380, and so on.
    pub fn default_ports(count: usize) -> Vec<(u16, u16)> {
        let offsets = [0, 20_000, 30_000, 40_000, 50_000].into_iter();
        let ports = offsets.map(|offset| (2379 + offset, 2380 + offset));
        ports.take(count).collect()
    }

    /// Fails if a port is in use. Call this function before deleting old data or starting members.
    pub fn check_ports(&self) -> Result<()> {
        for port in self.ports.iter().flat_map(|pair| [pair.0, pair.1]) {
            if let Err(error) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
                bail!("cannot listen on 127.0.0.1:{port} ({error}); is another cluster running?");
            }
        }
        Ok(())
    }

    fn members(&self) -> Vec<Member> {
        let name = |index: usize| format!("m{}", index + 1);
        let peers = self.ports.iter().enumerate();
        let peers = peers.map(|(index, ports)| format!("{}={}", name(index), self.url(ports.1)));
        let initial_cluster = peers.collect::<Vec<_>>().join(",");
        let member = |(index, ports): (usize, &(u16, u16))| {
            let (name, folder) = (name(index), &self.folder);
            let urls = (self.url(ports.0), self.url(ports.1));
            let data = folder.join(&name);
            let mut flags = new_cluster_flags(&name, &data, &urls.0, &urls.1, &initial_cluster);
            flags.push(format!("--initial-cluster-token={}", self.token));
            flags.extend(self.flags.iter().cloned());
            let mut member = Member::new(&self.program, name, *ports, flags, folder);
            // Ctrl-C signals the whole process group. In a group of its own, a member does not get this
            // signal and can be stopped in the right order.
            member.own_group = true;
            member
        };
        self.ports.iter().enumerate().map(member).collect()
    }

    fn url(&self, port: u16) -> String {
        let scheme = if self.secure { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{port}")
    }
}
