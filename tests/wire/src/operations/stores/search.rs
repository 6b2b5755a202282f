//! A tenant with the default limits sends seeded, costly requests of every RPC. After each, no member may have died, used
//! more than its memory, or applied more than the allowance, and a neighbour and the host must be served.

pub mod calls;
pub mod data;
pub mod requests;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use mainstay_harness::process::{peak_resident, wait_async};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::time::sleep;

use self::calls::{Calls, Manner};
use self::data::Data;
use self::requests::Case;
use super::hosting::{self, Hosting, ROOT};
use crate::support::cluster::with_exit_reports;
use crate::support::options::Options;
use crate::support::plain_http;
use crate::support::target::Connection;

const MEMORY_BYTES: u64 = 600_000_000;
const ALLOWANCE: u64 = 16 << 20;
/// The work to delete one key of the test.
const WORK_OF_KEY: u64 = 400;
const CASES: usize = 40;
const OPEN_CALLS_INTERVAL: usize = 18;
const LONG_TIME: Duration = Duration::from_secs(600);
pub const TENANT: &str = "tenant";

struct Search {
    hosting: Hosting,
    neighbour: Client,
    connections: Vec<Connection>,
    data: Data,
}

pub async fn run(options: &Options, seed: u64) -> Result<()> {
    let plan = hosting::plan(options, 3).flag(format!("--memory-bytes={MEMORY_BYTES}"));
    let mut hosting = Hosting::start(&plan, &[TENANT, "neighbour"]).await?;
    for pid in hosting
        .cluster
        .members
        .iter()
        .filter_map(|member| member.pid())
    {
        // Only protects the machine. This limit also counts memory that is not in use.
        let bytes = Some(4 * MEMORY_BYTES);
        prlimit(
            Pid::from_raw(pid as i32),
            Resource::Data,
            Rlimit {
                current: bytes,
                maximum: bytes,
            },
        )?;
    }
    let neighbour = hosting.client("neighbour")?;
    let data = Data::new(hosting.client(TENANT)?, options.flags.long).await?;
    let mut search = Search {
        hosting,
        neighbour,
        connections: Vec::new(),
        data,
    };
    let result = search.run(seed, options.flags.long).await;
    with_exit_reports(result, std::slice::from_mut(&mut search.hosting.cluster))
}

impl Search {
    async fn run(&mut self, seed: u64, is_long: bool) -> Result<()> {
        self.connect().await?;
        self.data.repair(&self.connections[0]).await?;
        let [mut random, mut of_open_calls] = [seed; 2].map(StdRng::seed_from_u64);
        let (began, mut count) = (Instant::now(), 0);
        while if is_long {
            began.elapsed() < LONG_TIME
        } else {
            count < CASES
        } {
            let case = match (count + 1) % OPEN_CALLS_INTERVAL {
                0 => Case::draw_open_calls(&mut of_open_calls, self.data.revision),
                _ => Case::draw(&mut random, self.data.revision),
            };
            let tried = self.try_case(&case).await;
            count += usize::from(tried.with_context(|| format!("case {count}: {case}"))?);
        }
        self.connections.clear();
        self.wait_until_pools_are_empty().await?;
        println!(
            "{count} cases; peak memory in MB: {:?}",
            self.peaks()?
                .iter()
                .map(|bytes| bytes / 1_000_000)
                .collect::<Vec<_>>()
        );
        Ok(())
    }

    /// All go to the first member, as do the requests of the neighbour.
    async fn connect(&mut self) -> Result<()> {
        self.connections.clear();
        for _ in 0..calls::CONNECTIONS {
            self.connections
                .push(self.hosting.act_as(TENANT)?.connect(0).await?);
        }
        Ok(())
    }

    /// Returns false if the member has found the request invalid.
    async fn try_case(&mut self, case: &Case) -> Result<bool> {
        let work_before = self.work().await?;
        let mut single = Calls::start(&self.connections, case, 1, Manner::Read);
        if single.is_invalid().await {
            return Ok(false);
        }
        self.check_others().await.context("once")?;
        drop(single);
        let (work, work_max) = (
            self.work().await? - work_before,
            2 * ALLOWANCE + self.data.keys() * WORK_OF_KEY,
        );
        ensure!(
            work <= work_max as f64,
            "apply has done the work {work}, above {work_max}"
        );
        if case.copies > 1 {
            let mut calls = Calls::start(&self.connections, case, case.copies, case.manner);
            calls.settle().await;
            self.data.touch(&self.connections[0]).await;
            self.check_others().await.context("many times")?;
            drop(calls);
            self.connect().await?;
        }
        self.data.repair(&self.connections[0]).await?;
        Ok(true)
    }

    fn peaks(&self) -> Result<Vec<u64>> {
        let members = self.hosting.cluster.members.iter();
        members
            .map(|member| peak_resident(member.pid().context("a member has died")?))
            .collect()
    }

    async fn metric(&mut self, sample: &str) -> Result<f64> {
        let endpoint = self.hosting.act_as(ROOT)?.http_endpoint(0);
        Ok(plain_http::metric(&endpoint, sample).await?.unwrap_or(0.0))
    }

    async fn work(&mut self) -> Result<f64> {
        self.metric("mainstay_store_apply_work_total{store=\"tenant\"}")
            .await
    }

    async fn check_others(&mut self) -> Result<()> {
        let mut other = self.hosting.act_as("neighbour")?.connect(0).await?;
        data::put_many(&other, "k", 0..20, 2000, 0)
            .await
            .context("a write of the neighbour")?;
        other
            .kv
            .range(data::prefix("k"))
            .await
            .context("a list of the neighbour")?;
        let revision = self.neighbour.put("z", "").await?.revision;
        self.neighbour.compact(revision).await?;
        self.hosting.store("backup neighbour neighbour.db").await?;
        let peaks = self.peaks()?;
        ensure!(
            peaks.iter().all(|bytes| *bytes <= MEMORY_BYTES),
            "the peak memory of the members is {peaks:?}"
        );
        Ok(())
    }

    async fn wait_until_pools_are_empty(&mut self) -> Result<()> {
        let pools = [
            "request_bytes",
            "response_bytes",
            "scans",
            "backups",
            "writes",
            "lease_calls",
        ];
        let samples = pools.map(|pool| format!("mainstay_pool_used{{pool=\"{pool}\"}}"));
        let of_calls = "mainstay_store_open_call_bytes{store=\"tenant\"}".to_owned();
        for sample in samples.iter().chain([&of_calls]) {
            let is_empty = async || Ok(self.metric(sample).await? == 0.0);
            wait_async(
                &format!("{sample} is 0"),
                Duration::from_secs(120),
                sleep,
                is_empty,
            )
            .await?;
        }
        Ok(())
    }
}
