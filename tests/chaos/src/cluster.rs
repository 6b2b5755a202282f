//! A cluster of real server processes on loopback.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use futures::future::join_all;
use mainstay_harness::{
    cluster::{form, new_members, wait_ready},
    member::Member,
    ports::{Block, free_port},
    process::wait_async,
};
use mainstay_network::{name_server::PrivateNameServer, relay::Relay};
use mainstay_proto::etcdserverpb as pb;
use tokio::{sync::Semaphore, time::sleep};

use crate::{
    connection::Connection,
    convert,
    disk::{Disk, IMAGE_MIB},
    links::{Links, Regions},
    name_server::{self, Names},
    options::Options,
    relay::{self, Target},
    replica,
    storage::{Layout, Storage},
    stores::{Certificates, Identity, ROOT},
};

/// Short timeouts, so that a run contains many elections.
const HEARTBEAT_MILLIS: u32 = 50;
const ELECTION_MILLIS: u32 = 500;

/// The election timeout of etcd and Mainstay if no flag sets it.
pub const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// With the default election timeout, a healthy majority must serve this soon after a fault.
pub const FAILOVER_LIMIT: Duration = DEFAULT_ELECTION_TIMEOUT.saturating_mul(5);

/// All members must serve requests within this time after the faults have ended.
pub const HEAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit of one probe: a request that checks whether a member serves, or whether it is the leader.
const PROBE_TIMEOUT: Duration = Duration::from_millis(800);

/// The members of one cluster. Dropping it kills them and unmounts their disks.
#[derive(Debug, Default)]
pub struct Cluster {
    pub members: Vec<Member>,
    /// A connection to each member, for probes and other single requests.
    probes: Vec<Connection>,
    /// The disk of each member.
    pub disks: Vec<Disk>,
    /// The directories and volumes of each member.
    pub storage: Vec<Storage>,
    /// `None` unless [`Setup::names`] is set.
    pub name_server: Option<PrivateNameServer>,
    /// Empty unless [`Setup::uses_relays`] is set.
    relays: Vec<Relay>,
    /// Has no effect unless [`Setup::uses_relays`] is set.
    pub links: Links,
    /// `None` if the cluster uses the ports of the whole program.
    ports: Option<Block>,
    /// Both are `None` unless [`Setup::has_certificates`] is set.
    certificates: Option<Certificates>,
    identity: Option<Identity>,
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
    /// Needs [`Setup::uses_relays`].
    pub regions: Option<Regions>,
    /// This many of the members join as replicas. They are the last ones.
    pub replicas: u32,
    /// The `--leader-priority` of the first members.
    pub priorities: Vec<u32>,
    pub layout: Layout,
    /// Members reach each other by host names, and have their own name server.
    pub names: Option<Names>,
    /// Use the server's default timing, not the short timeouts.
    pub has_default_timing: bool,
    /// Other clusters start at the same time, so this one needs its own block of ports.
    pub has_own_ports: bool,
    /// Clients need a certificate. At first it is that of root.
    pub has_certificates: bool,
    /// The program of the members with an odd index.
    pub mixed_with: Option<PathBuf>,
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

    /// The members from `first_far` on lie in another region.
    #[must_use]
    pub fn in_regions(self, options: &Options, first_far: usize) -> Setup {
        Setup {
            uses_relays: true,
            regions: Some(options.flags.regions(first_far)),
            ..self
        }
    }

    /// The number of members that found the cluster.
    #[must_use]
    pub fn voters(&self) -> usize {
        (self.members - self.replicas) as usize
    }

    /// For a run that measures times, beside other runs. The members do not wait for the machine's disk.
    #[must_use]
    pub fn timed(options: &Options, members: u32) -> Setup {
        let (layout, flags) = if options.flags.has_volumes() {
            (Layout::Volumes, Vec::new())
        } else {
            (Layout::Together, vec!["--unsafe-no-fsync".to_owned()])
        };
        Setup {
            layout,
            flags,
            has_default_timing: true,
            has_own_ports: true,
            ..Setup::without_mounts(members)
        }
    }
}

impl Drop for Cluster {
    /// A member that waits for a hung volume cannot be killed.
    fn drop(&mut self) {
        self.storage.iter().for_each(Storage::repair);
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
        // A start needs much CPU time. Many at once would disturb the clusters that already run.
        static STARTS: Semaphore = Semaphore::const_new(2);
        let _turn = STARTS.acquire().await?;
        let mut cluster = Cluster::prepare(options, setup, directory)?;
        let started = cluster.found(setup.voters()).await;
        started.context("the cluster did not start")?;
        if setup.uses_relays {
            cluster.links.set_ids(cluster.ids().await?);
        }
        Ok(cluster)
    }

