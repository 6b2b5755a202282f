//! The workloads. A workload sends the same requests to both products and records the results.

use anyhow::{Result, ensure};

use crate::product::RunningCluster;
use crate::readings::Readings;

/// The size of every value in bytes.
pub const VALUE_SIZE: usize = 256;
/// The number of keys of [`ClusterSetup::MillionKeys`].
const MILLION: f64 = 1_000_000.0;
/// The number of puts in each transaction of [`fill`].
const TXN_PUTS: u64 = 100;
/// The number of keys that the workload `list` reads.
const LISTED_KEYS: usize = 10_000;
/// Keys on each page of the list.
const PAGE: usize = 500;

/// The cluster that a workload needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ClusterSetup {
    /// No data and no TLS.
    Empty,
    /// Like `Empty`, for one workload that must not see the data of other workloads.
    Unshared,
    /// Like `Empty`, with one member instead of three.
    OneMember,
    FiveMembers,
    /// No data. Clients and peers use TLS with client certificates.
    Tls,
    /// A million keys, no TLS.
    MillionKeys,
    /// The members append to one audit log.
    Audited,
}

impl ClusterSetup {
    pub const ALL: [ClusterSetup; 5] = [Empty, Unshared, OneMember, Tls, MillionKeys];
}

pub struct Workload {
    /// `--rows` selects workloads by this name.
    pub name: &'static str,
    /// A short description. `100/1000` means 100 connections and 1000 clients.
    pub about: &'static str,
    pub setup: ClusterSetup,
    pub run: Run,
}

type Run = fn(&mut RunningCluster, &mut Readings) -> Result<()>;

pub const fn workload(
    name: &'static str,
    about: &'static str,
    setup: ClusterSetup,
    run: Run,
) -> Workload {
    Workload {
        name,
        about,
        setup,
        run,
    }
}

use ClusterSetup::{Empty, MillionKeys, OneMember, Tls, Unshared};

/// All workloads, in the order in which they run. `restart` is the last one of its setup, because it
/// restarts the cluster.
pub const WORKLOADS: &[Workload] = &[
    workload("idle", "RSS without keys", Empty, idle),
    workload("put", "put, 100/1000, 1M random keys", Empty, put),
    workload("put-one", "put, one client", Empty, put_one),
    workload("range", "range of one key, 100/1000", Empty, range),
    workload("list", "10,000 keys by pages of 500", Empty, list),
    workload("watch", "100 x 100 watchers of a key", Empty, watch),
    workload("put-tls", "put, 100/1000, over TLS", Tls, put_tls),
    workload("memory", "RSS with 1M keys", MillionKeys, memory),
    workload("count", "count-only of 1M keys", MillionKeys, count),
    workload("restart", "start with 1M keys", MillionKeys, restart),
];

fn put(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    measure_puts(cluster, readings, "put")
}

fn put_tls(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    measure_puts(cluster, readings, "put-tls")
}

fn measure_puts(
    cluster: &mut RunningCluster,
    readings: &mut Readings,
    workload: &str,
) -> Result<()> {
    let warm_up = cluster.scaled(3_000.0);
    let total = cluster.scaled(60_000.0);
    cluster.client.run_load(100, 1000, &random_puts(warm_up))?;
    let (summary, cpu) = cluster.run_benchmark(100, 1000, &random_puts(total))?;
    let mut set = |name: &str, value| readings.set(&format!("{workload}.{name}"), value);
    set("rate", summary.per_second);
    set("cpu", cpu / total as f64 * 1e6);
    set("p50", summary.p50 * 1e3);
    if let Some(p99) = summary.p99 {
        set("p99", p99 * 1e3);
    }
    Ok(())
}

/// The arguments with which etcd's tool `benchmark` sends `total` puts to random keys.
pub fn random_puts(total: u64) -> String {
    format!("put --key-space-size 1000000 --val-size {VALUE_SIZE} --total {total}")
}

fn put_one(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let load = random_puts(cluster.scaled(3_000.0));
    let (summary, _) = cluster.run_benchmark(1, 1, &load)?;
    readings.set("put-one.p50", summary.p50 * 1e3);
    if let Some(p99) = summary.p99 {
        readings.set("put-one.p99", p99 * 1e3);
    }
    readings.set("put-one.rate", summary.per_second);
    Ok(())
}

