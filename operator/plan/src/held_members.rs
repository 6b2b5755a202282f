//! Members in phase `Held` are added again one by one, as learners. They do not wait for a voter that is down: its node may stay
//! away for long, and `failure.rs` has already begun any replacement that is due.

use crate::decision::{Decision, step_without_status};
use crate::membership_change;
use crate::record::MemberPhase;
use crate::view::ClusterView;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if record.in_flight().is_some() || !view.learners().is_empty() {
        return None;
    }
    let mut held = record
        .members
        .iter()
        .filter(|(_, member)| member.phase == MemberPhase::Held);
    let (ordinal, _) = held.next()?;
    step_without_status(membership_change::begin_incarnation(view, *ordinal))
}
