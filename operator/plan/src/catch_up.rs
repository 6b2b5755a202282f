//! A member with much data can need hours to get that data from the leader. So a member is stalled only if nothing moves.
//!
//! One observation cannot show movement. So the record has an earlier position of each member that is far behind.

use std::time::Duration;

use jiff::Timestamp;
use mainstay_ids::MemberId;
use mainstay_operator_api::quantity::Bytes;

use crate::decision::{Decision, step_without_status};
use crate::record::{CatchUp, MemberRecord, Position};
use crate::view::{ClusterView, STALL_TIMEOUT};

/// The position of a member is recorded at most this often, and not at all if the member catches up sooner.
const RECORD_INTERVAL: Duration = Duration::from_secs(60);
/// A member that lacks fewer entries only follows the new writes. If it does not serve, the cause is something else.
const BEHIND_ENTRIES_MIN: u64 = 1000;
/// A new leader begins a new snapshot. But more snapshots than this mean that they fail, so they are no progress.
const SNAPSHOTS_MAX: u32 = 3;

/// Whether the wait for a member, which began at `since`, has lasted too long without progress.
pub(crate) fn is_stalled(view: &ClusterView<'_>, ordinal: u32, since: Timestamp) -> bool {
    let member = view.member_records().get(&ordinal).copied();
    let moved = member.and_then(|member| recorded(view, member)?.moved);
    view.time_since(moved.map_or(since, |moved| moved.max(since))) > STALL_TIMEOUT
}

/// For the status, if the member receives a snapshot.
pub(crate) fn describe_snapshot(view: &ClusterView<'_>, id: MemberId) -> Option<String> {
    let bytes = Bytes(remaining_bytes(view, id)?);
    Some(format!("receiving a snapshot, {bytes} remain"))
}

/// Records new positions, and forgets the members that serve or are gone.
pub(crate) fn record_positions(view: &ClusterView<'_>) -> Option<Decision> {
    let members = view.member_records().into_iter();
    let awaited = members.filter(|(ordinal, _)| !view.is_serving_voter(*ordinal));
    let catch_ups = awaited.filter_map(|(ordinal, member)| {
        let catch_up = next(view, ordinal, member).or_else(|| recorded(view, member))?;
        Some((member.member_id.clone()?, catch_up))
    });
    let catch_ups = catch_ups.collect();
    if catch_ups == view.record()?.catch_ups {
        return None;
    }
    step_without_status(view.update_record(|record| record.catch_ups = catch_ups))
}

fn recorded(view: &ClusterView<'_>, member: &MemberRecord) -> Option<CatchUp> {
    let id = member.member_id.as_ref()?;
    view.record()?.catch_ups.get(id).copied()
}

/// `None` if it is too early, or if the member has no new position.
fn next(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<CatchUp> {
    let last = recorded(view, member);
    let began = member.since.max(view.pod(ordinal)?.created?);
    if view.time_since(last.map_or(began, |last| last.seen)) < RECORD_INTERVAL {
        return None;
    }
    let position = position(view, member.id()?)?;
    let last_position = last.map(|last| last.position);
    let is_new_snapshot = match (last_position, position) {
        (Some(Position::RemainingBytes(before)), Position::RemainingBytes(now)) => now > before,
        (_, Position::RemainingBytes(_)) => true,
        (_, Position::Applied(_)) => false,
    };
    let snapshots = last.map_or(0, |last| last.snapshots);
    let snapshots = snapshots.saturating_add(is_new_snapshot.into());
    let has_moved = match (last_position, position) {
        (None, _) => false,
        (Some(Position::Applied(before)), Position::Applied(now)) => now > before,
        (Some(_), _) => snapshots <= SNAPSHOTS_MAX,
    };
    let moved = has_moved.then(|| view.now());
    (last_position != Some(position)).then(|| CatchUp {
        position,
        seen: view.now(),
        moved: moved.or_else(|| last?.moved),
        snapshots,
    })
}

/// `None` if the member is not known to be far behind the leader.
fn position(view: &ClusterView<'_>, id: MemberId) -> Option<Position> {
    if let Some(bytes) = remaining_bytes(view, id) {
        return Some(Position::RemainingBytes(bytes));
    }
    let (member, leader) = (view.status(id)?, view.status(view.leader()?)?);
    let is_behind = leader.applied.saturating_sub(member.applied) >= BEHIND_ENTRIES_MIN;
    is_behind.then_some(Position::Applied(member.applied))
}

fn remaining_bytes(view: &ClusterView<'_>, id: MemberId) -> Option<u64> {
    let leader = view.status(view.leader()?)?;
    leader.snapshot_remaining_bytes.get(&id).copied()
}
