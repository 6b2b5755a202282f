//! A measured product (etcd or Mainstay) and its running cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_harness::cluster::{Cluster, ClusterConfig};
use mainstay_harness::ports::free_port;
use mainstay_harness::process;
use xtask::paths;

use crate::certificates::Certificates;
use crate::client::{Client, Summary, block_on};
use crate::readings::Readings;
use crate::workloads::{ClusterSetup, Workload, fill};

/// The time limit for the start of members. It is long enough for a million keys on disk.
pub const START_LIMIT: Duration = Duration::from_secs(180);
const MEMBERS: usize = 3;

/// The title of etcd's column in each table, with the version that `xtask::peers` builds.
pub static ETCD: LazyLock<String> = LazyLock::new(|| {
    let pin = include_str!("../../peers/etcd/go.mod").split_once("go.etcd.io/etcd/server/v3 v");
    let version = pin.and_then(|(_, rest)| rest.split_whitespace().next());
    format!("etcd {}", version.unwrap_or("of an unknown version"))
});

/// A product that is measured.
pub struct Product {
    pub name: &'static str,
    pub program: PathBuf,
}

impl Product {
    /// The server at `MAINSTAY_BIN`.
    pub fn mainstay() -> Result<Product> {
        let program = std::env::var_os("MAINSTAY_BIN").context("MAINSTAY_BIN is not set")?;
        Ok(Product {
            name: "mainstay",
            program: program.into(),
        })
    }
}

/// Deletes the data of the last run: the folder `bench/<name>` in the cache. Returns the path of this folder.
pub fn clear_folder(name: &str) -> Result<PathBuf> {
    let folder = paths::cache()?.join("bench").join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder)
            .with_context(|| format!("cannot delete {}", folder.display()))?;
    }
    Ok(folder)
}

/// A running cluster, and a client that sends requests to it.
pub struct RunningCluster {
    pub client: Client,
    pub cluster: Cluster,
    config: ClusterConfig,
    pub certificates: Option<Certificates>,
    pub scale: f64,
}

impl RunningCluster {
    /// Deletes the data of the last run, starts the members, and writes the keys that the setup needs.
    pub fn start(
        product: &Product,
        setup: ClusterSetup,
        peers: &Path,
        scale: f64,
    ) -> Result<RunningCluster> {
        let folder = clear_folder(product.name)?;
        let certificates = match setup {
            ClusterSetup::Tls => Some(Certificates::new(&folder)?),
            _ => None,
        };
        // A million keys need more than the default quota of 2 GiB.
        let mut flags = vec!["--quota-backend-bytes=8589934592".to_owned()];
        flags.extend(certificates.iter().flat_map(Certificates::member_flags));
        flags.extend(
            (setup == ClusterSetup::Audited)
                .then(|| format!("--audit-log={}/audit.log", folder.display())),
        );
        let members = match setup {
            ClusterSetup::OneMember => 1,
            ClusterSetup::FiveMembers => 5,
            _ => MEMBERS,
        };
        let config = ClusterConfig {
            program: product.program.clone(),
            folder: folder.clone(),
            ports: (0..members)
                .map(|_| Ok((free_port()?, free_port()?)))
                .collect::<Result<_>>()?,
            token: "bench".to_owned(),
            secure: certificates.is_some(),
            flags,
        };
        let mut cluster = Cluster::start(&config)?;
        cluster.wait_until_serving(START_LIMIT)?;
        let client = Client {
            peers: peers.to_path_buf(),
            endpoints: cluster.endpoints(),
            flags: certificates
                .iter()
                .flat_map(Certificates::client_flags)
                .collect(),
            folder,
        };
        let mut running = RunningCluster {
            client,
            cluster,
            config,
            certificates,
            scale,
        };
        if setup == ClusterSetup::MillionKeys {
            fill(&mut running)?;
        }
        Ok(running)
    }

    /// Runs workloads, then stops the members.
    pub fn measure(mut self, workloads: &[&Workload], readings: &mut Readings) -> Result<()> {
        for workload in workloads {
            let mut own = Readings::default();
            (workload.run)(&mut self, &mut own)
                .with_context(|| format!("workload {}", workload.name))?;
            for (key, value) in &own.0 {
                println!("  {key:<40} {value:>12.3}");
            }
            readings.0.extend(own.0);
        }
        self.stop()
    }

    pub fn stop(mut self) -> Result<()> {
        self.cluster.stop(None)
    }

    /// Multiplies a number of requests or keys by the scale. A small scale does not reduce the number
    /// below 100, and does not reduce a number that is already below 100.
    pub fn scaled(&self, count: f64) -> u64 {
        (count * self.scale).max(count.min(100.0)) as u64
    }

    /// Runs etcd's tool `benchmark`; `line` is its subcommand with the flags. Returns the tool's summary and
    /// the CPU seconds that all members used meanwhile.
    pub fn run_benchmark(
        &mut self,
        connections: u32,
        clients: u32,
        line: &str,
    ) -> Result<(Summary, f64)> {
        let before = self.cluster.cpu_time()?;
        let summary = self.client.run_load(connections, clients, line)?;
        let cpu = self.cluster.cpu_time()?.saturating_sub(before);
        Ok((summary, cpu.as_secs_f64()))
    }

    /// The process id of each member.
    pub fn pids(&self) -> Vec<u32> {
        self.cluster.pids()
    }

    /// Waits until no member does background work.
    pub fn wait_until_idle(&self) -> Result<()> {
        self.pids()
            .into_iter()
            .try_for_each(crate::large::wait_until_idle)
    }

    /// Resident memory of each member in bytes.
    pub fn resident_memory(&self) -> Result<Vec<u64>> {
        self.pids().into_iter().map(process::resident).collect()
    }

    /// Restarts all members with their data. Returns the time until all of them serve clients.
    pub fn restart(&mut self) -> Result<Duration> {
        self.cluster.stop(None)?;
        self.cluster = Cluster::start(&self.config)?;
        self.cluster.wait_until_serving(START_LIMIT)
    }

    /// The endpoint of the leader.
    pub fn find_leader(&self) -> Result<String> {
        block_on(self.leader())
    }

    pub async fn leader(&self) -> Result<String> {
        for endpoint in self.cluster.endpoints() {
            let mut client = etcd_client::Client::connect([&endpoint], None).await?;
            let status = client.status().await?;
            if status.header().map(|header| header.member_id()) == Some(status.leader()) {
                return Ok(endpoint);
            }
        }
        bail!("the cluster has no leader")
    }
}
