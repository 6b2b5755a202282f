//! Measures the overhead of our client library. Its calls are compared with plain tonic stubs, and its
//! reflector with the watch of the `etcd-client` crate. Both clients use the same server, one after
//! the other.

mod calls;
mod events;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mainstay_harness::process;
use xtask::paths;

use crate::product::{Product, RunningCluster};
use crate::report::compare_values;
use crate::workloads::ClusterSetup;

/// The result of one benchmark run of one client.
#[derive(Clone, Copy, Debug)]
pub struct Measurement {
    operations: u64,
    duration: Duration,
    /// CPU time of this process.
    cpu: Duration,
}

impl Measurement {
    fn rate(&self) -> f64 {
        self.operations as f64 / self.duration.as_secs_f64()
    }

    pub fn cpu_micros_per_operation(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.operations as f64
    }
}

/// Measures `work`, which executes `operations` operations.
pub async fn measure(
    operations: u64,
    work: impl Future<Output = Result<()>>,
) -> Result<Measurement> {
    let own_pid = std::process::id();
    let (start, cpu_before) = (Instant::now(), process::cpu_time(own_pid)?);
    work.await?;
    Ok(Measurement {
        operations,
        duration: start.elapsed(),
        cpu: process::cpu_time(own_pid)?.saturating_sub(cpu_before),
    })
}

/// The results of one load. Each element of `rounds` has the result of the reference client, then ours.
struct Comparison {
    load: &'static str,
    reference: &'static str,
    rounds: Vec<[Measurement; 2]>,
}

/// Runs `cargo xtask bench client`.
pub fn run(rounds: u32) -> Result<()> {
    let (product, setup) = (Product::mainstay()?, ClusterSetup::Empty);
    let cluster = RunningCluster::start(&product, setup, &paths::peers()?, 1.0)?;
    let endpoint = cluster.client.endpoints.first().context("no member")?;
    let url = format!("http://{endpoint}");
    let runtime = tokio::runtime::Runtime::new()?;
    let comparisons = runtime.block_on(compare(&url, rounds))?;
    cluster.stop()?;
    println!("\n{}", table(&comparisons));
    Ok(())
}

async fn compare(url: &str, rounds: u32) -> Result<Vec<Comparison>> {
    let comparison = |load, reference| Comparison {
        load,
        reference,
        rounds: Vec::new(),
    };
    let mut puts = comparison("put of 256 B, 64 concurrent", "tonic stub");
    let mut gets = comparison("get of one key, 64 concurrent", "tonic stub");
    let mut events = comparison("events of 100,000 keys", "etcd-client watch");
    events::fill(url).await?;
    for round in 0..rounds {
        // Alternate the order, so that a machine that gets slower does not favour one client.
        let ours_first = round % 2 == 1;
        let measured = calls::measure_puts(url, ours_first).await?;
        puts.rounds.push(measured);
        let measured = calls::measure_gets(url, ours_first).await?;
        gets.rounds.push(measured);
        let measured = events::measure_events(url, ours_first).await?;
        events.rounds.push(measured);
        println!("round {} of {rounds} done", round + 1);
    }
    Ok(vec![puts, gets, events])
}

/// Runs both clients one after the other. `ours_first` sets the order in which they run. In the
/// returned array, the reference always comes first.
pub async fn run_both(
    ours_first: bool,
    reference: impl Future<Output = Result<Measurement>>,
    ours: impl Future<Output = Result<Measurement>>,
) -> Result<[Measurement; 2]> {
    match ours_first {
        true => {
            let ours = ours.await?;
            Ok([reference.await?, ours])
        }
        false => Ok([reference.await?, ours.await?]),
    }
}

fn table(comparisons: &[Comparison]) -> String {
    let mut lines = vec![
        "| load | quantity | reference | its value | mainstay-client | ratio (min to max) |"
            .to_owned(),
        "|---|---|---|---|---|---|".to_owned(),
    ];
    for comparison in comparisons {
        let (load, reference) = (comparison.load, comparison.reference);
        let mut add_row = |quantity: &str, decimals, unit, value: fn(&Measurement) -> f64| {
            let rounds = comparison.rounds.iter();
            let values: Vec<_> = rounds.map(|[a, b]| [value(a), value(b)]).collect();
            if let Some((cells, _)) = compare_values(&values, decimals, unit) {
                lines.push(format!("| {load} | {quantity} | {reference} | {cells} |"));
            }
        };
        add_row("operations", 0, "/s", Measurement::rate);
        let cpu = Measurement::cpu_micros_per_operation;
        add_row("client CPU per operation", 1, "us", cpu);
    }
    lines.join("\n")
}
