//! A cluster of real server processes on loopback.

use std::{path::Path, time::Duration};

use anyhow::{Context, bail};
use mainstay_harness::{
    member::{Member, new_cluster_flags},
    ports::free_port,
};
use mainstay_proto::etcdserverpb as pb;
use tokio::time::Instant;

use crate::{
    connection::Connection,
    convert,
    disk::{Disk, IMAGE_MIB},
    options::Options,
    relay::Relay,
};

/// Short timeouts, so that a run contains many elections.
const HEARTBEAT_MILLIS: u32 = 50;
const ELECTION_MILLIS: u32 = 500;

/// All members must serve requests within this time after the faults have ended.
pub const HEAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit of one probe: a request that checks whether a member serves, or whether it is the leader.
const PROBE_TIMEOUT: Duration = Duration::from_millis(800);

const PROBE_PAUSE: Duration = Duration::from_millis(50);

/// The members of one cluster. Dropping it kills them and unmounts their disks.
#[derive(Debug, Default)]
pub struct Cluster {
    pub members: Vec<Member>,
    /// A connection to each member, for probes and other single requests.
    probes: Vec<Connection>,
    /// The disk of each member.
    pub disks: Vec<Disk>,
    /// Empty unless [`Setup::uses_relays`] is set.
    relays: Vec<Relay>,
}

/// How a scenario starts its cluster.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    pub members: u32,
    /// Members that get their own file system if the user can mount one. `None` means all.
    pub mounted_members: Option<Vec<u32>>,
    /// Additional flags in the form `--flag=value`.
    pub flags: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// Members reach each other through TCP relays.
    pub uses_relays: bool,
}

impl Setup {
    /// Members without file systems of their own.
    #[must_use]
    pub fn without_mounts(members: u32) -> Setup {
        Setup {
            members,
            mounted_members: Some(Vec::new()),
            ..Setup::default()
        }
    }
}

