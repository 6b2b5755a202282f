//! Measures what an archiver costs the cluster, and how long a restore from its archive takes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mainstay_client::Client;
use mainstay_harness::background::Background;
use mainstay_harness::{command, process};
use xtask::paths;

use crate::client::block_on;
use crate::product::{Product, RunningCluster};
use crate::report::compare_values;
use crate::workloads::{ClusterSetup, fill, random_puts};

const LIMIT: Duration = Duration::from_secs(600);

/// Runs `cargo xtask bench archive`.
pub fn run(rounds: u32, scale: f64) -> Result<()> {
    let product = Product::mainstay()?;
    let start = || RunningCluster::start(&product, ClusterSetup::Empty, &paths::peers()?, scale);
    let mut rates = Vec::new();
    for round in 0..rounds as usize {
        let mut pair = [0.0; 2];
        // Alternate the order, so that a machine that gets slower does not favour one side.
        for side in [round % 2, 1 - round % 2] {
            let cluster = start()?;
            let archiver = (side == 1).then(|| Archiver::of_cluster(&product, &cluster));
            let archiver = archiver.transpose()?;
            cluster
                .client
                .run_load(100, 1000, &random_puts(cluster.scaled(3_000.0)))?;
            let puts = random_puts(cluster.scaled(200_000.0));
            pair[side] = cluster.client.run_load(100, 1000, &puts)?.per_second;
            archiver
                .map(|mut archiver| archiver.catch_up())
                .transpose()?;
            cluster.stop()?;
        }
        println!("round {} of {rounds} done", round + 1);
        rates.push(pair);
    }
    let (cells, _) = compare_values(&rates, 0, "/s").context("no round")?;
    println!("\n| load | without an archiver | with one | ratio (min to max) |\n|---|---|---|---|");
    println!("| put, 100/1000 | {cells} |\n");

    let mut cluster = start()?;
    let mut archiver = Archiver::of_cluster(&product, &cluster)?;
    fill(&mut cluster)?;
    archiver.catch_up()?;
    let events = cluster.scaled(1e6);
    cluster.stop()?;
    let file = archiver.timed("archive restore restored.db --dir=archive")?;
    let member = archiver.timed("snapshot restore restored.db --data-dir=restored")?;
    println!(
        "{events} events: `archive restore` takes {file:.1} s, then `snapshot restore` {member:.1} s"
    );
    let folder = archiver.folder.clone();
    drop(archiver);
    Ok(fs::remove_dir_all(folder)?)
}

/// It writes to the directory `archive` in its folder.
pub struct Archiver {
    program: PathBuf,
    folder: PathBuf,
    endpoints: Vec<String>,
    /// How long it may take to catch up.
    limit: Duration,
    process: Background,
}

impl Archiver {
    fn of_cluster(product: &Product, cluster: &RunningCluster) -> Result<Archiver> {
        let client = &cluster.client;
        Archiver::start(
            &product.program,
            &client.folder,
            client.endpoints.clone(),
            LIMIT,
        )
    }

    /// Returns when the archive has a base.
    pub fn start(
        program: &Path,
        folder: &Path,
        endpoints: Vec<String>,
        limit: Duration,
    ) -> Result<Archiver> {
        let (program, folder) = (std::path::absolute(program)?, folder.to_owned());
        let mut run = Command::new(&program);
        run.args([
            "archive",
            "run",
            "--dir=archive",
            "--scratch-dir=.",
            "--endpoints",
        ]);
        run.arg(endpoints.join(",")).current_dir(&folder);
        let process = Background::start(&mut run, &folder.join("archiver.log"))?;
        let mut archiver = Archiver {
            program,
            folder,
            endpoints,
            limit,
            process,
        };
        archiver.catch_up()?;
        Ok(archiver)
    }

    pub fn pid(&self) -> u32 {
        self.process.child.id()
    }

    /// Waits until the archive has the cluster's revision.
    pub fn catch_up(&mut self) -> Result<()> {
        let revision = block_on(async {
            let client = Client::builder().endpoints(&self.endpoints).build()?;
            Ok(client.get("missing").await?.revision)
        })?;
        let end = format!(" to {revision}\n");
        let waited = process::wait_until("the last revision", self.limit, || {
            self.process.check_running()?;
            let status = command::run(&mut self.command("archive status --dir=archive"), "")?;
            Ok(status.stdout.contains(&end))
        });
        waited.map(drop).with_context(|| self.process.log_tail())
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(line.split(' ')).current_dir(&self.folder);
        command
    }

    /// Runs a command, and returns its seconds.
    fn timed(&self, line: &str) -> Result<f64> {
        let begin = Instant::now();
        xtask::tasks::run_command(&mut self.command(line))?;
        Ok(begin.elapsed().as_secs_f64())
    }
}
