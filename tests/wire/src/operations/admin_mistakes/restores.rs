//! Members work together only if they began with the same data.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;
use xtask::release;

use super::{WAIT, etcdctl, logged_after};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

const IMPORT: &str = "--import-etcd-data";
const RAISE: [&str; 2] = ["--bump-revision=1000", "--mark-compacted"];
const KEEP: [&str; 1] = ["--keep-revision"];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Beginning {
    Empty,
    SameBackup,
    Etcd,
    FirstRelease,
}

struct Scene<'a> {
    options: &'a Options,
    cluster: Cluster,
}

impl<'a> Scene<'a> {
    async fn start(options: &'a Options, program: &Path) -> Result<Scene<'a>> {
        let plan = Plan::new(program, "subject", 3).flag("--strict-reconfig-check=false");
        Ok(Scene {
            options,
            cluster: Cluster::start(&plan).await?,
        })
    }

    async fn ctl(&self, at: usize, line: &str) -> Result<String> {
        etcdctl(self.options, &self.cluster.members[at], line).await
    }

    /// A backup in which the key `k` has this value.
    async fn save(&self, value: &str) -> Result<PathBuf> {
        self.ctl(0, &format!("put k {value}")).await?;
        self.save_at(0, value).await
    }

    async fn save_at(&self, at: usize, name: &str) -> Result<PathBuf> {
        let file = self.cluster.dir().join(name);
        self.ctl(at, "get k").await?;
        self.ctl(at, &format!("snapshot save {}", file.display()))
            .await?;
        Ok(file)
    }

    /// The member then starts as the subject.
    async fn restore(&mut self, at: usize, tool: &Path, file: &Path, flags: &[&str]) -> Result<()> {
        self.cluster
            .fill(
                at,
                Command::new(tool)
                    .args(["snapshot", "restore"])
                    .arg(file)
                    .args(flags),
            )
            .await?;
        become_subject(self.options, &mut self.cluster.members[at]);
        Ok(())
    }

    /// Kills all members, and starts these as the subject.
    fn import(&mut self, members: Range<usize>) -> Result<()> {
        self.cluster.kill_all()?;
        self.cluster.members[members]
            .iter_mut()
            .try_for_each(|member| {
                become_subject(self.options, member);
                member.start()
            })
    }

    async fn expect_refusal(&mut self, at: usize) -> Result<()> {
        let member = &mut self.cluster.members[at];
        member.start()?;
        logged_after(member, "run `etcdctl member remove`").await?;
        ensure!(!member.is_serving()?, "{} serves", member.name);
        Ok(())
    }

    /// Follows the advice of the refusal.
    async fn replace(&mut self, at: usize) -> Result<()> {
        let member = &mut self.cluster.members[at];
        member.kill()?;
        std::fs::remove_dir_all(member.data())?;
        member.set_flags(["--initial-cluster-state=existing".to_owned()]);
        let url = member.peer_url();
        self.wait_for_leader().await?;
        let list = self.ctl(0, "member list").await?;
        let line = list.lines().find(|line| line.contains(&url));
        let id = line
            .and_then(|line| line.split(',').next())
            .context("no such member")?;
        self.ctl(0, &format!("member remove {id}")).await?;
        self.ctl(0, &format!("member add new --peer-urls={url}"))
            .await?;
        self.cluster.start_all().await
    }

    async fn wait_for_leader(&self) -> Result<()> {
        wait_async("a leader", WAIT, sleep, async || {
            Ok(self.ctl(0, "get k").await.is_ok())
        })
        .await
        .map(drop)
    }

    /// All members have this value, with the same revisions.
    async fn expect_value(&self, value: &str) -> Result<()> {
        let first = self.ctl(0, "get k --print-value-only").await?;
        ensure!(first.trim() == value, "{first}");
        let mut records = Vec::new();
        for at in 0..self.cluster.members.len() {
            let response: serde_json::Value =
                serde_json::from_str(&self.ctl(at, "get k -w json").await?)?;
            records.push(response["kvs"].clone());
        }
        ensure!(
            records.iter().all(|record| *record == records[0]),
            "{records:?}"
        );
        Ok(())
    }
}

fn return_files_of_etcd(member: &Member) -> Result<()> {
    let dir = member.data().join("member");
    std::fs::remove_dir_all(&dir)?;
    Ok(std::fs::rename(dir.with_extension("etcd"), dir)?)
}

fn become_etcd(options: &Options, member: &mut Member) {
    member.program = options.etcd();
    member.drop_flag(IMPORT);
}

fn become_subject(options: &Options, member: &mut Member) {
    member.program = options.subject.clone();
    member.set_flags([IMPORT.to_owned()]);
}

/// Returns three members of the subject, and a backup that lacks their last write.
async fn begin(options: &Options, beginning: Beginning) -> Result<(Scene<'_>, PathBuf)> {
    let program = match beginning {
        Beginning::Empty | Beginning::SameBackup => options.subject.clone(),
        Beginning::Etcd => options.etcd(),
        Beginning::FirstRelease => release::server(release::FIRST)?,
    };
    let mut scene = Scene::start(options, &program).await?;
    let file = scene.save("old").await?;
    scene.cluster.kill_all()?;
    for at in 0..3 {
        become_subject(options, &mut scene.cluster.members[at]);
        if beginning == Beginning::SameBackup {
            scene.restore(at, options.subject(), &file, &[]).await?;
        }
    }
    scene.cluster.start_all().await?;
    scene.ctl(0, "put k new").await?;
    let has_met_both = async || {
        Ok(scene.cluster.members[2]
            .log_since_start()?
            .matches("established TCP")
            .count()
            >= 2)
    };
    wait_async("the members have met", WAIT, sleep, has_met_both).await?;
    Ok((scene, file))
}

pub async fn one_is_off(options: &Options, beginning: Beginning) -> Result<()> {
    let (mut scene, file) = begin(options, beginning).await?;
    scene.cluster.kill_all()?;
    for at in 0..2 {
        scene.restore(at, options.subject(), &file, &[]).await?;
        scene.cluster.members[at].start()?;
    }
    scene.wait_for_leader().await?;
    scene.expect_refusal(2).await?;
    scene.restore(2, options.subject(), &file, &[]).await?;
    scene.cluster.start_all().await?;
    scene.expect_value("old").await
}

/// Two members go back to the files of etcd, and are imported again. The third still has the first attempt.
pub async fn second_import(options: &Options) -> Result<()> {
    let (mut scene, _) = begin(options, Beginning::Etcd).await?;
    scene.cluster.kill_all()?;
    for member in &mut scene.cluster.members[..2] {
        return_files_of_etcd(member)?;
        member.start()?;
    }
    scene.expect_refusal(2).await?;
    scene.replace(2).await?;
    scene.expect_value("old").await
}

/// etcd does not notice that one member was restored from another backup.
async fn etcds_that_differ(options: &Options) -> Result<Scene<'_>> {
    let mut scene = Scene::start(options, &options.etcd()).await?;
    let old = scene.save("old").await?;
    let new = scene.save("new").await?;
    for (at, file) in [&new, &new, &old].into_iter().enumerate() {
        scene
            .restore(at, &options.program("etcdutl")?, file, &[])
            .await?;
        become_etcd(options, &mut scene.cluster.members[at]);
    }
    scene.cluster.start_all().await?;
    Ok(scene)
}

