//! Measures what `top` and the audit log cost.

use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::background::Background;
use xtask::paths;

use crate::product::{Product, RunningCluster};
use crate::report::compare_values;
use crate::workloads::{ClusterSetup, random_puts};

/// Runs `cargo xtask bench on-call`.
pub fn run(rounds: u32, scale: f64) -> Result<()> {
    let mut rates = Vec::new();
    for round in 0..rounds as usize {
        let mut pair = [0.0; 2];
        for side in [round % 2, 1 - round % 2] {
            pair[side] =
                puts_per_second([ClusterSetup::Empty, ClusterSetup::Audited][side], scale)?;
        }
        rates.push(pair);
    }
    let (cells, _) = compare_values(&rates, 0, "/s").context("no round")?;
    println!(
        "| load | both off | `top` and the audit log on | ratio (min to max) |\n|---|---|---|---|"
    );
    println!("| put, 100/1000 | {cells} |");
    Ok(())
}

fn puts_per_second(setup: ClusterSetup, scale: f64) -> Result<f64> {
    let product = Product::mainstay()?;
    let cluster = RunningCluster::start(&product, setup, &paths::peers()?, scale)?;
    let mut top = Command::new(&product.program);
    top.args([
        "top",
        "--seconds=60",
        "--endpoints",
        &cluster.client.endpoints.join(","),
    ]);
    let top = (setup == ClusterSetup::Audited)
        .then(|| Background::start(&mut top, &cluster.client.folder.join("top.log")));
    cluster
        .client
        .run_load(100, 1000, &random_puts(cluster.scaled(3_000.0)))?;
    let summary = cluster
        .client
        .run_load(100, 1000, &random_puts(cluster.scaled(60_000.0)))?;
    if let Some(top) = top {
        top?.check_running()?;
    }
    cluster.stop()?;
    Ok(summary.per_second)
}
