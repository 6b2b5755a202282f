//! Moves the leadership: before the leader stops or is removed, when its pod is not ready, and on request.

use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_operator_api::annotation;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity, step_without_status};
use crate::step::Step;
use crate::view::ClusterView;

/// A new member can lead before the kubelet has seen that it is ready.
const STARTUP_TIME: Duration = Duration::from_secs(30);

/// Moves the leadership away from a pod that is not ready, because the Service for the leader has no endpoint then. This happens
/// if the kubelet stops: the member keeps running, so the others hold no election. A member that is stopped hands over by itself.
pub(crate) fn leave_unready_pod(view: &ClusterView<'_>) -> Option<Decision> {
    let leader = view.member_by_id(view.leader()?)?;
    let pod = view.pod(view.ordinal(leader)?)?;
    let is_starting = pod
        .created
        .is_some_and(|at| view.time_since(at) < STARTUP_TIME);
    let is_temporary = pod.silent_node.is_none() && (is_starting || pod.deleting);
    // An alarm CORRUPT makes all pods unready.
    if pod.ready || is_temporary || view.has_corrupt_member() || view.status(leader.id).is_none() {
        return None;
    }
    step_without_status(move_away_from(view, leader.id)?)
}

/// Moves the leadership from `id` to another member. Prefers members with the newest template, then those that have
/// applied the most entries. `None` if no other member serves.
pub(crate) fn move_away_from(view: &ClusterView<'_>, id: MemberId) -> Option<Step> {
    let voters = view.voters();
    let candidates = voters
        .iter()
        .filter(|member| member.id != id && view.serves(member));
    let best = candidates.max_by_key(|member| {
        let ordinal = view.ordinal(member);
        let pod = ordinal.and_then(|ordinal| view.pod(ordinal));
        let is_up_to_date = pod.is_some_and(|pod| !view.is_outdated(pod));
        let applied = view.status(member.id).map_or(0, |status| status.applied);
        (is_up_to_date, applied, std::cmp::Reverse(ordinal))
    })?;
    Some(Step::MoveLeader {
        from: id,
        to: best.id,
    })
}

/// Moves the leadership to the member whose name is in the annotation `MOVE_LEADER`. The name may be followed by a slash and
/// any text. With a new text, a user can request the same member again.
pub(crate) fn move_on_request(view: &ClusterView<'_>) -> Option<Decision> {
    let text = view
        .observed
        .cluster
        .annotations
        .get(annotation::MOVE_LEADER)?;
    let record = view.record()?;
    if record.handled.get(annotation::MOVE_LEADER) == Some(text) || !view.is_settled() {
        return None;
    }
    let name = text.split('/').next().unwrap_or_default();
    let mark_done = || {
        let (key, text) = (annotation::MOVE_LEADER.to_owned(), text.clone());
        step_without_status(view.update_record(|record| {
            record.handled.insert(key, text);
        }))
    };
    let Some(member) = view.voters().into_iter().find(|member| member.name == name) else {
        return mark_done();
    };
    let leader = view.leader()?;
    if leader == member.id {
        return mark_done();
    }
    if !view.serves(member) {
        return None;
    }
    let step = Step::MoveLeader {
        from: leader,
        to: member.id,
    };
    activity(
        Phase::Running,
        Reason::WaitingForMembers,
        format!("moving the leadership to {name}, as the annotation requests"),
    )
    .with(step)
}
