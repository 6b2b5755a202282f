//! Membership changes under load: members are added, promoted, replaced and removed, some are killed
//! during a change, and a removed member starts again.

mod change;
pub mod replacing;
mod separate_clusters;

use std::{sync::Arc, time::Duration};

use anyhow::{bail, ensure};
use mainstay_harness::process::wait_async;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use self::change::{check_unknown_ids, list, remove, wait_exit_code};
use super::{Case, scenario};
use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    load::LoadConfig,
    options::{Flags, Options},
    progress,
    recorder::Recorder,
    session::Session,
    tally::Tally,
};

/// With `--timed`, a removed leader must have a successor within this time, which is two election timeouts.
const NEW_LEADER_MAX: Duration = Duration::from_millis(2 * 500);

/// How many times a member is removed and added again while another member is killed.
const KILL_ROUNDS: usize = 3;

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        scenario("changes under load", run_under_load),
        scenario("changes without load", separate_clusters::run),
    ]
}

/// Makes the changes while clients send requests, and checks the history at the end.
async fn run_under_load(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let (setup, config) = (Setup::without_mounts(3), LoadConfig::default());
    let mut session = Session::start(options, "load", &setup, config, &mut random).await?;
    let recorder = Arc::clone(&session.recorder);
    let cluster = &mut session.cluster;
    let name = "a follower is replaced by a learner that is then promoted";
    step(&recorder, tally, name, replace_follower(cluster)).await;
    let name = "the removed leader transfers leadership and exits";
    let replacement = replace_leader(cluster, &options.flags);
    step(&recorder, tally, name, replacement).await;
    let name = "a dead member is replaced while another one is slow";
    step(&recorder, tally, name, replace_dead_member(cluster)).await;
    let name = "a member is killed during membership changes";
    let changes = kill_during_changes(cluster, &mut random);
    step(&recorder, tally, name, changes).await;
    let name = "a removed member that starts again does not disturb the others";
    step(&recorder, tally, name, restart_removed(cluster)).await;
    session.finish(tally).await?;
    Ok(())
}

/// Runs a step and records it as a fault, because the checker must know when the leader can change: a new
/// leader restarts the time to live of all leases.
async fn step(
    recorder: &Recorder,
    tally: &mut Tally,
    name: &str,
    step: impl Future<Output = anyhow::Result<()>>,
) {
    let start = recorder.now();
    let result = step.await;
    recorder.add_fault(name, start);
    tally.outcome(name, result);
}

async fn replace_follower(cluster: &mut Cluster) -> anyhow::Result<()> {
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    let follower = (leader + 1) % 3;
    change::remove_running(cluster, follower).await?;
    change::add_again(cluster, follower, true).await
}

/// The leader gets the request to remove itself. It must respond, transfer leadership and exit with code 0.
async fn replace_leader(cluster: &mut Cluster, flags: &Flags) -> anyhow::Result<()> {
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    let id = list(cluster, leader).await?.id_of(cluster, leader)?;
    let transfers = progress::transfers(&cluster.members[leader]);
    remove(cluster, leader, id).await?;
    let took = wait_async("another member leads", HEAL_TIMEOUT, sleep, async || {
        Ok(cluster.leader().await.is_some_and(|index| index != leader))
    })
    .await?;
    println!("new leader after {took:.0?}");
    flags.check_time("the change of the leader", took, NEW_LEADER_MAX)?;
    wait_exit_code(cluster, leader, 0).await?;
    let has_transferred = progress::transfers(&cluster.members[leader]) > transfers;
    ensure!(has_transferred, "the leader exited without a transfer");
    change::add_again(cluster, leader, false).await
}

/// One of three members is dead, and another one is paused several times. The dead one is replaced.
async fn replace_dead_member(cluster: &mut Cluster) -> anyhow::Result<()> {
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    let (dead, slow) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.members[dead].kill()?;
    let id = list(cluster, leader).await?.id_of(cluster, dead)?;
    remove(cluster, leader, id).await?;
    for _ in 0..3 {
        cluster.members[slow].pause()?;
        sleep(Duration::from_millis(200)).await;
        cluster.members[slow].resume()?;
        sleep(Duration::from_millis(50)).await;
    }
    change::add_again(cluster, dead, true).await
}

/// Removes a member and adds it again. During the removal, the leader or the member that got the request is
/// killed. While the new member joins, the victim of the first kill is killed again. Afterwards all members
/// must agree on the membership.
async fn kill_during_changes(cluster: &mut Cluster, random: &mut StdRng) -> anyhow::Result<()> {
    for round in 0..KILL_ROUNDS {
        // Without this sleep the removal could be rejected. Then no change would be in progress
        // when the member is killed.
        sleep(separate_clusters::STABLE_TIME).await;
        let (_, leader) = progress::wait_for_leader(cluster).await?;
        let (contact, removed) = ((leader + 1) % 3, (leader + 2) % 3);
        let victim = [leader, contact, leader][round % 3];
        let id = list(cluster, leader).await?.id_of(cluster, removed)?;
        let connection = cluster.probe(contact).clone();
        let removal = tokio::spawn(change::try_remove(connection, id));
        sleep(Duration::from_millis(random.random_range(0..60))).await;
        cluster.members[victim].kill()?;
        // Ignore the response: after the kill, only the member list below shows whether the member was removed.
        let _ = removal.await?;
        cluster.members[victim].start()?;
        let others = [leader, contact];
        cluster.wait_serving(&others, HEAL_TIMEOUT).await?;
        let is_still_listed = list(cluster, contact).await?.has(id);
        println!("round {round}: the member is still in the list: {is_still_listed}");
        if is_still_listed {
            remove(cluster, contact, id).await?;
        }
        wait_exit_code(cluster, removed, 0).await?;
        change::add_and_kill(cluster, removed, victim, random).await?;
        change::check_member_lists(cluster).await?;
    }
    Ok(())
}

/// A member is removed while it is down, then starts again with its old data.
async fn restart_removed(cluster: &mut Cluster) -> anyhow::Result<()> {
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    let removed = (leader + 1) % 3;
    cluster.members[removed].kill()?;
    let id = list(cluster, leader).await?.id_of(cluster, removed)?;
    remove(cluster, leader, id).await?;
    let before = change::term(cluster, leader).await?;
    for _ in 0..2 {
        cluster.members[removed].start()?;
        wait_exit_code(cluster, removed, 0).await?;
    }
    let reason = "has been permanently removed from the cluster";
    let reasons = cluster.members[removed].log_lines(|line| line.contains(reason));
    if reasons.is_empty() {
        bail!("the log of the removed member contains no reason for its exit");
    }
    let after = change::term(cluster, leader).await?;
    let (_, last_leader) = progress::wait_for_leader(cluster).await?;
    if after != before || last_leader != leader {
        bail!("there was an election: the term changed from {before} to {after}");
    }
    check_unknown_ids(cluster, leader, id).await?;
    change::add_again(cluster, removed, true).await
}
