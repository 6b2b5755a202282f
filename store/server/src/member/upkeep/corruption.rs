//! The corruption checks that etcd's flags turn on. If a member finds at its start that its data differs
//! from that of the others, the member does not serve clients. If the leader finds a difference later, it raises
//! the CORRUPT alarm, which blocks writes until an administrator disarms it.

use std::time::Duration;

use anyhow::{Result, bail};
use mainstay_ids::MemberId;
use mainstay_raft::{HashError, Node, OnDifference};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::settings::CorruptionChecks;

/// The member id in the alarm if it is unknown which member has the wrong data.
const UNKNOWN_MEMBER: MemberId = MemberId::NONE;

/// Compares this member with the others that can be reached. Fails if this member has wrong data, or if
/// the data differs and it is unknown which member is wrong.
pub async fn check_at_start(node: &Node) -> Result<()> {
    let found = node.corruption().check_at_start().await;
    for (member, skip) in found.skipped() {
        if member == node.member_id() && matches!(skip, HashError::Failed(_)) {
            bail!("cannot compare the data of this member: {skip}");
        }
    }
    let (corrupt, hashes, revision) = (found.corrupt_members(), &found.hashes, found.revision);
    if corrupt.contains(&node.member_id()) || corrupt.contains(&UNKNOWN_MEMBER) {
        bail!("found data inconsistency with peers at revision {revision}: {hashes:x?}");
    }
    if !corrupt.is_empty() {
        tracing::error!(
            revision,
            hashes = format!("{hashes:x?}"),
            "other members have different data"
        );
    }
    if found.has_run()
        && found
            .skipped()
            .all(|(member, _)| member != node.member_id())
    {
        tracing::info!(
            revision,
            members = found.compared(),
            "found no wrong data in this member"
        );
    }
    Ok(())
}

/// Who has asked for etcd's regular checks gets etcd's alarm from the continuous check too.
pub fn on_difference(checks: CorruptionChecks) -> OnDifference {
    match checks
        .all_keys_interval
        .or(checks.compaction_hashes_interval)
    {
        Some(_) => OnDifference::Alarm,
        None => OnDifference::Stop,
    }
}

/// Compares the members regularly while this member is the leader. Never returns.
pub async fn compare_regularly(node: Node, checks: CorruptionChecks) {
    tokio::join!(
        compare_latest(&node, checks.all_keys_interval),
        compare_compactions(&node, checks.compaction_hashes_interval)
    );
}

async fn compare_latest(node: &Node, period: Option<Duration>) {
    let Some(period) = period else { return };
    let mut ticks = ticks(period);
    loop {
        ticks.tick().await;
        if !node.is_leader() {
            continue;
        }
        let found = node.corruption().check_periodically().await;
        node.raise_corrupt(&found.corrupt_members(), &found).await;
    }
}

async fn compare_compactions(node: &Node, period: Option<Duration>) {
    let Some(period) = period else { return };
    let mut ticks = ticks(period);
    loop {
        ticks.tick().await;
        if !node.is_leader() {
            continue;
        }
        if let Some(found) = node.corruption().check_compaction().await {
            node.raise_corrupt(&found.corrupt_members(), &found).await;
        }
    }
}

fn ticks(period: Duration) -> tokio::time::Interval {
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
