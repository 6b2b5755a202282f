//! Handles alarms. While an alarm is active, the cluster refuses writes, even if the member with the alarm was removed.
//!
//! If the store is full (NOSPACE), the operator compacts the history, and disarms the alarm if that frees enough space. If
//! a member has different data (CORRUPT), `failure.rs` replaces the member, and this file then disarms its alarm.

use std::time::Duration;

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity, step_without_status};
use crate::observed::{Alarm, AlarmKind, MemberStatus};
use crate::quota;
use crate::record::Compaction;
use crate::standby;
use crate::step::Step;
use crate::view::ClusterView;

/// The time between two attempts to free space.
const RETRY_AFTER: Duration = Duration::from_secs(600);

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    disarm_obsolete(view).or_else(|| free_space(view))
}

/// Disarms a CORRUPT alarm if its member was removed, or if the cluster has only one member. The store of a restored or
/// recovered cluster still has the alarms of former members.
fn disarm_obsolete(view: &ClusterView<'_>) -> Option<Decision> {
    let list = &view.confirmed_members()?.list;
    let is_obsolete = |alarm: &&Alarm| {
        let is_listed = list.iter().any(|member| member.id == alarm.member);
        let is_removed = alarm.member != 0 && !is_listed;
        alarm.kind == AlarmKind::Corrupt && (is_removed || list.len() == 1)
    };
    let alarm = view.alarms().iter().find(is_obsolete)?;
    step_without_status(Step::Disarm(*alarm))
}

fn free_space(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let members = view.confirmed_members()?;
    let mut alarms = view.alarms().iter();
    let alarm = alarms.find(|alarm| alarm.kind == AlarmKind::NoSpace)?;
    let activity_for = |message: &str| activity(Phase::Repairing, Reason::FreeingSpace, message);
    // Members refuse to compact the history while one of them is corrupt.
    if view.observed.spec.recovery.no_space == Repair::Manual || view.has_corrupt_member() {
        return None;
    }
    let status = view.status(view.leader()?)?;
    let Some(compaction) = record
        .last_compaction
        .as_ref()
        .filter(|compaction| view.time_since(compaction.at) < RETRY_AFTER)
    else {
        let compaction = Compaction {
            at: view.now(),
            revision: status.revision,
        };
        return activity_for("the store is full")
            .with(view.update_record(|record| record.last_compaction = Some(compaction)));
    };
    // A standby compacts only together with its source.
    if status.compacted < compaction.revision && !standby::is_standby(view) {
        let revision = compaction.revision;
        return activity_for("compacting the history").with(Step::Compact { revision });
    }
    if has_free_space(view, members.status.values()) {
        return activity_for("disarming the alarm").with(Step::Disarm(*alarm));
    }
    None
}

/// Whether the operator has begun to compact a full store in the last ten minutes. If so, members may restart outside the
/// maintenance window: the user may have raised the quota, and a new quota needs a restart.
pub(crate) fn was_full_recently(view: &ClusterView<'_>) -> bool {
    let compaction = view
        .record()
        .and_then(|record| record.last_compaction.as_ref());
    compaction.is_some_and(|compaction| view.time_since(compaction.at) < RETRY_AFTER)
}

/// Whether every member that answers uses at most nine tenths of the quota, and has memory for its index.
fn has_free_space<'a>(
    view: &ClusterView<'_>,
    mut statuses: impl Iterator<Item = &'a MemberStatus>,
) -> bool {
    let limit = quota::in_effect(view.observed) / 10 * 9;
    statuses.all(|status| status.db_size_in_use <= limit && !status.is_index_full)
}
