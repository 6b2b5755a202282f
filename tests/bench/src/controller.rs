//! Measures how a controller scales with its objects. It runs in a process of its own, so that the memory is only its own.

use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use mainstay_client::Client;
use mainstay_client::controller::{Action, Controller};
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
const QUANTITIES: [(&str, &str); 3] = [
    ("first full pass", "s"),
    ("p99 from a put to its reconcile", "ms"),
    ("most resident memory", "MiB"),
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

fn with_objects(count: f64, scale: f64) -> Result<Vec<f64>> {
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
    let printed = command::output(Command::new(std::env::current_exe()?).args([
        "controller",
        "--endpoint",
        endpoint,
    ]))?;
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

/// Prints the values of [`QUANTITIES`].
pub fn measure(endpoint: &str) -> Result<()> {
    block_on(async {
        let client = Client::builder().endpoint(endpoint).build()?;
        let count = client.get("texts/").prefix().count_only().await?.count as usize;
        let texts = client.resources::<Text>();
        let (done, mut reconciles) = unbounded_channel();
        let start = Instant::now();
        let controller = Controller::new(texts.clone()).concurrency(64);
        tokio::spawn(controller.run(
            reconcile,
            |_, _, _| Action::BackOff,
            Arc::new((texts.clone(), done)),
        ));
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
        delays.sort();
        let mebibytes = process::peak_resident(std::process::id())? as f64 / f64::from(1 << 20);
        println!(
            "{first_pass} {} {mebibytes}",
            delays[CHANGES * 99 / 100].as_secs_f64() * 1000.0
        );
        Ok(())
    })
}
