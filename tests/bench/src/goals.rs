//! `cargo xtask bench goals`: measures the figures that show whether the server uses its cores well, and
//! compares each with its goal.

mod floor;
pub mod heartbeats;
mod table;

use anyhow::Result;
use xtask::server;

use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::rounds::Plan;
use crate::threads;
use crate::workloads::ClusterSetup::{Empty, MillionKeys, Unshared};
use crate::workloads::{WORKLOADS, Workload, random_puts, workload};

/// The workloads that both `cargo xtask bench` and `cargo xtask bench goals` run.
const SHARED_WORKLOADS: [&str; 3] = ["put", "range", "list"];

/// The workloads that only `cargo xtask bench goals` runs.
const OWN_WORKLOADS: &[Workload] = &[
    // The floor of a put is the time that a client must wait even if the put itself costs nothing.
    workload(
        "floor",
        "put of one client, and its floor",
        Empty,
        floor::measure,
    ),
    workload("put-memory", "RSS after 300,000 puts", Unshared, put_memory),
    workload(
        "start",
        "start of a follower with 1M keys",
        MillionKeys,
        follower_start,
    ),
];

/// All workloads of `cargo xtask bench goals`.
pub fn workloads() -> Vec<&'static Workload> {
    let is_shared = |workload: &&Workload| SHARED_WORKLOADS.contains(&workload.name);
    let shared = WORKLOADS.iter().filter(is_shared);
    let all = threads::LOADS.iter().chain(shared).chain(OWN_WORKLOADS);
    all.collect()
}

/// Returns the table of the goals, followed by the table of the threads.
pub fn run(plan: &Plan, with_heartbeats: bool) -> Result<String> {
    // Build `mainstay-chaos` first: a build that fails later would waste the measurements.
    let chaos = with_heartbeats.then(|| server::test_program("mainstay-chaos"));
    let chaos = chaos.transpose()?;
    let rounds = plan.measure()?;
    let heartbeats = chaos.as_deref().map(heartbeats::measure).transpose()?;
    let mut tables = vec![table::table(&rounds, heartbeats.as_ref(), plan.scale)];
    let is_measured = |load: &Workload| threads::total_share(load.name, &rounds).is_some();
    if threads::LOADS.iter().any(is_measured) {
        tables.push(threads::table(&rounds, plan.scale));
    }
    Ok(tables.join("\n\n"))
}

/// Records the resident memory of all members together, right after the last put.
fn put_memory(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let puts = random_puts(cluster.scaled(300_000.0));
    cluster.client.run_load(100, 1000, &puts)?;
    let bytes: u64 = cluster.resident_memory()?.iter().sum();
    readings.set("put-memory.rss", bytes as f64 / f64::from(1 << 20));
    Ok(())
}

fn follower_start(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    readings.set("start.time", cluster.restart_follower()?.as_secs_f64());
    Ok(())
}
