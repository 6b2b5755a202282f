//! An exchange that has replaced only a minority of the members can be undone.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;

use super::etcd_data::{IMPORT_FLAG, check_writes, kill_during_writes, start_etcd};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::command;
use crate::support::options::Options;

const WAIT: Duration = Duration::from_secs(60);
const WAITS: &str = "waits until a majority";

pub fn cases() -> Vec<Case> {
    vec![
        case(
            "etcd data: one of three members is rolled back",
            async |options: &Options| roll_back(options, 3, false).await,
        ),
        case(
            "etcd data: two of five members with separate logs are rolled back",
            async |options: &Options| roll_back(options, 5, true).await,
        ),
        case(
            "etcd data: a member that has waited in vain is forced",
            forced,
        ),
        case(
            "etcd data: a copy and a member without data make no majority",
            false_majority,
        ),
    ]
}

pub async fn wait_for_log(member: &Member, text: &str) -> Result<()> {
    let has_text = async || Ok(member.log_since_start()?.contains(text));
    let waited = wait_async(text, WAIT, sleep, has_text).await;
    waited
        .map(drop)
        .map_err(|error| error.context(member.log_tail(3)))
}

fn start_subject(options: &Options, member: &mut Member) -> Result<()> {
    member.program.clone_from(&options.subject);
    member.set_flags([IMPORT_FLAG.to_owned()]);
    member.start()
}

fn start_etcd_again(options: &Options, member: &mut Member) -> Result<()> {
    member.program = options.etcd();
    member.flags.retain(|flag| flag != IMPORT_FLAG);
    member.start()
}

async fn roll_back(options: &Options, size: usize, separate_log: bool) -> Result<()> {
    let mut cluster = start_etcd(options, size, separate_log).await?;
    let minority = size / 2;
    let mut written = kill_during_writes(&mut cluster, 0..minority).await?;
    for is_killed in [true, false] {
        for member in &mut cluster.members[..minority] {
            member.kill()?;
            start_subject(options, member)?;
            wait_for_log(member, "kubectl delete pod").await?;
        }
        for member in &mut cluster.members[..minority] {
            match is_killed {
                true => member.kill()?,
                false => ensure!(stop(member).await?.success()),
            }
            start_etcd_again(options, member)?;
        }
        cluster.wait_ready().await?;
        check_writes(&cluster, &written).await?;
    }
    for member in &mut cluster.members[..minority] {
        member.kill()?;
        start_subject(options, member)?;
    }
    written.extend(kill_during_writes(&mut cluster, minority..minority + 1).await?);
    for member in &mut cluster.members[minority..] {
        member.kill()?;
        start_subject(options, member)?;
        wait_for_log(member, "ready to serve").await?;
    }
    cluster.wait_ready().await?;
    check_writes(&cluster, &written).await?;
    for member in &mut cluster.members {
        member.kill()?;
        start_etcd_again(options, member)?;
        ensure!(!member.wait_exit(WAIT, sleep).await?.success());
    }
    Ok(())
}

/// Each stands in for the second member, while the first one waits.
async fn false_majority(options: &Options) -> Result<()> {
    let mut cluster = start_etcd(options, 3, false).await?;
    let written = kill_during_writes(&mut cluster, 0..2).await?;
    let (real, copy) = (cluster.members[1].data(), cluster.dir().join("copy"));
    command::output(Command::new("cp").arg("--archive").arg(&real).arg(&copy)).await?;
    let elsewhere = format!(
        "--listen-peer-urls=unix://{}",
        cluster.dir().join("peer:1").display()
    );
    let empty = format!("--data-dir={}", cluster.dir().join("empty").display());
    let [first, second, third] = &mut cluster.members[..] else {
        bail!("the cluster does not have three members");
    };
    // Otherwise its calls would stop the member without data.
    third.kill()?;
    first.kill()?;
    start_subject(options, first)?;
    wait_for_log(first, WAITS).await?;
    let flags = second.flags.clone();
    second.kill()?;
    second.set_flags([format!("--data-dir={}", copy.display()), elsewhere]);
    start_subject(options, second)?;
    wait_for_log(second, "imported the data of etcd").await?;
    second.kill()?;
    second.flags.clone_from(&flags);
    second.set_flags([empty]);
    start_subject(options, second)?;
    wait_for_log(first, "has started without the data").await?;
    second.kill()?;
    second.flags = flags;
    first.kill()?;
    for member in &mut cluster.members {
        start_etcd_again(options, member)?;
    }
    cluster.wait_ready().await?;
    check_writes(&cluster, &written).await
}

/// `--force-new-cluster` may be a leftover, so it counts only at the start after an import.
async fn forced(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 3)).await?;
    let written = kill_during_writes(&mut cluster, 0..3).await?;
    for has_etcd_run_again in [true, false] {
        start_subject(options, &mut cluster.members[0])?;
        wait_for_log(&cluster.members[0], WAITS).await?;
        stop(&mut cluster.members[0]).await?;
        if has_etcd_run_again {
            for member in &mut cluster.members {
                start_etcd_again(options, member)?;
            }
            cluster.wait_ready().await?;
            check_writes(&cluster, &written).await?;
            cluster.kill_all()?;
        }
        let member = &mut cluster.members[0];
        member.flags.push("--force-new-cluster".to_owned());
        start_subject(options, member)?;
        wait_for_log(
            member,
            if has_etcd_run_again {
                "serve alone"
            } else {
                "ready to serve"
            },
        )
        .await?;
        member.flags.retain(|flag| flag != "--force-new-cluster");
        if has_etcd_run_again {
            member.kill()?;
        }
    }
    cluster.members.truncate(1);
    check_writes(&cluster, &written).await
}
