//! A restored cluster uses no revision again, unless the person has asked for that.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use etcd_client::WatchOptions;
use mainstay_harness::member::Member;
use tokio::process::Command;
use xtask::release;

use super::FORCE;
use super::calls::{self, call, eventually};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

/// Far above the revision that a clock gives.
const HUGE_BUMP: i64 = 1 << 60;

pub fn cases() -> Vec<Case> {
    vec![
        case("a restore makes every watcher list again", watchers),
        case(
            "a restored member that starts late raises nothing",
            late_member,
        ),
        case(
            "etcdutl uses no revision again with the printed number",
            with_etcdutl,
        ),
    ]
}

/// A cluster that was forced after its backup, so that its clients know very high revisions.
struct Lost {
    cluster: Cluster,
    file: PathBuf,
    saved: i64,
    last: i64,
}

impl Lost {
    async fn new(options: &Options) -> Result<Lost> {
        let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
        calls::put(&cluster.members[0], "older").await?;
        let saved = calls::put(&cluster.members[0], "saved").await?;
        let file = cluster.dir().join("backup.db");
        let mut save = Command::new(options.subject());
        save.args(["snapshot", "save"]).arg(&file);
        command::output(save.args(["--endpoints", &cluster.members[0].client_url()])).await?;
        cluster.kill_all()?;
        let survivor = &mut cluster.members[0];
        survivor.set_flags([FORCE.to_owned()]);
        survivor.start()?;
        survivor.drop_flag(FORCE);
        let last = calls::put(survivor, "lost").await?;
        Ok(Lost {
            cluster,
            file,
            saved,
            last,
        })
    }

    async fn restore(&mut self, tool: &Path, at: usize, flags: &[String]) -> Result<()> {
        let mut restore = Command::new(tool);
        restore.args(["snapshot", "restore"]).arg(&self.file);
        self.cluster.fill(at, restore.args(flags)).await
    }

    async fn restore_all(&mut self, tool: &Path, flags: &[String]) -> Result<()> {
        for at in 0..self.cluster.members.len() {
            self.restore(tool, at, flags).await?;
        }
        self.cluster.start_all().await
    }

    /// Checks that a watcher of the lost cluster gets an error at each member, before anything is written.
    async fn expect_raised(&mut self) -> Result<()> {
        for member in &self.cluster.members {
            let compacted = watch_until_compacted(member, self.last + 1).await?;
            ensure!(compacted > self.last, "{compacted} after {}", self.last);
            let keys = eventually(async || calls::list(member, 0).await).await?;
            ensure!(
                keys.get("saved") == Some(&self.saved) && keys.len() == 2,
                "{keys:?}"
            );
        }
        self.last = calls::put(&self.cluster.members[0], "lost").await?;
        Ok(())
    }
}

/// Returns the compact revision with which the watch ends.
async fn watch_until_compacted(member: &Member, from: i64) -> Result<i64> {
    let watch = async |client: &mut etcd_client::Client| {
        let all = WatchOptions::new()
            .with_all_keys()
            .with_start_revision(from);
        let mut stream = client.watch("", Some(all)).await?;
        while let Some(response) = stream.message().await? {
            if response.compact_revision() > 0 {
                return Ok(Some(response.compact_revision()));
            }
        }
        Ok(None)
    };
    let ended = eventually(async || call(member, &watch).await).await?;
    ended.context("the watch has ended without a compaction")
}

fn bump(by: impl std::fmt::Display) -> Vec<String> {
    vec![
        format!("--bump-revision={by}"),
        "--mark-compacted".to_owned(),
    ]
}

async fn watchers(options: &Options) -> Result<()> {
    let mut lost = Lost::new(options).await?;
    for flags in [
        Vec::new(),
        bump(1_000_000_000),
        Vec::new(),
        bump(HUGE_BUMP),
        bump(HUGE_BUMP),
    ] {
        lost.restore_all(options.subject(), &flags).await?;
        lost.expect_raised()
            .await
            .with_context(|| format!("{flags:?}"))?;
    }
    ensure!(lost.last > lost.saved + HUGE_BUMP, "{}", lost.last);

    lost.restore_all(options.subject(), &["--keep-revision".to_owned()])
        .await?;
    let member = &lost.cluster.members[0];
    let history = eventually(async || calls::list(member, lost.saved - 1).await).await?;
    ensure!(history.keys().eq(["older"]), "{history:?}");
    ensure!(calls::put(member, "next").await? < lost.saved + 10);
    Ok(())
}

async fn late_member(options: &Options) -> Result<()> {
    let mut lost = Lost::new(options).await?;
    for at in 0..2 {
        lost.restore(options.subject(), at, &[]).await?;
        lost.cluster.members[at].start()?;
    }
    let first = calls::put(&lost.cluster.members[0], "first").await?;
    ensure!(first > lost.last, "{first} after {}", lost.last);
    // Its own number is higher than that of the others, and it is needed for a quorum.
    lost.cluster.members[1].kill()?;
    lost.restore(options.subject(), 2, &[]).await?;
    lost.cluster.members[2].start()?;
    calls::put(&lost.cluster.members[2], "second").await?;
    lost.cluster.kill_all()?;
    lost.cluster.start_all().await?;
    for member in &lost.cluster.members {
        let keys = eventually(async || calls::list(member, first).await).await?;
        ensure!(
            keys.contains_key("first") && !keys.contains_key("second"),
            "{keys:?}"
        );
    }
    Ok(())
}

/// The last release raises the revision of directories that this build has restored, and the other way round.
pub async fn last_release(options: &Options) -> Result<()> {
    let mut lost = Lost::new(options).await?;
    let previous = release::server(release::PREVIOUS)?;
    for (tool, server) in [(&options.subject, &previous), (&previous, &options.subject)] {
        for member in &mut lost.cluster.members {
            member.program.clone_from(server);
        }
        lost.restore_all(tool, &[]).await?;
        lost.expect_raised().await?;
    }
    Ok(())
}

async fn with_etcdutl(options: &Options) -> Result<()> {
    let mut lost = Lost::new(options).await?;
    let mut print = Command::new(options.subject());
    let number = command::output(print.args(["snapshot", "bump-revision"]).arg(&lost.file)).await?;
    for member in &mut lost.cluster.members {
        member.program = options.etcd();
    }
    lost.restore_all(&options.program("etcdutl")?, &bump(number.trim()))
        .await?;
    lost.expect_raised().await
}
