//! One of the two clusters of a move.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use mainstay_harness::{
    cluster::wait_ready,
    command::{output, remove_etcd_variables},
    member::Member,
    process::wait_async,
};
use mainstay_proto::etcdserverpb as pb;
use tokio::time::{sleep, timeout};

use super::LIMIT;
use crate::{
    cluster::{Cluster, Setup},
    options::Options,
    route::Route,
    scenario::stores::enable_auth,
};

/// The name of the store that moves, and of its clients.
pub const STORE: &str = "a";
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Side {
    pub cluster: Cluster,
    pub route: Route,
    pub is_etcd: bool,
    root_flags: Vec<String>,
}

impl Side {
    /// A host of stores starts at once, with authentication. Any other cluster starts with [`Side::recover`].
    pub async fn new(options: &Options, name: &str, members: u32, is_host: bool) -> Result<Side> {
        let setup = Setup {
            has_certificates: is_host,
            has_own_ports: true,
            has_default_timing: true,
            // Many members run side by side, and each heartbeat costs CPU time.
            flags: vec!["--heartbeat-interval=200".to_owned()],
            ..Setup::without_mounts(members)
        };
        let directory = options.directory.join(name);
        let mut cluster = Cluster::prepare(options, &setup, &directory)?;
        let (mut identity, mut root_flags) = (None, Vec::new());
        if let Some(certificates) = cluster.certificates() {
            identity = Some(certificates.identity(STORE)?);
            root_flags = certificates.root_flags(&directory)?;
            cluster.recover().await?;
            enable_auth(&cluster).await?;
        }
        let ports = cluster
            .members
            .iter()
            .map(|member| member.client_port)
            .collect();
        Ok(Side {
            cluster,
            route: Route {
                first_member: 0,
                ports,
                identity,
            },
            is_etcd: options.is_etcd(),
            root_flags,
        })
    }

    pub fn is_host(&self) -> bool {
        self.route.identity.is_some()
    }

    /// The flags with which a command connects to these ports as root.
    pub fn flags(&self, prefix: &str, ports: &[u16]) -> Vec<String> {
        let scheme = if self.is_host() { "https" } else { "http" };
        let urls = Vec::from_iter(
            ports
                .iter()
                .map(|port| format!("{scheme}://127.0.0.1:{port}")),
        );
        let endpoints = format!("endpoints={}", urls.join(","));
        self.root_flags
            .iter()
            .chain([&endpoints])
            .map(|flag| format!("--{prefix}{flag}"))
            .collect()
    }

    /// Starts the members that the test has killed, and waits until all are up to date. This also works for a standby.
    pub async fn recover(&mut self) -> Result<()> {
        let exits = self.cluster.exits(&[]);
        ensure!(exits.is_empty(), "{}", exits.join("\n"));
        self.cluster.heal()?;
        let probes = self.cluster.connect()?;
        let is_ready = async |index: usize, _: &Member| {
            let mut client = probes[index].cluster();
            let list = client.member_list(pb::MemberListRequest { linearizable: true });
            matches!(timeout(PROBE_TIMEOUT, list).await, Ok(Ok(_)))
        };
        wait_ready(&mut self.cluster.members, LIMIT, sleep, is_ready).await
    }

    /// Waits until there is a leader.
    pub async fn leader(&self) -> Result<usize> {
        let mut leader = None;
        wait_async("a member leads", LIMIT, sleep, async || {
            leader = self.cluster.leader().await;
            Ok(leader.is_some())
        })
        .await?;
        leader.context("no leader")
    }

    pub async fn kill_leader(&mut self) -> Result<()> {
        let leader = self.leader().await?;
        self.cluster.members[leader].kill()
    }

    /// Does the work of a stop command. Mainstay goes on running.
    pub fn stop_etcd(&mut self) -> Result<()> {
        if self.is_etcd {
            self.cluster.members.iter_mut().try_for_each(Member::kill)?;
        }
        Ok(())
    }

    pub async fn save(&self, file: &Path) -> Result<()> {
        let mut client = self.cluster.probe(self.leader().await?).maintenance();
        let mut parts = client.snapshot(pb::SnapshotRequest {}).await?.into_inner();
        let mut bytes = Vec::new();
        while let Some(part) = parts.message().await? {
            bytes.extend_from_slice(&part.blob);
        }
        Ok(std::fs::write(file, bytes)?)
    }

    pub fn restore_as_standby(&self, file: &Path) -> Result<()> {
        let names = [
            "--name=",
            "--data-dir=",
            "--initial-cluster=",
            "--initial-cluster-token=",
            "--initial-advertise-peer-urls=",
        ];
        for member in &self.cluster.members {
            let flags = member
                .flags
                .iter()
                .filter(|flag| names.iter().any(|name| flag.starts_with(name)));
            let mut command = Command::new(&member.program);
            remove_etcd_variables(&mut command);
            output(
                command
                    .args(["snapshot", "restore", "--standby"])
                    .arg(file)
                    .args(flags),
            )?;
        }
        Ok(())
    }
}
