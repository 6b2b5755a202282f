//! Runs a cluster of real etcd or Mainstay processes on loopback.
//!
//! [`Cluster`] is enough for most uses. A test that changes single members takes the steps itself: [`new_members`],
//! [`form`], [`Member::start`] and [`wait_ready`].

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::member::{Member, REPORTED_LINES};
use crate::process::{self, POLL};

/// The members `m0`, `m1` and so on, as in [`Member::local`].
pub fn new_members(
    program: &Path,
    folder: &Path,
    count: usize,
    mut free_port: impl FnMut() -> Result<u16>,
) -> Result<Vec<Member>> {
    let member = |index| {
        let ports = (free_port()?, free_port()?);
        Ok(Member::local(program, format!("m{index}"), ports, folder))
    };
    (0..count).map(member).collect()
}

/// The value of `--initial-cluster`.
pub fn initial_cluster(members: &[Member]) -> String {
    let entry = |member: &Member| format!("{}={}", member.name, member.url_for_peers());
    Vec::from_iter(members.iter().map(entry)).join(",")
}

/// Gives the members the flags of one new cluster. Their hosts, ports and `secure` decide the URLs.
pub fn form(members: &mut [Member]) {
    let initial_cluster = initial_cluster(members);
    for member in members {
        member.set_cluster_flags(&initial_cluster);
    }
}

/// Waits until every member has logged that it serves clients, and returns how long that took.
pub fn wait_until_serving(members: &mut [Member], limit: Duration) -> Result<Duration> {
    process::wait_until("the cluster serves", limit, || {
        let mut all_serving = true;
        for member in members.iter_mut() {
            if let Some(report) = member.exit_report() {
                bail!(report);
            }
            all_serving &= member.is_serving()?;
        }
        Ok(all_serving)
    })
}

/// Waits until `is_ready` was true for every member. It gets the index and the member. `sleep` is the sleep function
/// of the caller's runtime. Fails at once if the member that it waits for has exited.
pub async fn wait_ready<F: Future>(
    members: &mut [Member],
    limit: Duration,
    sleep: impl Fn(Duration) -> F,
    is_ready: impl AsyncFn(usize, &Member) -> bool,
) -> Result<()> {
    let deadline = Instant::now() + limit;
    for (index, member) in members.iter_mut().enumerate() {
        while !is_ready(index, member).await {
            if let Some(report) = member.exit_report() {
                bail!(report);
            }
            if Instant::now() > deadline {
                let log = member.log_tail(REPORTED_LINES);
                bail!("{} is not ready after {limit:?}\n{log}", member.name);
            }
            sleep(POLL).await;
        }
    }
    Ok(())
}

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
        wait_until_serving(&mut self.members, limit)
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
        let member = |(number, ports): (usize, &(u16, u16))| {
            let mut member =
                Member::local(&self.program, format!("m{number}"), *ports, &self.folder);
            member.set_data(&self.folder.join(&member.name));
            member.secure = self.secure;
            // Ctrl-C signals the whole process group. In a group of its own, a member does not get this
            // signal and can be stopped in the right order.
            member.own_group = true;
            member
        };
        let mut members = Vec::from_iter((1..).zip(&self.ports).map(member));
        form(&mut members);
        for member in &mut members {
            member
                .flags
                .push(format!("--initial-cluster-token={}", self.token));
            member.flags.extend(self.flags.iter().cloned());
        }
        members
    }
}
