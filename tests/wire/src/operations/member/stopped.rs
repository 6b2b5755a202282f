//! `mainstay snapshot save --data-dir`: a backup from the directory of a killed member has every
//! acknowledged write, and the directory stays as it is.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Result, ensure};
use mainstay_harness::command::CommandOutput;

use crate::operations::snapshot::contents::Contents;
use crate::operations::snapshot::tools::Tools;
use crate::operations::snapshot::{Product, fill};
use crate::support::cluster::{Cluster, NewMember, Plan, stop};
use crate::support::command;
use crate::support::options::Options;

/// After a kill, the last write of a member is only in its log, and is not recorded as committed.
pub async fn of_three_members(options: &Options) -> Result<()> {
    let tools = &Tools::new(options)?;
    let mut cluster = Cluster::start(&Plan::new(&tools.mainstay, "mainstay", 3)).await?;
    let (dir, file) = (cluster.data_dir(0), cluster.dir().join("backup.db"));
    fill::write_all_kinds(&cluster).await?;
    expect_refusal(tools, &dir, &file, "stop the member first").await?;
    // With only two members, a write is acknowledged only when it is on the disks of both.
    stop(&mut cluster.members[2]).await?;
    cluster.members.truncate(2);
    cluster.wait_ready().await?;
    fill::write_more(&cluster).await?;
    let expected = Contents::read(&cluster).await?;
    cluster.kill_all()?;
    let before = files(&dir)?;
    let output = save(tools, &dir, &file).await?;
    ensure!(output.success(), "{output:?}");
    ensure!(before == files(&dir)?, "the data directory has changed");
    tools.compare_status(&file, &expected).await?;
    let restore = async |member: &NewMember| tools.restore(Product::Etcd, &file, member).await;
    let restored = Cluster::start_prepared(&Plan::new(&tools.etcd, "etcd", 1), restore).await?;
    expected.compare_with(&restored, "restored in etcd").await
}

/// A part of the data is in the store, and the rest in a separate log directory.
pub async fn with_separate_log(options: &Options) -> Result<()> {
    let tools = &Tools::new(options)?;
    let scratch = tempfile::tempdir()?;
    let (log, file) = (scratch.path().join("log"), scratch.path().join("backup.db"));
    let plan = Plan::new(&tools.mainstay, "mainstay", 1);
    let mut cluster = Cluster::start(&plan.flag(format!("--wal-dir={}", log.display()))).await?;
    let dir = cluster.data_dir(0);
    fill::write_all_kinds(&cluster).await?;
    stop(&mut cluster.members[0]).await?;
    let older = tempfile::tempdir()?;
    let mut copy = tokio::process::Command::new("cp");
    command::output(copy.arg("-RT").arg(&log).arg(older.path())).await?;
    cluster.start_all().await?;
    fill::write_more(&cluster).await?;
    let expected = Contents::read(&cluster).await?;
    cluster.kill_all()?;
    for (missing, reason) in [
        (&log, "has no log"),
        (&dir.join("member/store"), "no store"),
    ] {
        let moved = missing.with_file_name("moved");
        fs::rename(missing, &moved)?;
        expect_refusal(tools, &dir, &file, reason).await?;
        fs::rename(&moved, missing)?;
    }
    let mut with_older_log = tools.command("snapshot save --wal-dir");
    with_older_log
        .arg(older.path())
        .arg("--data-dir")
        .arg(&dir)
        .arg(&file);
    let output = command::run(&mut with_older_log, "", command::LIMIT).await?;
    ensure!(
        output.code() == Some(1) && !file.exists(),
        "an older log: {output:?}"
    );
    expect_refusal(tools, scratch.path(), &file, "contains no member").await?;
    let before = files(&log)?;
    let output = save(tools, &dir, &file).await?;
    ensure!(output.success() && output.stderr.is_empty(), "{output:?}");
    ensure!(before == files(&log)?, "the log has changed");
    ensure!(
        fs::read_dir(scratch.path())?.count() == 2,
        "temporary files remain"
    );
    tools.compare_status(&file, &expected).await
}

async fn save(tools: &Tools, dir: &Path, file: &Path) -> Result<CommandOutput> {
    let mut save = tools.command("snapshot save --data-dir");
    command::run(save.arg(dir).arg(file), "", command::LIMIT).await
}

async fn expect_refusal(tools: &Tools, dir: &Path, file: &Path, reason: &str) -> Result<()> {
    let output = save(tools, dir, file).await?;
    let is_refused = output.code() == Some(1) && output.stderr.contains(reason);
    ensure!(
        is_refused && !file.exists(),
        "expected {reason:?}: {output:?}"
    );
    Ok(())
}

/// The length and the time of the last change of a directory and of everything in it.
fn files(path: &Path) -> Result<BTreeMap<PathBuf, (u64, SystemTime)>> {
    let found = fs::metadata(path)?;
    let mut all = BTreeMap::from([(path.to_owned(), (found.len(), found.modified()?))]);
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            all.extend(files(&entry?.path())?);
        }
    }
    Ok(all)
}
