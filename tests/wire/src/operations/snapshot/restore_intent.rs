//! The intent file tells a member to start from a snapshot. The member waits while the snapshot is damaged
//! or the volume is too small. Then it restores the snapshot, deletes it, and never uses a snapshot again.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use serde_json::json;

use super::contents::Contents;
use super::tools::Tools;
use super::{Product, fill, restart, start_with_backup};
use crate::support::cluster::{Cluster, NewMember, Plan};
use crate::support::disk::Disk;
use crate::support::probes::wait_until_not_ready;

const WAIT: Duration = Duration::from_secs(30);
/// More than a restore adds by itself.
const REVISION_BUMP: i64 = 1 << 50;
/// The small volume is this much larger than the snapshot. That is too little for the restored store.
const TOO_LITTLE_BYTES: u64 = 16 << 10;
const ENOUGH_BYTES: u64 = 512 << 20;

/// The files that an operator provides for a member.
struct Files {
    /// The intact backup. The test copies it to `snapshot`.
    backup: PathBuf,
    /// The path of the snapshot in the intent.
    snapshot: PathBuf,
    intent: PathBuf,
}

impl Files {
    /// Writes the snapshot with one changed bit.
    fn write_damaged_snapshot(&self) -> Result<()> {
        let mut bytes = fs::read(&self.backup)?;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        Ok(fs::write(&self.snapshot, bytes)?)
    }

    /// Replaces the snapshot with the intact backup, atomically.
    fn write_snapshot(&self) -> Result<()> {
        let part = self.snapshot.with_extension("part");
        fs::copy(&self.backup, &part)?;
        Ok(fs::rename(&part, &self.snapshot)?)
    }

    fn write_intent(&self, member: &NewMember) -> Result<()> {
        let intent = json!({
            "mode": "restore",
            "incarnation": 1,
            "initialCluster": member.initial_cluster,
            "snapshot": self.snapshot,
            "bumpRevision": REVISION_BUMP,
        });
        Ok(fs::write(&self.intent, intent.to_string())?)
    }
}

pub async fn run(tools: &Tools) -> Result<()> {
    let (source, backup) = start_with_backup(tools, Product::Mainstay).await?;
    let expected = Contents::read(&source).await?;
    let files = Files {
        backup,
        snapshot: source.dir().join("snapshot.db"),
        intent: source.dir().join("intent.json"),
    };
    let port = free_port()?;
    let plan = plan(tools, &files, port);
    let start = Cluster::start_prepared(&plan, async |member| {
        files.write_damaged_snapshot()?;
        files.write_intent(member)
    });
    let replace_snapshot = async {
        wait_until_not_ready(port, "expected sha256").await?;
        files.write_snapshot()
    };
    let (mut target, ()) = tokio::try_join!(start, replace_snapshot)?;
    expected.expect_raised(&target, REVISION_BUMP).await?;
    wait_until_deleted(&files.snapshot).await?;
    // Now the member must keep its own data, even if the intent is unchanged and a snapshot exists
    // again.
    fill::write_more(&target).await?;
    let before = Contents::read(&target).await?;
    files.write_snapshot()?;
    restart(&mut target).await?;
    before.compare_with(&target, "after a restart").await?;
    wait_until_deleted(&files.snapshot).await
}

/// The volume has space for the snapshot, but not for the restored data. The member tries again when
/// the volume has grown.
pub async fn on_small_volume(tools: &Tools) -> Result<()> {
    let (source, backup) = start_with_backup(tools, Product::Mainstay).await?;
    let expected = Contents::read(&source).await?;
    let bytes = fs::metadata(&backup)?.len() + TOO_LITTLE_BYTES;
    let volume = Disk::mount(&source.dir().join("volume"), bytes)?;
    let files = Files {
        backup,
        snapshot: volume.path().join("snapshot.db"),
        intent: source.dir().join("intent.json"),
    };
    files.write_snapshot()?;
    let port = free_port()?;
    let data_dir = volume.path().join("data");
    let plan = plan(tools, &files, port).flag(format!("--data-dir={}", data_dir.display()));
    let start = Cluster::start_prepared(&plan, async |member| files.write_intent(member));
    let enlarge = async {
        wait_until_not_ready(port, "No space left on device").await?;
        volume.resize(ENOUGH_BYTES)
    };
    let (target, ()) = tokio::try_join!(start, enlarge)?;
    expected.expect_raised(&target, REVISION_BUMP).await
}

/// The plan for one member that reads the intent file and serves probes at `port`.
fn plan(tools: &Tools, files: &Files, port: u16) -> Plan {
    let plan = Product::Mainstay.plan(tools, 1);
    let plan = plan.flag(format!("--listen-metrics-urls=http://127.0.0.1:{port}"));
    let file = files.intent.display();
    plan.flag(format!("--membership-intent-file={file}"))
}

async fn wait_until_deleted(snapshot: &Path) -> Result<()> {
    let what = "the snapshot is deleted";
    wait_async(what, WAIT, tokio::time::sleep, async || {
        Ok(!snapshot.exists())
    })
    .await
    .map(drop)
}
