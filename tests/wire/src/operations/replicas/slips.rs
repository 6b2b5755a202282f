//! A slip around a forced start must not stop the cluster that serves.

use anyhow::{Result, ensure};
use mainstay_harness::command::copy_directory;
use tokio::time::sleep;

use super::consents::{expect_refused_start, force_alone, restart_with};
use super::scene::Scene;
use crate::clients::mainstay_client::WAIT;
use crate::support::cluster::{self, Plan};
use crate::support::options::Options;

const PLAIN: &str = "--force-new-cluster";
const PLAIN_REFUSALS_MAX: usize = 10;
const FAILOVER: &str = "--force-as=failover";
const REHEARSAL: &str = "--force-as=rehearsal";

/// Some voters and one replica, which is the last member.
async fn start(options: &Options, voters: usize) -> Result<(Scene, usize)> {
    let plan = Plan::new(options.subject(), "subject", voters + 1);
    let mut scene = Scene::start(options, &plan, voters).await?;
    scene.output(0, "etcdctl put order paid").await?;
    let replica = scene.add_replica().await?;
    Ok((scene, replica))
}

async fn expect_to_stop(scene: &mut Scene, at: usize) -> Result<()> {
    let member = &mut scene.cluster.members[at];
    let status = member.wait_exit(WAIT, sleep).await?;
    let log = member.log_since_start()?;
    ensure!(
        status.success() && log.contains("forced to continue alone"),
        "{status}: {log}"
    );
    Ok(())
}

/// A supervisor repeats the start until the voters do not answer.
pub async fn repeated_refusal(options: &Options) -> Result<()> {
    let (mut scene, replica) = start(options, 1).await?;
    expect_refused_start(&mut scene, replica, FAILOVER, "quorum").await?;
    scene.cluster.members[0].kill()?;
    expect_refused_start(&mut scene, replica, FAILOVER, "force-refused").await?;
    std::fs::remove_file(scene.cluster.data_dir(replica).join("member/force-refused"))?;
    force_alone(&mut scene, replica, FAILOVER).await
}

pub async fn revivals(options: &Options) -> Result<()> {
    let (mut scene, replica) = start(options, 2).await?;
    for voter in [0, 1] {
        scene.cluster.members[voter].kill()?;
    }
    force_alone(&mut scene, replica, FAILOVER).await?;
    for voter in [0, 1] {
        scene.start_member(voter)?;
        expect_to_stop(&mut scene, voter).await?;
    }
    // The word is needed even if the other side does not answer.
    cluster::stop(&mut scene.cluster.members[replica]).await?;
    expect_refused_start(&mut scene, 0, PLAIN, FAILOVER).await?;
    scene.start_member(replica)?;
    scene.wait_until_serving(replica).await?;

    force_alone(&mut scene, 0, FAILOVER).await?;
    expect_to_stop(&mut scene, replica).await?;
    expect_refused_start(&mut scene, 1, FAILOVER, "quorum").await?;
    scene.output(0, "etcdctl put still serving").await.map(drop)
}

/// The voter has never heard of the failover, and is forced later.
pub async fn only_voter(options: &Options) -> Result<()> {
    let (mut scene, replica) = start(options, 1).await?;
    scene.cluster.members[0].kill()?;
    force_alone(&mut scene, replica, FAILOVER).await?;
    scene.cluster.members[replica].kill()?;
    force_alone(&mut scene, 0, FAILOVER).await?;
    scene.start_member(replica)?;
    expect_to_stop(&mut scene, replica).await?;
    scene.output(0, "etcdctl put still serving").await.map(drop)
}

pub async fn shared_log(options: &Options) -> Result<()> {
    let (mut scene, replica) = start(options, 1).await?;
    let [log, copy] = ["log", "copy"].map(|name| scene.cluster.dir().join(name));
    cluster::stop(&mut scene.cluster.members[replica]).await?;
    std::fs::rename(scene.cluster.data_dir(replica).join("member/wal"), &log)?;
    restart_with(&mut scene, replica, &format!("--wal-dir={}", log.display())).await?;
    scene.wait_until_serving(replica).await?;

    scene.cluster.members[replica].set_flags([format!("--wal-dir={}", log.display())]);
    expect_refused_start(&mut scene, replica, REHEARSAL, "Copy the log").await?;
    copy_directory(&log, &copy)?;
    scene.cluster.members[replica].set_flags([format!("--wal-dir={}", copy.display())]);
    force_alone(&mut scene, replica, REHEARSAL).await
}

pub async fn copied_data(options: &Options) -> Result<()> {
    let (mut scene, replica) = start(options, 1).await?;
    let [log, copy, old] = ["log", "copy", "old"].map(|name| scene.cluster.dir().join(name));
    let (original, flag) = (
        scene.cluster.data_dir(replica),
        format!("--wal-dir={}", log.display()),
    );
    cluster::stop(&mut scene.cluster.members[replica]).await?;
    std::fs::rename(original.join("member/wal"), &log)?;
    restart_with(&mut scene, replica, &flag).await?;
    scene.wait_until_serving(replica).await?;
    cluster::stop(&mut scene.cluster.members[replica]).await?;

    copy_directory(&original, &copy)?;
    scene.cluster.members[replica].set_data(&copy);
    expect_refused_start(&mut scene, replica, &flag, "belongs to its original").await?;
    // A member may move to another disk.
    std::fs::rename(original, old)?;
    restart_with(&mut scene, replica, &flag).await?;
    scene.wait_until_serving(replica).await?;
    let order = scene.output(replica, "etcdctl get order").await?;
    ensure!(order.contains("paid"), "{order}");
    Ok(())
}

/// A person tries again after stopping the other members. A supervisor uses up its attempts before they fail.
pub async fn plain_refusals(options: &Options) -> Result<()> {
    let mut scene = Scene::start(options, &Plan::new(options.subject(), "subject", 3), 3).await?;
    scene.output(0, "etcdctl put order paid").await?;
    for _ in 0..PLAIN_REFUSALS_MAX {
        expect_refused_start(&mut scene, 0, PLAIN, "quorum").await?;
    }
    scene.cluster.kill_all()?;
    expect_refused_start(&mut scene, 0, PLAIN, "force-refused").await?;
    scene.cluster.start_all().await?;

    expect_refused_start(&mut scene, 0, PLAIN, "quorum").await?;
    scene.cluster.kill_all()?;
    restart_with(&mut scene, 0, PLAIN).await?;
    scene.wait_until_serving(0).await?;
    let order = scene.output(0, "etcdctl get order").await?;
    ensure!(order.contains("paid"), "{order}");
    scene.expect_voters(0, &["m0"]).await
}
