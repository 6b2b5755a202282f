//! Starts that are refused or ignored, each beside the lawful start that must still work.

use std::fs;

use anyhow::{Context, Result, ensure};
use mainstay_harness::member::Member;
use tokio::process::Command;
use tokio::time::sleep;
use xtask::release;

use super::calls::{self, call, eventually};
use super::{FORCE, WAIT};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::network::Network;
use crate::support::options::Options;

pub fn cases() -> Vec<Case> {
    vec![
        case(
            "a member that was restored alone needs the flags of one member",
            restored_alone,
        ),
        case("a failed first start leaves no files", failed_first_start),
        case("a sole founder listens for its former peers", sole_founder)
            .needs("root", Network::is_possible()),
        case("a founder that waits can get other flags", corrected_flags),
        case(
            "members find each other without their initial flags",
            without_flags,
        ),
        case(
            "a forced start raises the revision only if it removes voters, and only once",
            forced_once,
        ),
    ]
}

/// Starts the member, which must fail. Returns its log.
pub async fn refused(member: &mut Member) -> Result<String> {
    member.start()?;
    let status = member.wait_exit(WAIT, sleep).await?;
    let log = member.log_since_start()?;
    ensure!(status.code() == Some(1), "{status}: {log}");
    Ok(log)
}

async fn restored_alone(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    calls::put(&cluster.members[0], "kept").await?;
    cluster.kill_all()?;
    let file = cluster.dir().join("backup.db");
    let mut save = Command::new(options.subject());
    command::output(
        save.args(["snapshot", "save"])
            .arg(&file)
            .arg("--data-dir")
            .arg(cluster.data_dir(0)),
    )
    .await?;
    let tools = [
        options.subject(),
        &options.program("etcdutl")?,
        options.subject(),
    ];
    for (member, tool) in cluster.members.iter_mut().zip(tools) {
        fs::remove_dir_all(member.data())?;
        let mut restore = Command::new(tool);
        restore
            .args(["snapshot", "restore"])
            .arg(&file)
            .arg("--data-dir")
            .arg(member.data());
        command::output(&mut restore).await?;
        member.set_flags(["--import-etcd-data".to_owned()]);
        let mut check = Command::new(options.subject());
        let checked =
            command::run(check.arg("--check-flags").args(&member.flags), "", WAIT).await?;
        ensure!(!checked.success(), "{checked:?}");
        for _ in 0..2 {
            let log = refused(member).await?;
            ensure!(log.contains("restored as a cluster of one"), "{log}");
        }
    }
    // Both ways say that the member is meant to be alone.
    for member in &mut cluster.members[..2] {
        member.set_flags([format!(
            "--initial-cluster={}={}",
            member.name,
            member.peer_url()
        )]);
    }
    cluster.members[2].set_flags([FORCE.to_owned()]);
    cluster.start_all().await?;
    for member in &cluster.members {
        ensure!(
            eventually(async || calls::list(member, 0).await)
                .await?
                .contains_key("kept")
        );
    }
    Ok(())
}

async fn failed_first_start(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    let log_dir = cluster.dir().join("log");
    let member = &mut cluster.members[2];
    member.kill()?;
    let data = member.data();
    member.set_data(&data.with_extension("mistyped"));
    member.set_flags([format!("--wal-dir={}", log_dir.display())]);
    for state in ["new", "existing"] {
        member.set_flags([format!("--initial-cluster-state={state}")]);
        let log = refused(member).await?;
        ensure!(log.contains("already been bootstrapped"), "{log}");
        ensure!(
            !member.data().exists(),
            "{state}: {:?}",
            Vec::from_iter(member.data().join("member").read_dir()?)
        );
        ensure!(
            log_dir.read_dir()?.next().is_none(),
            "{state}: the log is left"
        );
    }
    // A failed start of a member with data deletes nothing.
    member.set_data(&data);
    refused(member).await?;
    member.drop_flag("--wal-dir");
    cluster.start_all().await
}

/// As with kubeadm, the flags of the first member name only itself. It loses its data while the others run.
async fn sole_founder(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3).network()).await?;
    let first = &mut cluster.members[0];
    first.set_flags([format!(
        "--initial-cluster={}={}",
        first.name,
        first.peer_url()
    )]);
    first.kill()?;
    fs::remove_dir_all(first.data())?;
    first.start()?;
    eventually(async || {
        first
            .log_since_start()?
            .find("stays out")
            .context("no refusal")
    })
    .await?;
    let log = first.log_since_start()?;
    ensure!(!log.contains("ready to serve"), "{log}");
    cluster.members.truncate(1);
    calls::put(&cluster.members[0], "alone").await.map(drop)
}

