//! A backup contains every write that was acknowledged before it began.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_client::Client;
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;

use super::scenario::Scenario;
use crate::api::failed_calls::start_with_leader_first;
use crate::clients::mainstay_client::WAIT;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http::send;

const FLAG: &str = "--without-quorum";

fn save(program: &Path, url: &str, file: &Path) -> Command {
    let mut save = Command::new(program);
    save.args(["snapshot", "save", "--endpoints", url])
        .arg(file);
    save
}

async fn expect_value(options: &Options, file: &Path, expected: &str) -> Result<()> {
    let mut get = Command::new(options.subject());
    let output = command::output(get.args(["get", "key", "--backup"]).arg(file)).await?;
    ensure!(output.contains(expected), "not {expected}: {output}");
    Ok(())
}

pub async fn without_quorum(options: &Options) -> Result<()> {
    for at_leader in [true, false] {
        at_survivor(options, at_leader).await?;
    }
    at_etcd(options).await
}

async fn at_survivor(options: &Options, at_leader: bool) -> Result<()> {
    let mut cluster = start_with_leader_first(&Plan::new(options.subject(), "subject", 3)).await?;
    let healthy = Cluster::start(&Plan::new(options.subject(), "healthy", 1)).await?;
    cluster.members.swap(0, usize::from(!at_leader));
    let (url, port) = (
        cluster.members[0].client_url(),
        cluster.members[0].client_port,
    );
    let (mainstay, etcdctl) = (options.subject(), options.program("etcdctl")?);
    let file = cluster.dir().join("backup.db");
    let client = Client::builder().endpoint(url.clone()).build()?;
    for (program, value) in [(mainstay, "first"), (etcdctl.as_path(), "second")] {
        client.put("key", value).await?;
        command::output(&mut save(program, &url, &file)).await?;
        expect_value(options, &file, value).await?;
    }
    client.put("key", "last").await?;
    cluster.members[1..].iter_mut().try_for_each(Member::kill)?;

    let saved = fs::read(&file)?;
    let refused = async |program: &Path| {
        let output = command::run(&mut save(program, &url, &file), "", WAIT).await?;
        let is_refused = output.code() != Some(0) && output.stderr.contains(FLAG);
        ensure!(is_refused, "{output:?}");
        Ok(())
    };
    let refused_as_json = async {
        let response = send(port, "POST", "/v3/maintenance/snapshot", "{}").await?;
        ensure!(response.body.contains(FLAG), "{}", response.body);
        Ok(())
    };
    let moves_on = async {
        let both = Client::builder().endpoints([url.clone(), healthy.members[0].client_url()]);
        let both = both.deadline(4 * WAIT).build()?;
        // One of the two calls begins at the survivor.
        for _ in 0..2 {
            both.maintenance().snapshot().await?.next().await?;
            both.change_member();
        }
        Ok(())
    };
    tokio::try_join!(
        refused(mainstay),
        refused(&etcdctl),
        refused_as_json,
        moves_on
    )?;
    ensure!(fs::read(&file)? == saved, "the backup was replaced");

    command::output(save(mainstay, &url, &file).arg(FLAG)).await?;
    expect_value(options, &file, "last").await?;
    if at_leader {
        cluster.members[0].kill()?;
        cluster.members[0].start()?;
        let mut after_restart = save(mainstay, &url, &file);
        after_restart.args([FLAG, "--command-timeout=1s"]);
        let names_way_out = async || {
            Ok(command::run(&mut after_restart, "", WAIT)
                .await?
                .stderr
                .contains("--data-dir"))
        };
        wait_async("the command names the way out", WAIT, sleep, names_way_out).await?;
    }
    Ok(())
}

/// etcd itself sends its old data.
async fn at_etcd(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 2)).await?;
    let (url, file) = (
        cluster.members[0].client_url(),
        cluster.dir().join("backup.db"),
    );
    command::output(&mut save(options.subject(), &url, &file)).await?;
    cluster.members[1].kill()?;
    let client = Client::builder().endpoint(url.clone()).build()?;
    let has_no_leader = async || Ok(client.maintenance().status().await?.leader == 0);
    wait_async("etcd has no leader", WAIT, sleep, has_no_leader).await?;
    let output = command::run(&mut save(options.subject(), &url, &file), "", WAIT).await?;
    ensure!(
        !output.success() && output.stderr.contains(FLAG),
        "{output:?}"
    );
    command::output(save(options.subject(), &url, &file).arg(FLAG))
        .await
        .map(drop)
}

pub async fn of_learner(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 1);
    let mut scenario = Scenario::start(&plan, options).await?;
    let learner = scenario.add_learner(0).await?;
    scenario.retry(learner, "endpoint status").await?;
    scenario.peer(learner).pause()?;
    scenario.retry(0, "put key newest").await?;
    scenario.peer(learner).resume()?;
    let (url, file) = (
        scenario.peer(learner).client_url(),
        scenario.cluster.dir().join("backup.db"),
    );
    command::output(&mut save(options.program("etcdctl")?.as_ref(), &url, &file)).await?;
    expect_value(options, &file, "newest").await
}
