//! The ways from etcd into Mainstay. All pasts follow etcd's manual, so a refusal is a failure too.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;

use super::etcd::{Etcd, WAIT, fill_and_start};
use super::view;
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::command;

pub async fn try_all(mut etcd: Etcd<'_>, is_killed: bool, seed: u64) -> Result<()> {
    let subject = etcd.options.subject();
    let members = view::members(&etcd, &etcd.cluster.members[0]).await?;
    let data = view::data(&etcd, &etcd.cluster.members[0]).await?;
    let backup = etcd.save().await?;
    migrate(&etcd, &backup, &data).await.context("migrate")?;
    for member in &mut etcd.cluster.members {
        member.flags.push("--import-etcd-data".to_owned());
        command::output(
            Command::new(subject)
                .args(&member.flags)
                .arg("--check-flags"),
        )
        .await?;
    }
    // One member stops after the other, so the first has a shorter log.
    for member in &mut etcd.cluster.members {
        if !is_killed {
            stop(member).await?;
        }
        member.kill()?;
        member.program = subject.to_owned();
    }
    let first = &etcd.cluster.members[0];
    if let Some(folder) = &etcd.options.flags.freeze {
        freeze(
            first,
            &members,
            &folder.join(format!("{}-seed-{seed}", etcd.version)),
        )
        .await?;
    }
    for (way, source) in [
        ("snapshot restore --keep-revision", backup),
        ("import --keep-revision --from-data-dir", first.data()),
    ] {
        let mut new = Cluster::new(&Plan::new(subject, "subject", 1))?;
        fill_and_start(&mut new, subject, way, &source)
            .await
            .context(way)?;
        compare(&data, &view::data(&etcd, &new.members[0]).await?).context(way)?;
    }
    etcd.cluster.label = "subject";
    etcd.cluster.start_all().await?;
    for member in &etcd.cluster.members {
        let way = || format!("--import-etcd-data at {}", member.name);
        compare(&members, &view::members(&etcd, member).await?).with_context(way)?;
        compare(&data, &view::data(&etcd, member).await?).with_context(way)?;
    }
    etcd.ctl("put after import").await.map(drop)
}

/// The other ways still need etcd. So the stop command fails, and the standby opens beside it.
async fn migrate(etcd: &Etcd<'_>, backup: &Path, data: &[String]) -> Result<()> {
    let subject = etcd.options.subject();
    let mut new = Cluster::new(&Plan::new(subject, "subject", 1))?;
    new.fill(
        0,
        Command::new(subject)
            .args(["snapshot", "restore", "--standby"])
            .arg(backup),
    )
    .await?;
    new.members[0].start()?;
    wait_async("the standby starts", WAIT, sleep, async || {
        new.members[0].is_serving()
    })
    .await?;
    let migrate = |words: &str| {
        let mut command = Command::new(subject);
        command
            .arg("migrate")
            .args(words.split(' '))
            .args(new.command_flags());
        command.args(etcd.has_auth.then_some("--user=root:secret"));
        command
    };
    let mut switch = migrate(&format!(
        "switch --stop-command=false --from-endpoints={}",
        etcd.cluster.endpoints()
    ));
    switch.args(etcd.has_auth.then_some("--from-user=root:secret"));
    let said = command::run(&mut switch, "", WAIT).await?.stderr;
    if etcd.version == "3.4" {
        ensure!(said.contains("needs etcd 3.5"), "{said}");
        return Ok(());
    }
    ensure!(
        said.contains("stop command has failed") && said.contains("the fence is lifted"),
        "{said}"
    );
    command::output(&mut migrate("open --force --keep-revision")).await?;
    compare(data, &view::data(etcd, &new.members[0]).await?)
}

fn compare(expected: &[String], found: &[String]) -> Result<()> {
    ensure!(
        expected == found,
        "etcd has shown {expected:#?}, but Mainstay shows {found:#?}"
    );
    Ok(())
}

/// For `store/member/snapshot/tests/snapshot/pasts.rs`.
async fn freeze(member: &Member, members: &[String], folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join("members.txt"), members.join("\n"))?;
    let mut copy = Command::new("cp");
    copy.args(["-RT", "--sparse=always"])
        .arg(member.data().join("member"))
        .arg(folder);
    command::output(&mut copy).await.map(drop)
}
