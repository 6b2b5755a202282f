use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

use crate::compare::results::compare_servers;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::disk::Disk;
use crate::support::options::Options;

/// The size of the member's disk, and the free space at each backup, in MiB.
const DISK_MIB: u64 = 512;
const FREE_MIB: [u64; 4] = [166, 80, 20, 4];

/// A small store can be backed up even if the disk is almost full. etcd needs no disk space for a
/// backup, because it streams its database file to the client.
pub async fn compare_backups(options: &Options) -> Result<()> {
    let tools = [options.program("etcdctl")?, options.program("etcdutl")?];
    let successes = compare_servers(options, async |binary, label| {
        try_backups(&tools, binary, label).await
    });
    let successes = successes.await?;
    ensure!(
        successes == [true; FREE_MIB.len()],
        "whether the backup succeeded with {FREE_MIB:?} MiB of free space: {successes:?}"
    );
    Ok(())
}

async fn run(program: &Path, arguments: &[&str]) -> Result<()> {
    let mut command = tokio::process::Command::new(program);
    command::output(command.args(arguments)).await.map(drop)
}

/// Whether a complete backup is possible with each amount of free space.
async fn try_backups(
    [etcdctl, etcdutl]: &[PathBuf; 2],
    binary: &Path,
    label: &'static str,
) -> Result<Vec<bool>> {
    let disk = Mutex::new(None);
    let plan = Plan::new(binary, label, 1);
    let cluster = Cluster::start_prepared(&plan, async |member| {
        *disk.lock() = Some(Disk::mount(&member.data_dir, DISK_MIB << 20)?);
        Ok(())
    })
    .await?;
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    run(etcdctl, &[&endpoints, "put", "key", "value"]).await?;
    let mut successes = Vec::new();
    for free in FREE_MIB {
        fill(&cluster.data_dir(0), free)?;
        let file = cluster.dir().join(format!("{free}.db"));
        let name = file.display().to_string();
        let result = async {
            run(etcdctl, &[&endpoints, "snapshot", "save", &name]).await?;
            run(etcdutl, &["snapshot", "status", &name]).await
        };
        let result = result.await;
        if let Err(error) = &result {
            eprintln!("{label} with {free} MiB: {error:#}");
        }
        successes.push(result.is_ok());
    }
    Ok(successes)
}

/// Fills the disk until only `free` MiB are left.
fn fill(data: &Path, free: u64) -> Result<()> {
    let filler = data.join("filler");
    let _ = std::fs::remove_file(&filler);
    let mut df = Command::new("df");
    df.args(["--output=avail", "-B1M"]).arg(data);
    let available = mainstay_harness::command::output(&mut df)?;
    let last_line = available.lines().last().context("df printed nothing")?;
    let available: u64 = last_line.trim().parse()?;
    ensure!(available > free, "only {available} MiB are available");
    let size = format!("{}M", available - free);
    let mut fallocate = Command::new("fallocate");
    let status = fallocate.args(["-l", &size]).arg(filler).status()?;
    ensure!(status.success(), "cannot fill the disk");
    Ok(())
}
