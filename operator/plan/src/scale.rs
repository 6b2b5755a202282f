//! Scales the cluster to `spec.replicas`: one member at a time, at the highest ordinal.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::fault::{Fault, planted};
use crate::membership_change;
use crate::record::{MemberPhase, Record};
use crate::step::Step;
use crate::view::ClusterView;
use crate::volume;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let desired = view.observed.spec.replicas;
    let count = u32::try_from(record.members.len()).ok()?;
    let is_idle = record.in_flight().is_none() && view.is_settled() || planted(Fault::ChangeTwice);
    if !is_idle || count == desired {
        return None;
    }
    if count < desired {
        if let Some(message) = volume::foreign_claim(view, count..count + 1) {
            return activity(Phase::ScalingUp, Reason::ObjectForeign, message)
                .stalled(Reason::ObjectForeign)
                .wait();
        }
        let message = format!("scaling up from {count} to {desired} members");
        let scale_up = activity(Phase::ScalingUp, Reason::ScalingUp, message);
        if !view.all_serve() {
            return scale_up.stalled(Reason::WaitingForMembers).wait();
        }
        return scale_up.with(with_target(
            membership_change::begin_incarnation(view, count),
            desired,
        ));
    }
    let last = count.checked_sub(1)?;
    let message = format!("scaling down from {count} to {desired} members");
    let scale_down = activity(Phase::ScalingDown, Reason::ScalingDown, message);
    let id = record.members.get(&last)?.id()?;
    if !view.can_remove(id) {
        return scale_down.stalled(Reason::WaitingForMembers).wait();
    }
    let step = view.update_record(|record: &mut Record| {
        if let Some(member) = record.members.get_mut(&last) {
            member.phase = MemberPhase::Leaving;
            member.since = view.now();
        }
    });
    scale_down.with(with_target(step, desired))
}

/// If the step writes the record, sets the target number of members in that record.
fn with_target(step: Step, desired: u32) -> Step {
    match step {
        Step::WriteRecord(mut record) => {
            record.target = desired;
            Step::WriteRecord(record)
        }
        other => other,
    }
}