impl Cluster {
    /// Starts a new cluster with its data under `directory` and waits until it serves.
    ///
    /// # Errors
    /// If a member does not start or the cluster does not become healthy.
    pub async fn start(
        options: &Options,
        setup: &Setup,
        directory: &Path,
    ) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::prepare(options, setup, directory)?;
        let started = cluster.recover().await;
        started.context("the cluster did not start")?;
        Ok(cluster)
    }

    /// Like [`Cluster::start`], but does not start the members.
    ///
    /// # Errors
    /// If there are not enough free ports, or a disk cannot be created.
    pub fn prepare(options: &Options, setup: &Setup, directory: &Path) -> anyhow::Result<Cluster> {
        let mut ports = Vec::new();
        for _ in 0..setup.members {
            ports.push((free_port()?, free_port()?));
        }
        let url = |port| format!("http://127.0.0.1:{port}");
        let peers = ports.iter().enumerate();
        let peers = peers.map(|(index, (_, peer))| format!("m{index}={}", url(*peer)));
        let initial_cluster = peers.collect::<Vec<_>>().join(",");
        let mut cluster = Cluster::default();
        for (index, (client, peer)) in (0..).zip(ports) {
            let name = format!("m{index}");
            let home = directory.join(&name);
            let mounted = setup.mounted_members.as_ref();
            let wants_mount = mounted.is_none_or(|mounted| mounted.contains(&index));
            let disk = match wants_mount && options.can_mount {
                true => Disk::mounted(home, IMAGE_MIB)?,
                false => Disk::plain(home)?,
            };
            let urls = (url(client), url(peer));
            let flags = new_cluster_flags(&name, &disk.data(), &urls.0, &urls.1, &initial_cluster);
            let mut member = Member::new(&options.bin, name, (client, peer), flags, directory);
            member.set_flags([
                format!("--initial-cluster-token=chaos-{}", options.seed),
                format!("--heartbeat-interval={HEARTBEAT_MILLIS}"),
                format!("--election-timeout={ELECTION_MILLIS}"),
            ]);
            if !options.is_etcd() {
                // Test with several client threads on every machine. By default a member on two cores has only one.
                member.set_flags(["--client-threads=3".to_owned()]);
            }
            if setup.uses_relays {
                let port_behind_relay = free_port()?;
                member.set_flags([format!("--listen-peer-urls={}", url(port_behind_relay))]);
                cluster.relays.push(Relay::start(peer, port_behind_relay)?);
            }
            member.set_flags(setup.flags.iter().cloned());
            member.environment = setup.environment.clone();
            cluster.members.push(member);
            cluster.disks.push(disk);
            cluster.probes.push(Connection::new(index, client)?);
        }
        Ok(cluster)
    }

    /// Opens a new connection to each member.
    ///
    /// # Errors
    /// See [`Connection::new`].
    pub fn connect(&self) -> anyhow::Result<Vec<Connection>> {
        let members = (0..).zip(&self.members);
        members
            .map(|(index, member)| Connection::new(index, member.client_port))
            .collect()
    }

    /// The member that reports itself as the leader. If two do, the one with the higher term.
    pub async fn leader(&self) -> Option<usize> {
        let mut best = None;
        for (index, probe) in self.probes.iter().enumerate() {
            let mut maintenance = probe.maintenance();
            let status = maintenance.status(pb::StatusRequest {});
            let Ok(Ok(status)) = tokio::time::timeout(PROBE_TIMEOUT, status).await else {
                continue;
            };
            let status = status.into_inner();
            let id = status.header.map_or(0, |header| header.member_id);
            if status.leader == id && id != 0 {
                best = best.max(Some((status.raft_term, index)));
            }
        }
        best.map(|(_, index)| index)
    }

    /// Resumes paused members and starts dead ones.
    ///
    /// # Errors
    /// If a program cannot be started.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        for member in &mut self.members {
            member.resume()?;
            member.start()?;
        }
        Ok(())
    }

    /// Heals the cluster and waits until every member serves requests.
    ///
    /// # Errors
    /// See [`Cluster::heal`] and [`Cluster::wait_healthy`].
    pub async fn recover(&mut self) -> anyhow::Result<()> {
        self.heal()?;
        self.wait_healthy(HEAL_TIMEOUT).await
    }

    /// Waits until every member answers a linearizable read.
    ///
    /// # Errors
    /// If a member does not answer within `timeout`, or its process has exited.
    pub async fn wait_healthy(&mut self, timeout: Duration) -> anyhow::Result<()> {
        let all: Vec<usize> = (0..self.members.len()).collect();
        self.wait_serving(&all, timeout).await
    }

    /// Like [`Cluster::wait_healthy`], for some members.
    ///
    /// # Errors
    /// See [`Cluster::wait_healthy`].
    pub async fn wait_serving(
        &mut self,
        members: &[usize],
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + timeout;
        for &index in members {
            while !self.is_serving(index).await {
                if let Some(report) = self.members[index].exit_report() {
                    bail!(report);
                }
                if Instant::now() > deadline {
                    bail!("member {index} did not answer a read within {timeout:?}");
                }
                tokio::time::sleep(PROBE_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Whether a member currently answers a linearizable read.
    pub async fn is_serving(&self, index: usize) -> bool {
        let mut kv = self.probes[index].kv();
        let read = kv.range(convert::range("health", "", 0, 0, false));
        matches!(tokio::time::timeout(PROBE_TIMEOUT, read).await, Ok(Ok(_)))
    }

    /// Returns a pair for each member: its HashKV at `revision`, and its compacted revision.
    ///
    /// # Errors
    /// If a member does not respond.
    pub async fn hashes(&self, revision: i64) -> anyhow::Result<Vec<(u32, i64)>> {
        let mut hashes = Vec::new();
        for probe in &self.probes {
            let request = pb::HashKvRequest { revision };
            let hash = probe.maintenance().hash_kv(request).await?.into_inner();
            hashes.push((hash.hash, hash.compact_revision));
        }
        Ok(hashes)
    }

    /// The ids of all leases, as one member lists them.
    ///
    /// # Errors
    /// If the member does not respond.
    pub async fn leases(&self, index: usize) -> anyhow::Result<Vec<i64>> {
        let mut client = self.probes[index].lease();
        let response = client.lease_leases(pb::LeaseLeasesRequest {}).await?;
        let leases = response.into_inner().leases.into_iter();
        Ok(leases.map(|lease| lease.id).collect())
    }

    /// The lines that report a panic or a crash, from the logs of all members.
    #[must_use]
    pub fn panics(&self) -> Vec<String> {
        self.members.iter().flat_map(Member::panics).collect()
    }

    /// Returns the connection that the probes of this member use. Sends no request.
    #[must_use]
    pub fn probe(&self, index: usize) -> &Connection {
        &self.probes[index]
    }
}