fn range(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let total = cluster.scaled(80_000.0);
    let value = "v".repeat(VALUE_SIZE);
    cluster.client.put_numbered("one/", 1, &value)?;
    let load = format!("range one/00000000 --total {total}");
    let (summary, cpu) = cluster.run_benchmark(100, 1000, &load)?;
    readings.set("range.rate", summary.per_second);
    readings.set("range.cpu", cpu / total as f64 * 1e6);
    Ok(())
}

/// etcd's tool `benchmark` can only repeat the same range, so it runs once for each page of the list. The time
/// of a page is 1 / (requests per second of that run). The time of a list is the sum of the times of its pages.
fn list(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let repeats = cluster.scaled(200.0);
    let value = "v".repeat(VALUE_SIZE);
    cluster.client.put_numbered("list/", LISTED_KEYS, &value)?;
    let (mut seconds, mut cpu) = (0.0, 0.0);
    for first in (0..LISTED_KEYS).step_by(PAGE) {
        let load = format!("range list/{first:08} list0 --limit {PAGE} --total {repeats}");
        let (summary, page_cpu) = cluster.run_benchmark(10, 10, &load)?;
        seconds += 1.0 / summary.per_second;
        cpu += page_cpu / repeats as f64;
    }
    readings.set("list.rate", 1.0 / seconds);
    readings.set("list.cpu", cpu * 1e3);
    Ok(())
}

fn watch(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    const WATCHERS: f64 = 10_000.0;
    let puts = cluster.scaled(150.0);
    let load = format!(
        "watch --streams 100 --watch-per-stream 100 --watched-key-total 1 --put-total {puts}"
    );
    let (summary, cpu) = cluster.run_benchmark(100, 100, &load)?;
    readings.set("watch.rate", summary.per_second);
    readings.set("watch.cpu", cpu / (puts as f64 * WATCHERS) * 1e6);
    Ok(())
}

/// Writes the keys of [`ClusterSetup::MillionKeys`].
pub fn fill(cluster: &mut RunningCluster) -> Result<()> {
    let keys = cluster.scaled(MILLION);
    let load = format!(
        "txn-put --txn-ops {TXN_PUTS} --val-size {VALUE_SIZE} --key-space-size {keys} --total {}",
        keys / TXN_PUTS
    );
    cluster.client.run_load(8, 16, &load)?;
    Ok(())
}

fn idle(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    readings.set("idle.rss", mean_resident_mib(cluster)?);
    Ok(())
}

fn memory(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    readings.set("memory.rss", mean_resident_mib(cluster)?);
    Ok(())
}

fn mean_resident_mib(cluster: &RunningCluster) -> Result<f64> {
    let resident = cluster.resident_memory()?;
    ensure!(!resident.is_empty(), "no member is running");
    let mean = resident.iter().sum::<u64>() as f64 / resident.len() as f64;
    Ok(mean / f64::from(1 << 20))
}

/// Measures count-only ranges. CPU time has a resolution of 10 ms. If the first run is too short for this
/// resolution, a second run sends more requests.
fn count(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    const TARGET_SECONDS: f64 = 3.0;
    const MAX_REQUESTS: f64 = 20_000.0;
    let mut total = cluster.scaled(40.0);
    let mut load = |total: u64| {
        let line = format!("range --prefix --count-only --total {total}");
        cluster.run_benchmark(4, 4, &line)
    };
    let (mut summary, mut cpu) = load(total)?;
    if summary.total < TARGET_SECONDS / 3.0 {
        total = (TARGET_SECONDS * summary.per_second).min(MAX_REQUESTS) as u64;
        (summary, cpu) = load(total)?;
    }
    readings.set("count.rate", summary.per_second);
    readings.set("count.cpu", cpu / total as f64 * 1e3);
    Ok(())
}

/// Restarts all members and measures the time until all of them serve clients.
fn restart(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    readings.set("restart.time", cluster.restart()?.as_secs_f64());
    Ok(())
}
