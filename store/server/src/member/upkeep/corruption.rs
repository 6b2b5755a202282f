//! Decides when the data of the members is compared. If a member finds at its start that its data differs
//! from that of the others, the member does not serve clients. If the leader finds a difference later, it raises
//! the CORRUPT alarm, which blocks writes until an administrator disarms it.

use std::time::Duration;

use anyhow::{Result, bail};
use mainstay_apply::AppliedState;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use mainstay_raft::{HashComparison, HashError, Node};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::settings::CorruptionChecks;

/// The member id in the alarm if it is unknown which member has the wrong data.
const UNKNOWN_MEMBER: u64 = 0;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(7);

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

/// Compares the members regularly while this member is the leader. Never returns.
pub async fn compare_regularly(node: Node, state: AppliedState, checks: CorruptionChecks) {
    tokio::join!(
        compare_latest(&node, &state, checks.all_keys_interval),
        compare_compactions(&node, &state, checks.compaction_hashes_interval)
    );
}

async fn compare_latest(node: &Node, state: &AppliedState, period: Option<Duration>) {
    let Some(period) = period else { return };
    let mut ticks = ticks(period);
    loop {
        ticks.tick().await;
        if !node.is_leader() {
            continue;
        }
        let found = node.corruption().check_periodically().await;
        raise_alarms(node, state, &found).await;
    }
}

async fn compare_compactions(node: &Node, state: &AppliedState, period: Option<Duration>) {
    let Some(period) = period else { return };
    let mut ticks = ticks(period);
    loop {
        ticks.tick().await;
        if !node.is_leader() {
            continue;
        }
        if let Some(found) = node.corruption().check_compaction().await {
            raise_alarms(node, state, &found).await;
        }
    }
}

fn ticks(period: Duration) -> tokio::time::Interval {
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Raises the CORRUPT alarm for each member with wrong data.
async fn raise_alarms(node: &Node, state: &AppliedState, found: &HashComparison) {
    let settings = state
        .tenants()
        .get(found.store)
        .filter(|tenant| !tenant.is_default())
        .map(|tenant| tenant.settings());
    for member in found.corrupt_members() {
        tracing::error!(
            member = format!("{member:x}"),
            store = found.store,
            store_name = settings.as_ref().map(|settings| &settings.name),
            revision = found.revision,
            hashes = format!("{:x?}", found.hashes),
            "members have different data"
        );
        let request = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: member,
            alarm: AlarmType::Corrupt.into(),
        };
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        if let Err(error) = node.propose(Body::Alarm(request), deadline).await {
            tracing::error!(%error, "cannot raise the CORRUPT alarm");
        }
    }
}