/// The member with the wrong data has the longer log when it meets the first one.
pub async fn different_in_rolling_import(options: &Options) -> Result<()> {
    let mut scene = etcds_that_differ(options).await?;
    scene.cluster.members[1].stop()?;
    scene.wait_for_leader().await?;
    for _ in 0..3 {
        scene.ctl(2, "put other value").await?;
    }
    scene.cluster.members[2].stop()?;
    scene.import(1..3)?;
    logged_after(&scene.cluster.members[2], "had different keys at revision").await?;
    scene.import(0..2)?;
    scene.replace(2).await?;
    scene.expect_value("new").await
}

pub async fn different_etcds(options: &Options) -> Result<()> {
    let mut scene = etcds_that_differ(options).await?;
    scene.import(0..2)?;
    become_subject(options, &mut scene.cluster.members[2]);
    scene.expect_refusal(2).await?;
    scene.replace(2).await?;
    scene.expect_value("new").await
}

/// Members 1 and 2 are imported. Member 1 goes back, and writes with member 0, which has never met the imported ones.
pub async fn abandoned_import(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &options.etcd()).await?;
    scene.import(1..3)?;
    logged_after(&scene.cluster.members[2], "ready to serve").await?;
    scene.cluster.kill_all()?;
    return_files_of_etcd(&scene.cluster.members[1])?;
    for member in &mut scene.cluster.members[..2] {
        become_etcd(options, member);
        member.start()?;
    }
    scene.wait_for_leader().await?;
    scene.ctl(0, "put k new").await?;
    scene.import(0..1)?;
    scene.expect_refusal(2).await?;
    scene.import(0..2)?;
    scene.replace(2).await?;
    scene.expect_value("new").await
}

/// The flags of this member name only itself, as with kubeadm.
pub async fn founder(options: &Options, program: &Path) -> Result<()> {
    let plan = Plan::new(program, "subject", 1);
    let mut scene = Scene {
        options,
        cluster: Cluster::start(&plan).await?,
    };
    let file = scene.save("old").await?;
    let mut second = Member::local(
        program,
        "second".to_owned(),
        (free_port()?, free_port()?),
        scene.cluster.dir(),
    );
    let url = second.peer_url();
    scene
        .ctl(0, &format!("member add second --peer-urls={url}"))
        .await?;
    second.set_cluster_flags(&format!(
        "m0={},second={url}",
        scene.cluster.members[0].peer_url()
    ));
    second.set_flags(["--initial-cluster-state=existing".to_owned()]);
    second.start()?;
    logged_after(&second, "ready to serve").await?;
    scene.restore(0, options.subject(), &file, &[]).await?;
    scene.expect_refusal(0).await?;
    logged_after(&scene.cluster.members[0], "stays out").await?;
    second.kill()?;
    scene.cluster.wait_ready().await?;
    scene.expect_value("old").await
}

