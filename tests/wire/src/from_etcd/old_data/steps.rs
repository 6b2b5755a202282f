//! What happens to a cluster over the years.

use anyhow::{Context, Result, ensure};
use mainstay_harness::cluster::initial_cluster;
use mainstay_harness::ports::free_port;

use super::etcd::{Etcd, VERSIONS, fill_and_start};
use crate::support::cluster::stop;

const MEMBERS_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
pub enum Step {
    Writes,
    Compaction,
    Users,
    RefusedRequests,
    /// In a full cluster, these two replace the oldest member.
    JoinAsLearner,
    JoinAsVoter,
    AbsentLearner,
    NewAddress,
    Restore,
    RestoreAlone,
    ForceNewCluster,
    Upgrade,
}

pub const STEPS: [Step; 15] = [
    Step::Writes,
    Step::Writes,
    Step::Writes,
    Step::Compaction,
    Step::Users,
    Step::RefusedRequests,
    Step::JoinAsLearner,
    Step::JoinAsLearner,
    Step::JoinAsVoter,
    Step::AbsentLearner,
    Step::NewAddress,
    Step::Restore,
    Step::RestoreAlone,
    Step::ForceNewCluster,
    Step::Upgrade,
];

impl Step {
    pub async fn take(self, etcd: &mut Etcd<'_>, number: usize) -> Result<()> {
        match self {
            Step::Writes => writes(etcd, number).await,
            Step::Compaction => compaction(etcd).await,
            Step::Users => users(etcd, number).await,
            Step::RefusedRequests => refused_requests(etcd).await,
            Step::JoinAsLearner => join(etcd, number, true).await,
            Step::JoinAsVoter => join(etcd, number, false).await,
            Step::AbsentLearner => absent_learner(etcd, number).await,
            Step::NewAddress => new_address(etcd).await,
            Step::Restore => restore(etcd, MEMBERS_MAX).await,
            Step::RestoreAlone => restore(etcd, 1).await,
            Step::ForceNewCluster => force_new_cluster(etcd).await,
            Step::Upgrade => upgrade(etcd).await,
        }?;
        etcd.cluster.wait_ready().await?;
        etcd.wait_for_version().await
    }
}

async fn writes(etcd: &Etcd<'_>, number: usize) -> Result<()> {
    let granted = etcd.ctl("lease grant 9000").await?;
    let lease = granted.split(' ').nth(1).context("no lease")?;
    etcd.ctl(&format!("put leased/{number} v --lease={lease}"))
        .await?;
    etcd.ctl(&format!("put key/{} {number}", number % 3))
        .await?;
    etcd.ctl(&format!("del key/{}", (number + 1) % 3)).await?;
    if number.is_multiple_of(3) {
        etcd.ctl(&format!("lease revoke {lease}")).await?;
    }
    Ok(())
}

async fn compaction(etcd: &Etcd<'_>) -> Result<()> {
    etcd.ctl("put gone v").await?;
    let deleted: serde_json::Value = serde_json::from_str(&etcd.ctl("del gone -w json").await?)?;
    etcd.ctl(&format!(
        "compact --physical {}",
        deleted["header"]["revision"]
    ))
    .await
    .map(drop)
}

async fn users(etcd: &Etcd<'_>, number: usize) -> Result<()> {
    for line in [
        "user add u#:secret",
        "role add r#",
        "role grant-permission r# read key/#",
        "user grant-role u# r#",
    ] {
        etcd.ctl(&line.replace('#', &number.to_string())).await?;
    }
    Ok(())
}

/// Each of them is in the log.
async fn refused_requests(etcd: &Etcd<'_>) -> Result<()> {
    let same_url = format!(
        "member add twin --peer-urls={}",
        etcd.cluster.members[0].peer_url()
    );
    for line in [
        "user add root:other",
        "put k v --lease=77",
        "role delete none",
        "compact 999999",
        &same_url,
    ] {
        ensure!(etcd.ctl(line).await.is_err(), "etcd has accepted {line}");
    }
    Ok(())
}

async fn join(etcd: &mut Etcd<'_>, number: usize, as_learner: bool) -> Result<()> {
    if etcd.cluster.members.len() == MEMBERS_MAX {
        let mut oldest = etcd.cluster.members.remove(0);
        stop(&mut oldest).await?;
        etcd.cluster.wait_ready().await?;
        etcd.ctl(&format!("member remove {}", etcd.id_of(&oldest).await?))
            .await?;
    }
    let mut new = etcd.add(format!("n{number}"), as_learner).await?;
    // The new member asks any of the others for the list. A single one has no quorum now.
    if etcd.cluster.members.len() > 1 {
        etcd.cluster.wait_ready().await?;
    }
    new.start()?;
    if as_learner {
        etcd.ctl_when_ready(&format!("member promote {}", etcd.id_of(&new).await?))
            .await?;
    }
    etcd.cluster.members.push(new);
    Ok(())
}

async fn absent_learner(etcd: &mut Etcd<'_>, number: usize) -> Result<()> {
    let learner = etcd.add(format!("n{number}"), true).await?;
    etcd.absent_learner = Some(etcd.id_of(&learner).await?);
    let second = format!(
        "member add second --learner --peer-urls=http://127.0.0.1:{}",
        free_port()?
    );
    ensure!(
        etcd.ctl(&second).await.is_err(),
        "etcd has accepted a second learner"
    );
    Ok(())
}

async fn new_address(etcd: &mut Etcd<'_>) -> Result<()> {
    let id = etcd.id_of(&etcd.cluster.members[0]).await?;
    etcd.cluster.members[0].peer_port = free_port()?;
    etcd.ctl(&format!(
        "member update {id} --peer-urls={}",
        etcd.cluster.members[0].peer_url()
    ))
    .await?;
    etcd.cluster.wait_ready().await?;
    let list = initial_cluster(&etcd.cluster.members);
    stop(&mut etcd.cluster.members[0]).await?;
    etcd.cluster.members[0].set_cluster_flags(&list);
    etcd.cluster.members[0].start()
}

async fn restore(etcd: &mut Etcd<'_>, size: usize) -> Result<()> {
    let file = etcd.save().await?;
    let etcdutl = etcd.program("etcdutl")?;
    etcd.cluster.members.truncate(size);
    etcd.absent_learner = None;
    fill_and_start(&mut etcd.cluster, &etcdutl, "snapshot restore", &file).await
}

async fn force_new_cluster(etcd: &mut Etcd<'_>) -> Result<()> {
    stop(&mut etcd.cluster.members[0]).await?;
    etcd.cluster.members.truncate(1);
    etcd.cluster.members[0]
        .flags
        .push("--force-new-cluster".to_owned());
    etcd.cluster.start_all().await?;
    etcd.cluster.members[0].drop_flag("--force-new-cluster");
    // Some versions keep a learner.
    let list = etcd.ctl("member list").await?;
    etcd.absent_learner
        .take_if(|id| !list.contains(id.as_str()));
    Ok(())
}

async fn upgrade(etcd: &mut Etcd<'_>) -> Result<()> {
    // etcd raises its version only if all members answer.
    if let Some(id) = etcd.absent_learner.take() {
        etcd.ctl(&format!("member remove {id}")).await?;
    }
    let next = VERSIONS
        .into_iter()
        .skip_while(|it| *it != etcd.version)
        .nth(1);
    etcd.version = next.unwrap_or(etcd.version);
    for at in 0..etcd.cluster.members.len() {
        stop(&mut etcd.cluster.members[at]).await?;
        etcd.cluster.members[at].program = etcd.program("etcd")?;
        etcd.cluster.start_all().await?;
    }
    Ok(())
}
