//! `cargo xtask bench ordinary`: a cluster that is far from saturation. No batch hides the cost of a wake-up or a message.

mod system_calls;
mod usage;

use std::time::Duration;

use anyhow::Result;

use self::system_calls::SystemCalls;
use self::usage::Usage;
use crate::client::block_on;
use crate::kubernetes::GoClient;
use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::report::{self, Figure};
use crate::workloads::ClusterSetup::{Empty, Unshared};
use crate::workloads::{Workload, workload};

const SECONDS: f64 = 10.0;
/// strace slows the members down, so it counts in a run of its own.
const TRACED_SECONDS: f64 = 2.0;

const IDLE: &str = "idle";
const FIRST_SECONDS: &str = "first-seconds";

#[rustfmt::skip]
pub const LOADS: &[Workload] = &[
    workload(IDLE, "idle", Empty, |cluster, readings| put_at_rate(cluster, readings, IDLE, 0)),
    workload("30", "30 puts a second", Empty, |cluster, readings| put_at_rate(cluster, readings, "30", 30)),
    workload("300", "300 puts a second", Empty, |cluster, readings| put_at_rate(cluster, readings, "300", 300)),
    workload("1000", "1,000 puts a second", Empty, |cluster, readings| put_at_rate(cluster, readings, "1000", 1000)),
    workload(FIRST_SECONDS, "one client without pause, first ten seconds after a start", Unshared, put_without_pause),
];

const FIGURES: &[Figure] = &[
    ("p50", "median latency", 2, "ms"),
    ("p99", "p99 latency", 2, "ms"),
    ("cpu", "CPU for each put", 0, "us"),
    ("switches", "context switches for each put", 1, ""),
    ("calls", "system calls for each put", 1, ""),
    ("cpu-rate", "CPU", 0, "us/s"),
    ("switches-rate", "context switches", 0, "/s"),
    ("calls-rate", "system calls", 0, "/s"),
];

pub fn table(rounds: &[[Readings; 2]], scale: f64) -> String {
    let table = report::table_of_loads(LOADS, FIGURES, rounds);
    format!("{table}\n{}", report::describe_run(rounds.len(), scale))
}

fn prepare(cluster: &RunningCluster, seconds: f64, load: &str) -> Result<GoClient> {
    let duration = Duration::from_secs_f64(seconds);
    let flags = format!("--prefix=key/ --duration={duration:?} {load}");
    GoClient::prepare(&cluster.client.endpoints, &flags)
}

/// Without puts, the costs are recorded for each second instead of for each put.
fn put_at_rate(
    cluster: &RunningCluster,
    readings: &mut Readings,
    load: &str,
    rate: u32,
) -> Result<()> {
    let (pids, go_load) = (cluster.pids(), format!("--count={rate} rate"));
    let (suffix, per_second) = match rate {
        0 => ("-rate", 1.0),
        _ => ("", f64::from(rate)),
    };
    let seconds = SECONDS * cluster.scale;
    let client = prepare(cluster, seconds, &go_load)?;
    cluster.wait_until_idle()?;
    let before = Usage::read(&pids)?;
    block_on(client.run(readings, load))?;
    let used = Usage::read(&pids)?.since(&before);

    let client = prepare(cluster, TRACED_SECONDS, &go_load)?;
    cluster.wait_until_idle()?;
    let counter = SystemCalls::start(&pids, &cluster.client.folder)?;
    block_on(client.run(&mut Readings::default(), load))?;
    let calls = counter.finish()?;

    for (name, total, seconds) in [
        ("cpu", used.nanos as f64 / 1e3, seconds),
        ("switches", used.switches as f64, seconds),
        ("calls", calls as f64, TRACED_SECONDS),
    ] {
        readings.set(
            &format!("{load}.{name}{suffix}"),
            total / seconds / per_second,
        );
    }
    Ok(())
}

fn put_without_pause(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let client = prepare(cluster, SECONDS * cluster.scale, "without-pause")?;
    block_on(client.run(readings, FIRST_SECONDS))
}
