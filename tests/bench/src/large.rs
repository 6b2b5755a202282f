//! `cargo xtask bench large`: a store of gigabytes under the traffic of a Kubernetes API server. It measures one or three
//! members of each product (`steps.rs`). With `--soak-seconds`, Mainstay also goes through a long run with faults (`soak.rs`).

mod archiving;
mod backup;
mod faults;
mod figures;
mod ledger;
mod link;
pub mod machine;
mod members;
pub mod pods;
mod soak;
mod space;
mod steps;
pub mod traffic;
mod updates;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use mainstay_harness::process;
use xtask::paths;

use self::figures::Comparison;
use self::pods::Pods;
use crate::client::block_on_without_limit as block_on;
use crate::product::Product;

const MIB: f64 = (1 << 20) as f64;
/// A member that uses less than this part of a core has finished its background work.
const IDLE_SHARE: f64 = 0.05;
/// The time limit of a step is the sum of these two.
const STEP_LIMIT: Duration = Duration::from_secs(3600);
const STEP_LIMIT_PER_GIGABYTE: Duration = Duration::from_secs(300);

#[derive(Args)]
pub struct Options {
    /// The size of all objects, of 4 KiB each. With several sizes, such as `1.6,16`, the table shows how each figure grows
    #[arg(long, value_delimiter = ',', default_value = "0.4")]
    gigabytes: Vec<f64>,
    /// With three members, the run also kills the leader and replaces a member
    #[arg(long, default_value = "1", value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|count| count.parse::<usize>()))]
    members: usize,
    /// How long the rate of updates is measured
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Do not measure etcd
    #[arg(long)]
    alone: bool,
    /// Limit the memory of each member, including its page cache. This needs root
    #[arg(long)]
    memory_mib: Option<u64>,
    /// Leave these steps out
    #[arg(long, value_delimiter = ',')]
    skip: Vec<Step>,
    /// Restore Mainstay's backup with etcdutl, and compare the hashes
    #[arg(long)]
    restore: bool,
    /// With --restore, also fail if the backup's client gets no message for 5 s; needs an idle machine
    #[arg(long)]
    timed: bool,
    /// Run three members of Mainstay under updates and faults for this time
    #[arg(long)]
    soak_seconds: Option<u64>,
    /// Updates per second during that time
    #[arg(long, default_value_t = 1000)]
    soak_rate: u32,
    /// Megabytes per second of the link to the member that is replaced during that time
    #[arg(long, default_value_t = 20)]
    link_megabytes: u64,
    /// An additional flag for the members
    #[arg(long, allow_hyphen_values = true)]
    flag: Vec<String>,
}

/// The steps that a run can leave out.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Step {
    List,
    /// The backups and the restore
    Backup,
    Archive,
    Delete,
}

impl Options {
    fn runs(&self, step: Step) -> bool {
        !self.skip.contains(&step)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Server {
    Etcd,
    Mainstay,
}

impl Server {
    fn product(self) -> Result<Product> {
        match self {
            Server::Etcd => Ok(Product {
                name: "etcd",
                program: paths::peers()?.join("etcd"),
            }),
            Server::Mainstay => Product::mainstay(),
        }
    }
}

pub fn run(options: &Options) -> Result<()> {
    for gigabytes in &options.gigabytes {
        ensure!(
            Pods::new(*gigabytes).count > 0,
            "--gigabytes {gigabytes} is too small for one object"
        );
    }
    space::check(options)?;
    let mut comparisons = Vec::new();
    for &gigabytes in &options.gigabytes {
        let measure = |server| steps::measure(server, gigabytes, options);
        comparisons.push(Comparison {
            gigabytes,
            etcd: (!options.alone)
                .then(|| measure(Server::Etcd))
                .transpose()?,
            mainstay: measure(Server::Mainstay)?,
        });
    }
    print!("\n{}", figures::table(&comparisons));
    Ok(())
}

fn step_limit(gigabytes: f64) -> Duration {
    STEP_LIMIT + STEP_LIMIT_PER_GIGABYTE.mul_f64(gigabytes)
}

fn timed(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64())
}

fn wait_for(time: Duration) -> Result<()> {
    let began = Instant::now();
    process::wait_until("the time has passed", Duration::MAX, || {
        Ok(began.elapsed() >= time)
    })
    .map(drop)
}

/// Waits until a member has had a second with nearly no work.
pub fn wait_until_idle(pid: u32) -> Result<()> {
    wait_until_idle_within(STEP_LIMIT, pid)
}

fn wait_until_idle_within(limit: Duration, pid: u32) -> Result<()> {
    let mut last = (Instant::now(), process::cpu_time(pid)?);
    let waited = process::wait_until("the member is idle", limit, || {
        if last.0.elapsed() < Duration::from_secs(1) {
            return Ok(false);
        }
        let before = std::mem::replace(&mut last, (Instant::now(), process::cpu_time(pid)?));
        Ok((last.1 - before.1).as_secs_f64() < IDLE_SHARE * (last.0 - before.0).as_secs_f64())
    });
    waited.map(drop).context("the background work does not end")
}