async fn corrected_flags(options: &Options) -> Result<()> {
    let mut cluster = Cluster::new(&Plan::new(options.subject(), "subject", 3))?;
    let wait = async |member: &mut Member| {
        member.start()?;
        eventually(async || {
            member
                .log_since_start()?
                .find("waits for all members")
                .context("does not wait")
        })
        .await?;
        member.kill()
    };
    let [first, second, _] = &mut cluster.members[..] else {
        anyhow::bail!("not three members");
    };
    first.set_flags(["--initial-cluster-token=mistyped".to_owned()]);
    wait(first).await?;
    first.drop_flag("--initial-cluster-token");
    // Without the flag, a member continues with the list of its first start, as in etcd.
    wait(second).await?;
    second.drop_flag("--initial-cluster");
    cluster.start_all().await?;
    let listed = eventually(async || {
        call(&cluster.members[1], async |client| {
            client.member_list().await
        })
        .await
    })
    .await?;
    ensure!(listed.members().len() == 3, "{listed:?}");
    Ok(())
}

/// These flags cannot tell a member from a copy of it.
async fn without_flags(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?;
    cluster.kill_all()?;
    for member in &mut cluster.members {
        member.drop_flag("--initial-cluster");
        member.drop_flag("--initial-advertise-peer-urls");
    }
    cluster.members[0].set_flags(["--initial-advertise-peer-urls=http://127.0.0.1:1".to_owned()]);
    cluster.start_all().await?;
    cluster.members[0].kill()?;
    cluster.members[0].set_flags([FORCE.to_owned()]);
    let log = refused(&mut cluster.members[0]).await?;
    ensure!(log.contains("have a quorum"), "{log}");
    Ok(())
}

async fn forced_once(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(options.subject(), "subject", 2)).await?;
    cluster.members[1].kill()?;
    let member = &mut cluster.members[0];
    let mut restart = async |has_flag: bool| {
        member.kill()?;
        member.drop_flag(FORCE);
        member.set_flags(has_flag.then(|| FORCE.to_owned()));
        member.start()?;
        let revision = calls::put(member, "key").await?;
        let listed =
            eventually(async || call(member, async |client| client.member_list().await).await)
                .await?;
        if listed.members().len() == 1 {
            let learner = Some(etcd_client::MemberAddOptions::new().with_is_learner());
            let add = async || {
                call(member, async |client| {
                    client
                        .member_add(["http://127.0.0.1:1"], learner.clone())
                        .await
                })
                .await
            };
            eventually(add).await?;
        }
        anyhow::Ok((revision, listed.members().len()))
    };
    let (raised, members) = restart(true).await?;
    ensure!(
        raised > 1_000_000_000 && members == 1,
        "revision {raised}, {members} members"
    );
    for (has_flag, expected) in [(true, 2), (false, 2), (true, 1)] {
        let (revision, members) = restart(has_flag).await?;
        ensure!(
            revision < raised + 100 && members == expected,
            "revision {revision}, {members} members"
        );
    }
    Ok(())
}

pub async fn upgraded(options: &Options) -> Result<()> {
    let without_marks = release::server(release::FIRST)?;
    let mut cluster = Cluster::start(&Plan::new(&without_marks, "old", 3)).await?;
    cluster.kill_all()?;
    for member in &mut cluster.members {
        member.program.clone_from(&options.subject);
    }
    cluster.start_all().await?;
    calls::put(&cluster.members[0], "old").await?;
    cluster.kill_all()?;
    let [old, founders @ ..] = &mut cluster.members[..] else {
        anyhow::bail!("no members");
    };
    for founder in &mut *founders {
        fs::remove_dir_all(founder.data())?;
        founder.set_flags(["--accept-absent-founders".to_owned()]);
        founder.start()?;
    }
    calls::put(&founders[0], "new").await?;
    old.start()?;
    eventually(async || {
        old.log_since_start()?
            .find("two different foundings")
            .context("no refusal")
    })
    .await?;
    ensure!(calls::list(old, 0).await.is_err(), "the old member serves");
    Ok(())
}
