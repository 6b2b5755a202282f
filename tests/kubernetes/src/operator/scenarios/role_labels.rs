//! How quickly the operator updates the role labels of pods after the leader has changed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::operator::cluster::Cluster;
use crate::operator::members::{LeaderChange, Members, leader};
use crate::operator::times;

/// The time limit after a transfer of leadership. Members send their role when it changes, and repeat it
/// every ten seconds. The limit is shorter than ten seconds, so the operator must react to the first message and
/// not wait for a repetition.
const TRANSFER_LIMIT: Duration = Duration::from_secs(8);
/// The time limit after the leader was killed. It includes the election timeout.
const KILL_LIMIT: Duration = Duration::from_secs(20);

/// Transfers the leadership `count` times.
pub fn measure_transfers(cluster: &Cluster, count: usize) -> Result<()> {
    let changes = transfer(cluster, count)?;
    record("leadership transfer requested", &changes);
    Ok(())
}

fn transfer(cluster: &Cluster, count: usize) -> Result<Vec<LeaderChange>> {
    let members = Members::open(cluster)?;
    let mut changes = Vec::new();
    for number in 0..count {
        let infos = members.infos()?;
        let (from, leader) = leader(&infos, 0).context("there is no leader")?;
        let others: Vec<_> = infos.iter().filter(|(name, _)| *name != from).collect();
        let target = others.get(number % others.len().max(1));
        let (_, target) = target.context("there is no other member")?;
        let since = Instant::now();
        members.move_leader(from, target.id.0)?;
        changes.push(members.wait_labels(since, leader.term, TRANSFER_LIMIT)?);
    }
    Ok(changes)
}

/// Kills the leader `count` times.
pub fn measure_kills(cluster: &Cluster, count: usize) -> Result<()> {
    let members = Members::open(cluster)?;
    let mut changes = Vec::new();
    for _ in 0..count {
        let (pod, leader) = members.leader()?;
        let since = Instant::now();
        let killed_uid = cluster.kill(&pod)?;
        changes.push(members.wait_labels(since, leader.term, KILL_LIMIT)?);
        cluster.wait_pod_replaced(&pod, &killed_uid, 3)?;
    }
    record("leader's pod killed", &changes);
    Ok(())
}

/// Records how long it took until all labels were correct. One measurement starts at the cause of each change.
/// The other starts when a member reports that it is the new leader.
fn record(cause: &str, changes: &[LeaderChange]) {
    let since_cause = changes.iter().map(|change| change.labelled);
    let since_report = changes
        .iter()
        .map(|change| change.labelled.saturating_sub(change.reported));
    let what = format!("{cause}: time until the labels are correct");
    times::record_percentiles(&what, since_cause.collect());
    let what = format!("{cause}: time from the new leader's report until the labels are correct");
    times::record_percentiles(&what, since_report.collect());
}

/// The leader of a deleted cluster had a high term. A new cluster with the same name starts in a low term. The new
/// leader must get the label although its term is lower.
pub fn check_new_cluster(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "again");
    cluster.apply_and_wait(3, &json!({}))?;
    transfer(&cluster, 3)?;
    cluster.delete()?;
    cluster.apply_and_wait(1, &json!({}))?;
    cluster.leader()?;
    cluster.delete()
}