    /// Starts the first members as voters, and adds the others as replicas.
    async fn found(&mut self, voters: usize) -> anyhow::Result<()> {
        let founders = &mut self.members[..voters];
        founders.iter_mut().try_for_each(Member::start)?;
        self.wait_serving(&Vec::from_iter(0..voters), HEAL_TIMEOUT)
            .await?;
        for index in voters..self.members.len() {
            let flags = replica::add(&self.members[0], &self.members[index]).await?;
            self.members[index].set_flags(flags);
            self.members[index].start()?;
            self.wait_serving(&[index], HEAL_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Like [`Cluster::start`], but does not start the members.
    ///
    /// # Errors
    /// If there are not enough free ports, or a disk cannot be created.
    pub fn prepare(options: &Options, setup: &Setup, directory: &Path) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::default();
        cluster.ports = setup.has_own_ports.then(Block::reserve).transpose()?;
        let count = setup.members as usize;
        let mut members = new_members(&options.bin, directory, count, || cluster.free_port())?;
        if let Some(names) = setup.names {
            cluster.name_server = Some(name_server::start(directory, names, &mut members)?);
        }
        form(&mut members);
        // The founders must not list the replicas.
        form(&mut members[..setup.voters()]);
        if let Some(regions) = setup.regions {
            cluster.links.set_regions(regions);
        }
        for (index, mut member) in (0..).zip(members) {
            let home = directory.join(&member.name);
            let mounted = setup.mounted_members.as_ref();
            let wants_mount = mounted.is_none_or(|mounted| mounted.contains(&index));
            let disk = match wants_mount && options.can_mount {
                true => Disk::mounted(home, IMAGE_MIB)?,
                false => Disk::plain(home)?,
            };
            if let Some(program) = setup.mixed_with.as_ref().filter(|_| index % 2 == 1) {
                member.program.clone_from(program);
            }
            member.set_data(&disk.data());
            member.set_flags([format!("--initial-cluster-token=chaos-{}", options.seed)]);
            if !setup.has_default_timing {
                member.set_flags([
                    format!("--heartbeat-interval={HEARTBEAT_MILLIS}"),
                    format!("--election-timeout={ELECTION_MILLIS}"),
                ]);
            }
            if !options.is_etcd() {
                // Test with several client threads on every machine. By default a member on two cores has only one.
                member.set_flags(["--client-threads=3".to_owned()]);
            }
            if setup.uses_relays {
                let target = Target {
                    member: index as usize,
                    port: cluster.free_port()?,
                    links: cluster.links.clone(),
                    seed: options.seed ^ (u64::from(index) << 48),
                };
                cluster.relays.push(relay::put_before(&mut member, target)?);
            }
            let priority = setup.priorities.get(index as usize);
            member.set_flags(priority.map(|it| format!("--leader-priority={it}")));
            member.set_flags(setup.flags.iter().cloned());
            member.environment.extend(setup.environment.iter().cloned());
            cluster
                .storage
                .push(Storage::prepare(&mut member, setup.layout)?);
            cluster.disks.push(disk);
            cluster
                .probes
                .push(Connection::new(index, member.client_port)?);
            cluster.members.push(member);
        }
        if setup.has_certificates {
            cluster.require_certificates(Certificates::new(directory)?)?;
        }
        Ok(cluster)
    }

    fn require_certificates(&mut self, certificates: Certificates) -> anyhow::Result<()> {
        for member in &mut self.members {
            member.set_client_urls(true);
            member.set_flags(certificates.flags.clone());
        }
        self.certificates = Some(certificates);
        self.act_as(ROOT)
    }

    /// Gives the probes and all new connections a certificate with this common name.
    ///
    /// # Errors
    /// Unless [`Setup::has_certificates`] is set.
    pub fn act_as(&mut self, name: &str) -> anyhow::Result<()> {
        let certificates = self.certificates().context("the cluster has no TLS")?;
        self.identity = Some(certificates.identity(name)?);
        self.probes = self.connect()?;
        Ok(())
    }

    #[must_use]
    pub fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    fn free_port(&mut self) -> anyhow::Result<u16> {
        self.ports.as_mut().map_or_else(free_port, Block::free_port)
    }

    /// The id of each member.
    async fn ids(&self) -> anyhow::Result<Vec<u64>> {
        let mut ids = Vec::new();
        for probe in &self.probes {
            let status = probe.maintenance().status(pb::StatusRequest {}).await?;
            ids.push(status.into_inner().header.context("no header")?.member_id);
        }
        Ok(ids)
    }

    /// Opens a new connection to each member.
    ///
    /// # Errors
    /// See [`Connection::new`].
    pub fn connect(&self) -> anyhow::Result<Vec<Connection>> {
        let members = (0..).zip(&self.members);
        members
            .map(|(index, member)| {
                Connection::with(index, member.client_port, self.identity.as_ref())
            })
            .collect()
    }

    /// The member that reports itself as the leader. If two do, the one with the higher term.
    pub async fn leader(&self) -> Option<usize> {
        self.leadership().await.map(|(_, index)| index)
    }

    /// The term and the index of [`Cluster::leader`].
    pub async fn leadership(&self) -> Option<(u64, usize)> {
        let claims = self.probes.iter().map(|probe| async move {
            let mut maintenance = probe.maintenance();
            let status = maintenance.status(pb::StatusRequest {});
            let status = tokio::time::timeout(PROBE_TIMEOUT, status).await;
            let status = status.ok()?.ok()?.into_inner();
            let id = status.header.map_or(0, |header| header.member_id);
            (status.leader == id && id != 0).then_some((status.raft_term, probe.member as usize))
        });
        join_all(claims).await.into_iter().flatten().max()
    }

    /// Transfers the leadership to a member.
    ///
    /// # Errors
    /// If that member does not lead within `limit`.
    pub async fn make_leader(&self, index: usize, limit: Duration) -> anyhow::Result<()> {
        let mut maintenance = self.probe(index).maintenance();
        let status = maintenance.status(pb::StatusRequest {}).await?;
        let target_id = status.into_inner().header.context("no header")?.member_id;
        wait_async(&format!("member {index} leads"), limit, sleep, async || {
            let leader = self.leader().await;
            if let Some(other) = leader.filter(|leader| *leader != index) {
                // A transfer fails if the target is behind, or if there is an election.
                let request = pb::MoveLeaderRequest { target_id };
                let _ = self.probe(other).maintenance().move_leader(request).await;
            }
            Ok(leader == Some(index))
        })
        .await?;
        Ok(())
    }

    /// Repairs links, volumes and the name server, resumes paused members and starts dead ones.
    ///
    /// # Errors
    /// If a program cannot be started.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        self.links.repair();
        self.storage.iter().for_each(Storage::repair);
        self.name_server.iter().for_each(PrivateNameServer::repair);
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

    /// Like [`Cluster::recover`], after the disks of some members gave errors. Such a member may exit
    /// a moment after the repair, so it is started once more.
    ///
    /// # Errors
    /// See [`Cluster::recover`].
    pub async fn recover_from_errors(&mut self, members: &[usize]) -> anyhow::Result<()> {
        self.heal()?;
        for &member in members {
            let served = self.wait_serving(&[member], HEAL_TIMEOUT).await;
            if self.members[member].exit_status().is_none() {
                served?;
            }
            self.members[member].start()?;
        }
        self.wait_healthy(HEAL_TIMEOUT).await
    }

    /// A report for each member that has exited by itself, unless it is one of `except`.
    pub fn exits(&mut self, except: &[usize]) -> Vec<String> {
        let members = self.members.iter_mut().enumerate();
        let members = members.filter(|(index, _)| !except.contains(index));
        Vec::from_iter(members.filter_map(|(_, member)| member.exit_report()))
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
        let is_ready = async |index: usize, _: &Member| {
            !members.contains(&index) || answers_read(&self.probes[index]).await
        };
        wait_ready(&mut self.members, timeout, sleep, is_ready).await
    }

    /// Whether a member currently answers a linearizable read.
    pub async fn is_serving(&self, index: usize) -> bool {
        answers_read(&self.probes[index]).await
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

    /// The [fatal lines](Member::fatal_lines) in the logs of all members.
    #[must_use]
    pub fn fatal_lines(&self) -> Vec<String> {
        self.members.iter().flat_map(Member::fatal_lines).collect()
    }

    /// Returns the connection that the probes of this member use. Sends no request.
    #[must_use]
    pub fn probe(&self, index: usize) -> &Connection {
        &self.probes[index]
    }
}

async fn answers_read(probe: &Connection) -> bool {
    let mut kv = probe.kv();
    let read = kv.range(convert::range("health", "", 0, 0, false));
    matches!(tokio::time::timeout(PROBE_TIMEOUT, read).await, Ok(Ok(_)))
}
