//! Members in phase `Held` are added again one by one, as learners.

use crate::decision::{Decision, step_without_status};
use crate::membership_change;
use crate::record::MemberPhase;
use crate::view::ClusterView;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if record.in_flight().is_some() || !view.all_serve() || !view.learners().is_empty() {
        return None;
    }
    let mut held = record
        .members
        .iter()
        .filter(|(_, member)| member.phase == MemberPhase::Held);
    let (ordinal, _) = held.next()?;
    step_without_status(membership_change::begin_incarnation(view, *ordinal))
}
