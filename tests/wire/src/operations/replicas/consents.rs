//! What the commands for replicas and a forced start refuse, each beside the command that works.

use anyhow::{Context, Result, ensure};
use mainstay_harness::ports::free_port;
use tokio::time::sleep;
use xtask::release;

use super::scene::Scene;
use crate::clients::mainstay_client::WAIT;
use crate::support::cluster::{self, Plan};
use crate::support::options::Options;

/// The printed settings must name all members, and one that has not started has no name.
pub async fn add(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 2), 1).await?;
    let add = |name| {
        anyhow::Ok(format!(
            "mainstay replica add {name} --peer-urls=http://127.0.0.1:{}",
            free_port()?
        ))
    };
    scene.expect_refusal(0, &add("m0")?, "already").await?;
    scene
        .expect_refusal(0, &add("a=b")?, "cannot be a name")
        .await?;
    let printed = scene.output(0, &add("absent")?).await?;
    scene
        .expect_refusal(0, &add("next")?, "has not started")
        .await?;
    let id = printed.split(' ').nth(1).context("no id")?;
    scene
        .output(0, &format!("etcdctl member remove {id}"))
        .await?;
    scene.add_replica().await.map(drop)
}

/// The last release runs one of three voters.
pub async fn beside_last_release(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 4), 3).await?;
    cluster::stop(&mut scene.cluster.members[2]).await?;
    scene.cluster.members[2].program = release::server(release::PREVIOUS)?;
    scene.cluster.start_all().await?;
    scene.add_replica().await?;
    let switch = "mainstay replica switch --to m2,m3 --accept-fewer-voters";
    scene.output(0, switch).await?;
    scene.expect_voters(2, &["m2", "m3"]).await
}

pub async fn switch(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 3), 1).await?;
    scene.add_replica().await?;
    let last = scene.add_replica().await?;
    let switch = |arguments| format!("mainstay replica switch --to {arguments}");
    scene.expect_refusal(0, &switch("m1,m7"), "m7").await?;
    scene.cluster.members[last].kill()?;
    scene.expect_refusal(0, &switch("m1,m2"), "m2").await?;
    scene.expect_voters(0, &["m0"]).await?;
    scene.cluster.start_all().await?;
    scene.output(0, &switch("m1,m2")).await?;
    scene.expect_voters(0, &["m1", "m2"]).await?;

    let consent = "--accept-fewer-voters";
    scene.expect_refusal(0, &switch("m0"), consent).await?;
    scene.expect_voters(0, &["m1", "m2"]).await?;
    // The second run finds nothing to do.
    for arguments in [&format!("m0 {consent}"), "m0"] {
        let line = format!("mainstay replica switch --to {arguments}");
        scene.output(last, &line).await?;
        scene.expect_voters(0, &["m0"]).await?;
    }
    Ok(())
}

pub async fn force(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 3), 1).await?;
    let (rehearsal, failover) = (scene.add_replica().await?, scene.add_replica().await?);
    scene.output(0, "etcdctl put order paid").await?;
    scene.cluster.wait_ready().await?;
    let production = cluster_id(&scene, 0).await?;
    for (flag, reason) in [
        ("--force-new-cluster", "--force-as"),
        ("--force-as=drill", "rehearsal"),
        ("--force-as=failover", "quorum"),
    ] {
        expect_refused_start(&mut scene, failover, flag, reason).await?;
    }
    // The refusals have not harmed the replica.
    scene.cluster.start_all().await?;

    force_alone(&mut scene, rehearsal, "--force-as=rehearsal").await?;
    ensure!(cluster_id(&scene, rehearsal).await? != production);
    scene.output(failover, "etcdctl put still serving").await?;

    scene.cluster.members[0].kill()?;
    force_alone(&mut scene, failover, "--force-as=failover").await?;
    ensure!(cluster_id(&scene, failover).await? == production);
    Ok(())
}

pub async fn expect_refused_start(
    scene: &mut Scene,
    at: usize,
    flag: &str,
    reason: &str,
) -> Result<()> {
    restart_with(scene, at, flag).await?;
    let member = &mut scene.cluster.members[at];
    let status = member.wait_exit(WAIT, sleep).await?;
    let log = member.log_since_start()?;
    ensure!(!status.success() && log.contains(reason), "{flag}: {log}");
    Ok(())
}

/// Later starts do not have the flag.
pub async fn restart_with(scene: &mut Scene, at: usize, flag: &str) -> Result<()> {
    let member = &mut scene.cluster.members[at];
    if member.pid().is_some() {
        cluster::stop(member).await?;
    }
    member.flags.push(flag.to_owned());
    member.start()?;
    member.flags.pop();
    Ok(())
}

pub async fn force_alone(scene: &mut Scene, at: usize, flag: &str) -> Result<()> {
    restart_with(scene, at, flag).await?;
    scene.wait_until_serving(at).await?;
    let member = &scene.cluster.members[at];
    let log = member.log_since_start()?;
    let warnings = ["the data of this member is", "users"];
    ensure!(warnings.iter().all(|it| log.contains(it)), "{flag}: {log}");
    let order = scene.output(at, "etcdctl get order").await?;
    ensure!(order.contains("paid"), "{flag}: {order}");
    scene.expect_voters(at, &[&member.name]).await
}

async fn cluster_id(scene: &Scene, at: usize) -> Result<u64> {
    let mut maintenance = scene.cluster.connect(at).await?.maintenance;
    let request = mainstay_proto::etcdserverpb::StatusRequest {};
    let status = maintenance.status(request).await?.into_inner();
    Ok(status.header.unwrap_or_default().cluster_id)
}
