//! Measures how a controller scales with its objects. It runs in a process of its own, so that the memory is only its own.

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use mainstay_client::controller::{Action, Controller, Index, Manager, Metrics, back_off};
use mainstay_client::kv::Op;
use mainstay_client::resource::{Json, Object, Resource, Resources};
use mainstay_harness::{command, process};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use xtask::paths;

use crate::client::block_on;
use crate::product::{Product, RunningCluster};
use crate::report::compare_values;
use crate::workloads::ClusterSetup;

const CHANGES: usize = 1000;
const SPEC_BYTES: usize = 256;
const LOOKUPS: usize = 200_000;
const OBJECTS_PER_INDEX_KEY: usize = 10;
/// A prime, so that consecutive lookups find objects that are far apart.
const LOOKUP_STRIDE: usize = 7919;
const QUANTITIES: [(&str, &str); 5] = [
    ("first full pass", "s"),
    ("p99 from a put to its reconcile", "ms"),
    ("lookup of ten objects by index", "ns"),
    ("most resident memory", "MiB"),
    ("the same with a second controller", "MiB"),
];

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Text(String);

impl Resource for Text {
    const KIND: &'static str = "texts";
    type Status = usize;
    type Format = Json;
}

/// Runs `cargo xtask bench controller`.
pub fn run(rounds: u32, scale: f64) -> Result<()> {
    let round = |_| {
        Ok([
            with_objects(10_000.0, scale)?,
            with_objects(100_000.0, scale)?,
        ])
    };
    let rounds: Vec<[Vec<f64>; 2]> = (0..rounds).map(round).collect::<Result<_>>()?;
    println!(
        "| quantity | {} objects | ten times as many | ratio (min to max) |\n|---|---|---|---|",
        10_000.0 * scale
    );
    for (index, (name, unit)) in QUANTITIES.iter().enumerate() {
        let values = Vec::from_iter(rounds.iter().map(|[few, many]| [few[index], many[index]]));
        println!(
            "| {name} | {} |",
            compare_values(&values, 1, unit).context("no round")?.0
        );
    }
    Ok(())
}

/// The values of [`QUANTITIES`].
fn with_objects(count: f64, scale: f64) -> Result<Vec<f64>> {
    let mut values = run_process(count, scale, &[])?;
    values.extend(run_process(count, scale, &["--second"])?.last());
    Ok(values)
}

fn run_process(count: f64, scale: f64, flags: &[&str]) -> Result<Vec<f64>> {
    let cluster = RunningCluster::start(
        &Product::mainstay()?,
        ClusterSetup::Empty,
        &paths::peers()?,
        scale,
    )?;
    let endpoint = cluster.client.endpoints.first().context("no member")?;
    block_on(async {
        let client = Client::builder().endpoint(endpoint).build()?;
        for numbers in Vec::from_iter(0..cluster.scaled(count)).chunks(100) {
            let puts = numbers.iter().map(|number| {
                Op::put(
                    format!("texts/{number}"),
                    format!("\"{number:SPEC_BYTES$}\""),
                )
            });
            puts.fold(client.txn(), |txn, put| txn.then(put)).await?;
        }
        Ok(())
    })?;
    let printed = command::output(
        Command::new(std::env::current_exe()?)
            .args(["controller", "--endpoint", endpoint])
            .args(flags),
    )?;
    cluster.stop()?;
    printed
        .split_whitespace()
        .map(|value| Ok(value.parse()?))
        .collect()
}

/// Writes the status, and reports when it has begun.
async fn reconcile(
    text: Arc<Object<Text>>,
    context: Arc<(Resources<Text>, UnboundedSender<Instant>)>,
) -> Result<Action> {
    let began = Instant::now();
    let (texts, done) = &*context;
    texts.update_status(&text, text.spec.0.len()).await?;
    done.send(began)?;
    Ok(Action::AwaitChange)
}

/// The mean time of a lookup, in nanoseconds.
fn time_lookups(index: &Index<Text, usize>, objects: usize) -> f64 {
    let (keys, start) = (objects.div_ceil(OBJECTS_PER_INDEX_KEY), Instant::now());
    for lookup in 0..LOOKUPS {
        std::hint::black_box(index.get(&(lookup * LOOKUP_STRIDE % keys)));
    }
    start.elapsed().as_secs_f64() * 1e9 / LOOKUPS as f64
}

/// Prints the first four values of [`QUANTITIES`].
pub fn measure(endpoint: &str, has_second_controller: bool) -> Result<()> {
    block_on(async {
        let client = Client::builder().endpoint(endpoint).build()?;
        let count = client.get("texts/").prefix().count_only().await?.count as usize;
        let texts = client.resources::<Text>();
        let (done, mut reconciles) = unbounded_channel();
        let start = Instant::now();
        let mut manager = Manager::new();
        let group_of =
            |text: &Object<Text>| Some(text.name.parse::<usize>().ok()? / OBJECTS_PER_INDEX_KEY);
        let index = manager.objects(&texts).index(group_of);
        let controller = Controller::new(texts.clone()).concurrency(64);
        manager.add(
            controller,
            reconcile,
            back_off,
            Arc::new((texts.clone(), done)),
        );
        let second = Metrics::default();
        if has_second_controller {
            // Each object stays in its queue, which is the most that a controller keeps for itself.
            let requeue =
                |_, _| async { anyhow::Ok(Action::RequeueAfter(Duration::from_secs(3600))) };
            manager.add(
                Controller::new(texts.clone()).metrics(second.clone()),
                requeue,
                back_off,
                Arc::new(()),
            );
        }
        tokio::spawn(manager.run());
        for _ in 0..count {
            reconciles
                .recv()
                .await
                .context("the controller has ended")?;
        }
        let first_pass = start.elapsed().as_secs_f64();
        let mut delays = Vec::new();
        for change in 0..CHANGES {
            let sent = Instant::now();
            texts
                .put(
                    &(change * count / CHANGES).to_string(),
                    &Text("x".repeat(SPEC_BYTES)),
                )
                .await?;
            delays.push(
                reconciles
                    .recv()
                    .await
                    .context("the controller has ended")?
                    - sent,
            );
        }
        ensure!(
            !has_second_controller || second.reconciles() >= count as u64,
            "the second controller is behind"
        );
        delays.sort();
        let mebibytes = process::peak_resident(std::process::id())? as f64 / f64::from(1 << 20);
        println!(
            "{first_pass} {} {} {mebibytes}",
            delays[CHANGES * 99 / 100].as_secs_f64() * 1000.0,
            time_lookups(&index, count)
        );
        Ok(())
    })
}
