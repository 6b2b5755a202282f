//! Handles alarms. While an alarm is active, the cluster refuses writes, even if the member with the alarm was removed.
//!
//! If a member has different data (CORRUPT), `failure.rs` replaces the member, and this file then disarms its alarm. NOSPACE is
//! disarmed as soon as there is space, whoever has made it. The operator erases the history for that only if the spec allows
//! it, and if it helps.

use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::quantity::Bytes;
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
/// A store has space if it uses at most this much of its quota.
const FREE_PERCENT: u64 = 90;
/// Above this use of the quota, the status warns.
const LOW_PERCENT: u64 = 60;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    disarm_obsolete(view).or_else(|| free_space(view))
}

/// Disarms a CORRUPT alarm if its member was removed, or if the cluster has only one member. The store of a restored or
/// recovered cluster still has the alarms of former members.
fn disarm_obsolete(view: &ClusterView<'_>) -> Option<Decision> {
    let list = &view.confirmed_members()?.list;
    let is_obsolete = |alarm: &&Alarm| {
        let is_listed = list.iter().any(|member| member.id == alarm.member);
        let is_removed = alarm.member != MemberId::NONE && !is_listed;
        alarm.kind == AlarmKind::Corrupt && (is_removed || list.len() == 1)
    };
    let alarm = view.alarms().iter().find(is_obsolete)?;
    step_without_status(Step::Disarm(*alarm))
}

fn free_space(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let members = view.confirmed_members()?;
    let alarm = no_space(view)?;
    let activity_for = |message: &str| activity(Phase::Repairing, Reason::FreeingSpace, message);
    // Members refuse to compact the history while one of them is corrupt.
    if view.has_corrupt_member() {
        return None;
    }
    let status = view.status(view.leader()?)?;
    if members.status.values().all(|it| has_free_space(view, it)) {
        return activity_for("disarming the alarm").with(Step::Disarm(*alarm));
    }
    if verdict(view) != Verdict::Compact {
        return None;
    }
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
    let revision = compaction.revision;
    if status.compacted < revision {
        return activity_for("compacting the history").with(Step::Compact { revision });
    }
    None
}

fn no_space<'a>(view: &'a ClusterView<'_>) -> Option<&'a Alarm> {
    let mut alarms = view.alarms().iter();
    alarms.find(|alarm| alarm.kind == AlarmKind::NoSpace)
}

/// Whether the operator compacts a full store, or why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Compact,
    /// The data fits the quota of the spec, which some members do not have yet.
    AwaitQuota,
    /// A standby compacts only together with its source.
    Standby,
    NotAllowed,
    Unknown,
    FreesTooLittle,
}

fn verdict(view: &ClusterView<'_>) -> Verdict {
    let limit = share(quota::in_effect(view.observed), FREE_PERCENT);
    let is_index_full = statuses(view).any(|status| status.is_index_full);
    if !is_index_full && used_bytes(view) <= limit {
        return Verdict::AwaitQuota;
    }
    if standby::is_standby(view) {
        return Verdict::Standby;
    }
    if view.observed.spec.no_space() == Repair::Manual {
        return Verdict::NotAllowed;
    }
    let Some(survey) = statuses(view).find_map(|status| status.survey) else {
        return Verdict::Unknown;
    };
    // The memory of the index grows with the revisions in it, and the alarm has stopped it just above its limit.
    let revisions = survey.remaining_revisions + survey.erased_revisions;
    let shrinks_index = survey.remaining_revisions <= share(revisions, FREE_PERCENT);
    match survey.remaining_bytes <= limit && (shrinks_index || !is_index_full) {
        true => Verdict::Compact,
        false => Verdict::FreesTooLittle,
    }
}

/// What happens next with a full store. `remedy` is what a person can do besides deleting keys.
pub(crate) fn advice(view: &ClusterView<'_>, remedy: &str) -> String {
    match verdict(view) {
        Verdict::Compact => {
            "the operator compacts the history, at most every 10 minutes".to_owned()
        }
        Verdict::AwaitQuota => {
            "the operator disarms the alarm when all members run with this quota".to_owned()
        }
        Verdict::Standby => format!("a standby keeps the history of its source, so {remedy}"),
        Verdict::NotAllowed => format!(
            "{remedy}, or compact the history, for example by spec.compaction. The operator disarms the alarm when at most \
             {FREE_PERCENT} % of the quota is used"
        ),
        Verdict::Unknown => format!(
            "the leader does not tell how much a compaction would free, so {remedy}, or compact the history yourself"
        ),
        Verdict::FreesTooLittle => {
            format!("a compaction would free too little, so delete keys or {remedy}")
        }
    }
}

/// The message of the condition `SpaceLow`.
pub(crate) fn warning(view: &ClusterView<'_>) -> Option<String> {
    let quota = quota::in_effect(view.observed);
    (used_bytes(view) > share(quota, LOW_PERCENT)).then(|| {
        format!(
            "the database uses more than {LOW_PERCENT} % of its quota of {}, at which it refuses writes: raise spec.quota, \
             delete keys, or limit the history with spec.compaction",
            Bytes(quota)
        )
    })
}

/// Whether the store is full, or the operator has begun to compact it in the last ten minutes. If so, members may restart
/// outside the maintenance window: the user may have raised the quota, and a new quota needs a restart.
pub(crate) fn was_full_recently(view: &ClusterView<'_>) -> bool {
    let compaction = view
        .record()
        .and_then(|record| record.last_compaction.as_ref());
    no_space(view).is_some()
        || compaction.is_some_and(|compaction| view.time_since(compaction.at) < RETRY_AFTER)
}

/// A member that still runs with a lower quota would raise the alarm again.
fn has_free_space(view: &ClusterView<'_>, status: &MemberStatus) -> bool {
    let wanted = quota::in_effect(view.observed);
    let quota = status.quota.map_or(wanted, |running| running.min(wanted));
    status.db_size_in_use <= share(quota, FREE_PERCENT) && !status.is_index_full
}

fn statuses<'a>(view: &'a ClusterView<'_>) -> impl Iterator<Item = &'a MemberStatus> {
    let members = view.members().into_iter();
    members.flat_map(|members| members.status.values())
}

fn used_bytes(view: &ClusterView<'_>) -> u64 {
    let sizes = statuses(view).map(|status| status.db_size_in_use);
    sizes.max().unwrap_or(0)
}

fn share(whole: u64, percent: u64) -> u64 {
    whole.saturating_mul(percent) / 100
}