pub async fn alone(options: &Options, beginning: Beginning) -> Result<()> {
    let (mut scene, file) = begin(options, beginning).await?;
    for tool in [options.subject(), &options.program("etcdutl")?] {
        scene.restore(2, tool, &file, &[]).await?;
        scene.expect_refusal(2).await?;
        // A restart must not let it in.
        scene.cluster.members[2].kill()?;
        scene.expect_refusal(2).await?;
    }
    // Without its flags, it becomes a cluster of one.
    scene.cluster.members[2].kill()?;
    let dir = scene.cluster.data_dir(2);
    std::fs::remove_dir_all(&dir)?;
    command::output(
        Command::new(options.subject())
            .args(["snapshot", "restore", "--data-dir"])
            .args([&dir, &file]),
    )
    .await?;
    scene.expect_refusal(2).await?;
    scene.replace(2).await?;
    scene.expect_value("new").await
}

pub async fn one_differs(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, options.subject()).await?;
    let old = scene.save("old").await?;
    let new = scene.save("new").await?;
    scene.cluster.kill_all()?;
    for at in 0..2 {
        scene.restore(at, options.subject(), &old, &RAISE).await?;
        scene.cluster.members[at].start()?;
    }
    scene.expect_refusal(2).await?;
    for (file, flags) in [(&new, &RAISE[..]), (&old, &[]), (&old, &KEEP)] {
        scene.restore(2, options.subject(), file, flags).await?;
        scene.expect_refusal(2).await?;
    }
    // It has never taken part, so the right restore is enough.
    scene.restore(2, options.subject(), &old, &RAISE).await?;
    scene.cluster.start_all().await?;
    scene.expect_value("old").await
}

/// The two empty members are a majority, but must not serve an empty cluster.
pub async fn others_are_empty(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, options.subject()).await?;
    let file = scene.save("old").await?;
    scene.cluster.kill_all()?;
    scene.restore(0, options.subject(), &file, &[]).await?;
    scene.cluster.members[0].start()?;
    logged_after(&scene.cluster.members[0], "waiting for a majority").await?;
    for member in &mut scene.cluster.members[1..] {
        std::fs::remove_dir_all(member.data())?;
        member.start()?;
    }
    for member in &mut scene.cluster.members[1..] {
        ensure!(!member.wait_exit(WAIT, sleep).await?.success());
        logged_after(member, "has restored or imported data").await?;
    }
    Ok(())
}

/// The restored member meets only a member that has joined later, and has restarted since.
pub async fn joiner(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, options.subject()).await?;
    let file = scene.save("old").await?;
    scene.replace(1).await?;
    scene.cluster.kill_all()?;
    scene.restore(2, options.subject(), &file, &[]).await?;
    scene.cluster.members[2].start()?;
    scene.cluster.members[1].start()?;
    logged_after(
        &scene.cluster.members[1],
        "this member began in an empty cluster",
    )
    .await
    .map(drop)
}

/// Each member gets the backup that it has saved itself as an etcd, so the files differ.
pub async fn mixed_tools(options: &Options) -> Result<()> {
    let earlier = release::server(release::PREVIOUS)?;
    let etcdutl = options.program("etcdutl")?;
    let mut scene = Scene::start(options, &options.etcd()).await?;
    for line in [
        "lease grant 900",
        "user add u:secret",
        "put gone v",
        "del gone",
        "put k old",
        "compact 3",
    ] {
        scene.ctl(0, line).await?;
    }
    let files = [
        scene.save_at(0, "a").await?,
        scene.save_at(1, "b").await?,
        scene.save_at(2, "c").await?,
    ];
    for (at, tool) in [options.subject(), &etcdutl, &earlier]
        .into_iter()
        .enumerate()
    {
        let flags = if tool == etcdutl { &[] } else { &KEEP[..] };
        scene.restore(at, tool, &files[at], flags).await?;
    }
    scene.cluster.start_all().await?;
    scene.expect_value("old").await?;
    // The other two would serve without raising the revision.
    scene.cluster.kill_all()?;
    for (at, tool) in [&etcdutl, &earlier, options.subject()]
        .into_iter()
        .enumerate()
    {
        let flags = if tool == earlier { &KEEP[..] } else { &[] };
        scene.restore(at, tool, &files[at], flags).await?;
        scene.cluster.members[at].start()?;
    }
    scene.expect_refusal(2).await
}
