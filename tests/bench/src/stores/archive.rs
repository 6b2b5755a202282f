//! What an archiver of many stores needs, and how many puts it costs.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::background::Background;
use mainstay_harness::{command, process};
use tokio::time::{Instant, sleep};

use super::{Host, Options, ROOT, flood};
use crate::report::compare_values;

const LIMIT: Duration = Duration::from_secs(600);
/// An idle archiver writes one file a minute.
const IDLE_TIME: Duration = Duration::from_secs(125);
const DAY: Duration = Duration::from_secs(24 * 3600);

pub async fn measure(host: &Host, program: &Path, options: &Options, rounds: u32) -> Result<()> {
    let program = std::path::absolute(program)?;
    let began = Instant::now();
    let archiver = start(host, &program).await?;
    let (pid, before) = (archiver.child.id(), files(host)?);
    println!(
        "  the first bases of {} stores: {before} files in {:.1?}",
        options.stores,
        began.elapsed()
    );
    let cpu = process::cpu_time(pid)?;
    sleep(IDLE_TIME).await;
    println!(
        "  idle: at most {:.0} files a day and {} MiB, {:.2} % of a core",
        ((files(host)? - before + 1) as f64) * DAY.div_duration_f64(IDLE_TIME),
        process::peak_resident(pid)? >> 20,
        100.0 * (process::cpu_time(pid)? - cpu).div_duration_f64(IDLE_TIME),
    );
    drop(archiver);

    let (time, mut rates, mut peak) = (Duration::from_secs(options.seconds), Vec::new(), 0);
    for round in 0..rounds as usize {
        let mut pair = [0.0; 2];
        // Alternate the order, so that a machine that gets slower does not favour one side.
        for side in [round % 2, 1 - round % 2] {
            // Without its archive, the next archiver need not catch up.
            clear(host).await?;
            let archiver = if side == 1 {
                Some(start(host, &program).await?)
            } else {
                None
            };
            pair[side] = puts(host, time).await?;
            peak = peak.max(archiver.map_or(Ok(0), |archiver| {
                process::peak_resident(archiver.child.id())
            })?);
        }
        rates.push(pair);
    }
    let (cells, _) = compare_values(&rates, 0, "/s").context("no round")?;
    println!(
        "  puts without an archiver | with one | ratio: {cells}; it needs {} MiB at most",
        peak >> 20
    );
    Ok(())
}

/// Returns when all stores can be restored.
async fn start(host: &Host, program: &Path) -> Result<Background> {
    let archive = |line: &str| {
        let mut command = Command::new(program);
        command
            .args(["archive"])
            .args(line.split(' '))
            .arg("--dir=archive")
            .current_dir(&host.folder);
        command
    };
    let urls = Vec::from_iter(
        host.cluster
            .members
            .iter()
            .map(|member| member.client_url()),
    )
    .join(",");
    let mut run = archive(&format!(
        "run --scratch-dir=. --endpoints={urls} --cacert=ca.crt --cert={ROOT}.crt --key={ROOT}.key"
    ));
    let mut archiver = Background::start(&mut run, &host.folder.join("archiver.log"))?;
    let is_ready = async || {
        archiver.check_running()?;
        Ok(command::run(&mut archive("status"), "")?.success())
    };
    let waited = process::wait_async(
        "the first bases",
        LIMIT,
        |_| sleep(Duration::from_millis(500)),
        is_ready,
    )
    .await;
    waited
        .with_context(|| archiver.log_tail())
        .map(|_| archiver)
}

fn files(host: &Host) -> Result<usize> {
    let count = |folder| Ok(fs::read_dir(host.folder.join("archive/1").join(folder))?.count());
    ["cuts", "base"].into_iter().map(count).sum()
}

async fn clear(host: &Host) -> Result<()> {
    let root = host.access(ROOT, 0)?.build()?;
    root.maintenance()
        .compact(root.put("key", "").await?.revision)
        .await?;
    let archive = host.folder.join("archive");
    if archive.exists() {
        fs::remove_dir_all(archive)?;
    }
    Ok(())
}

/// The puts each second into the default store, which has no limit on its rate.
async fn puts(host: &Host, time: Duration) -> Result<f64> {
    let is_done = AtomicBool::new(false);
    let stop = async {
        sleep(time).await;
        is_done.store(true, Relaxed);
    };
    let (count, ()) = tokio::join!(flood(host.access(ROOT, 0)?, &is_done), stop);
    Ok(count? as f64 / time.as_secs_f64())
}
