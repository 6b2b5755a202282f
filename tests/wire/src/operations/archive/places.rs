//! The place of an archive is a bucket with changing keys, is swapped, or is out of reach at a stop.

use std::fs;

use anyhow::{Context, Result, ensure};
use mainstay_harness::process::wait_async;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

use super::fixture::{Fixture, WAIT};
use crate::operations::snapshot::Product;
use crate::operations::stores::hosting::{self, expect_content};
use crate::support::command::output;
use crate::support::options::Options;

pub async fn bucket(options: &Options) -> Result<()> {
    const BACKUP: &str = "s3://backups/full/a.db";
    let mut fixture = Fixture::host(options, &hosting::plan(options, 3), &["a"]).await?;
    fixture.use_url(options).await?;
    let tenant = fixture.tenant("a")?;
    tenant.put("k", "early").await?;
    let archiver = fixture.archiver().await?;
    let mut flags = fixture.cluster.command_flags();
    flags[0] = format!("--endpoints={}", fixture.cluster.members[0].client_url());
    output(
        fixture
            .mainstay("snapshot")
            .args(["save", BACKUP])
            .args(flags),
    )
    .await?;
    fixture.bucket()?.set_secret("second").await?;
    tenant.put("k", "late").await?;
    fixture
        .wait_output(&["get", "k", "--store=a"], "late")
        .await?;
    drop(archiver);
    fixture.cluster.kill_all()?;

    let report = fixture.output(&["verify"]).await?;
    ensure!(report.matches("timeline ").count() == 1, "{report}");
    expect_content(&fixture.restore_host(&[]).await?.client("a")?, "k=late").await?;
    output(fixture.mainstay("snapshot").args(["status", BACKUP])).await?;
    let dir = fixture.cluster.dir().join("from-bucket");
    let restored = output(
        fixture
            .mainstay("snapshot")
            .args(["restore", BACKUP, "--data-dir"])
            .arg(dir),
    )
    .await?;
    ensure!(restored.contains("1 other stores"), "{restored}");
    Ok(())
}

/// Also deletes the only base of the default store, which has a copy.
pub async fn swapped(options: &Options) -> Result<()> {
    let mut fixture = Fixture::host(options, &hosting::plan(options, 1), &["a"]).await?;
    let archiver = fixture.archiver().await?;
    fs::rename(fixture.path("1"), fixture.cluster.dir().join("unmounted"))?;
    fixture.tenant("a")?.put("k", "after").await?;
    fixture
        .wait_output(&["get", "k", "--store=a", "--timeline=2"], "after")
        .await?;
    let mut copy = None;
    wait_async("a second file", WAIT, sleep, async || {
        let mut paths = fs::read_dir(fixture.path("2/base"))?
            .flatten()
            .map(|entry| entry.path());
        copy = paths.find(|path| path.extension().is_some_and(|ending| ending == "copy"));
        Ok(copy.is_some())
    })
    .await?;
    drop(archiver);
    fs::remove_file(copy.context("no copy")?.with_extension(""))?;
    expect_content(
        &fixture.restore_host(&["--timeline=2"]).await?.client("a")?,
        "k=after",
    )
    .await
}

/// With `restarts`, the next archiver adds the writes, though it starts before the bucket is back.
pub async fn stop_without_bucket(options: &Options, restarts: bool) -> Result<()> {
    let mut fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    fixture.use_url(options).await?;
    fixture
        .run_flags
        .push(format!("--scratch-dir={}", fixture.cluster.dir().display()));
    let mut archiver = fixture.archiver().await?;
    fixture.bucket()?.kill();
    fixture.client.put("k", "only in memory").await?;
    kill_process(Pid::from_child(&archiver.child), Signal::TERM)?;
    wait_async("the archiver ends", WAIT, sleep, async || {
        Ok(archiver.child.try_wait()?.is_some())
    })
    .await?;
    let log = archiver.log_tail();
    ensure!(
        !archiver.child.wait()?.success()
            && log.contains("mainstay archive add --dir s3://backups/db /"),
        "{log}"
    );
    fixture.cluster.kill_all()?;
    if restarts {
        let next = fixture.start_archiver(fixture.command()?)?;
        wait_async("a failed attempt", WAIT, sleep, async || {
            Ok(next.log_tail().contains("still need"))
        })
        .await?;
        fixture.bucket()?.start().await?;
        return fixture.wait_output(&["get", "k"], "only in memory").await;
    }
    fixture.bucket()?.start().await?;
    fixture
        .output(&["add", log.split_whitespace().last().context("no folder")?])
        .await?;
    ensure!(fixture.output(&["get", "k"]).await? == "only in memory");
    Ok(())
}

/// A late `sync` from the archive's former place replaces segments that are not the last one.
pub async fn overwritten(options: &Options) -> Result<()> {
    let fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    drop(fixture.archiver().await?);
    let next = (1..)
        .map(|number: u64| fixture.path(&format!("1/cuts/{number:012}.seg")))
        .find(|path| !path.exists());
    fixture.client.put("k", "first").await?;
    let _archiver = fixture.archiver().await?;
    for value in ["second", "third", "last"] {
        fixture.client.put("other", value).await?;
        fixture.wait_output(&["get", "other"], value).await?;
    }
    fs::copy(
        fixture.path("1/cuts/000000000001.seg"),
        next.context("no name")?,
    )?;
    fixture.wait_output(&["get", "k"], "first").await
}
