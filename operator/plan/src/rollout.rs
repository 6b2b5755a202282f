//! Replaces pods that have an old template, one by one.
//!
//! The order is: members that do not serve, then followers from the highest ordinal down, then the leader. Before the pod of
//! the leader is replaced, the leadership moves to a member with the new template. If a new pod does not become healthy, the
//! rollout stops. If the user then restores the old template, the unhealthy pod is replaced first.

use mainstay_ids::MemberId;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::catch_up;
use crate::decision::{Activity, Decision, activity};
use crate::disruption;
use crate::fault::{Fault, planted};
use crate::leader;
use crate::maintenance_window;
use crate::observed::{Observed, Pod};
use crate::older_member;
use crate::quorum::{self, Quorum};
use crate::step::Step;
use crate::view::ClusterView;
use crate::volume;

/// Replaces pods that have an old template and run no process. This is always safe. The rule is needed when a user has corrected
/// a template with which pods crashed or could not start. Without a quorum, no other rule would replace these pods.
/// The same holds for a member that cannot work with the others, because they are too old.
pub(crate) fn replace_stuck_pods(view: &ClusterView<'_>) -> Option<Decision> {
    // The state of the quorum is unknown if enough pods are ready but no member answers. Then a pod that crashed may be running
    // again, although the operator sees it as down.
    let knows_quorum = !matches!(quorum::state(view), Quorum::Unknown(_));
    let mut stuck = view.observed.pods.iter().filter(|(ordinal, pod)| {
        let is_down = pod.has_never_started()
            || knows_quorum && pod.is_down()
            || older_member::is_reported_by(view, **ordinal);
        view.is_outdated(pod)
            && !pod.deleting
            && is_down
            && !view.takes_part(**ordinal)
            && !stop_loses_data(view, **ordinal)
    });
    let (ordinal, pod) = stuck.next()?;
    let name = view.observed.cluster.member(*ordinal);
    let activity = rolling(format!(
        "{name}: replacing the pod, which has an old template and does not run"
    ));
    activity.with(delete(*ordinal, pod))
}

/// Whether Kubernetes deletes the data of a member when its pod stops. During a recovery, every claim that is marked for deletion
/// counts, because the new cluster may need the data on any volume.
fn stop_loses_data(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let recovers = view
        .record()
        .is_some_and(|record| record.recovery.is_some());
    let is_deleting = view.volume(ordinal).is_some_and(|volume| volume.deleting);
    recovers && is_deleting || volume::is_claim_deleted(view, ordinal)
}

/// Replaces the next pod that has an old template. A pod that restored a snapshot is replaced even outside the maintenance
/// window, because such a pod keeps its access to the backups as long as it exists.
pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let outdated: Vec<(u32, &Pod)> = member_pods(view)
        .filter(|(_, pod)| view.is_outdated(pod))
        .collect();
    let updated = member_pods(view).filter(|(_, pod)| !view.is_outdated(pod));
    let unhealthy = updated.filter(|(ordinal, _)| {
        !view
            .member_at(*ordinal)
            .is_some_and(|member| view.serves(member))
    });
    let unhealthy: Vec<(u32, &Pod)> = unhealthy.collect();
    if outdated.is_empty() {
        return None;
    }
    if let Some((ordinal, pod)) = unhealthy.first().filter(|_| !planted(Fault::StopUnguarded)) {
        return wait_for_new_pod(view, *ordinal, pod);
    }
    // If Kubernetes reports a pod as ready, its member serves, even if the member has not answered the operator in time.
    let non_serving = outdated
        .iter()
        .find(|(ordinal, pod)| !pod.ready && !view.takes_part(*ordinal));
    if let Some((ordinal, pod)) = non_serving {
        return replace_non_serving_pod(view, *ordinal, pod);
    }
    let outdated = match maintenance_window::why_closed(view) {
        Some(_) => outdated
            .into_iter()
            .filter(|(_, pod)| pod.restores)
            .collect(),
        None => outdated,
    };
    if outdated.is_empty() {
        return None;
    }
    let is_healthy = view.is_settled() && view.all_serve();
    if !is_healthy && !planted(Fault::StopUnguarded) {
        return rolling("waiting until all members are healthy".to_owned()).wait();
    }
    replace_follower(view, &outdated).or_else(|| replace_leader(view, &outdated))
}

/// Why pods with an old template are not replaced now.
pub(crate) fn why_postponed(view: &ClusterView<'_>) -> Option<String> {
    let mut pods = member_pods(view);
    pods.find(|(_, pod)| view.is_outdated(pod) && !pod.restores)?;
    let why = maintenance_window::why_closed(view)?;
    Some(format!("pods are replaced later: {why}"))
}

/// If `step` moves the leadership away from a pod so that the next step can replace it, returns that pod.
pub fn pod_to_replace_after<'a>(observed: &'a Observed, step: &Step) -> Option<&'a Pod> {
    let Step::MoveLeader { from, .. } = step else {
        return None;
    };
    let view = ClusterView::new(observed);
    let pod = view.pod(view.ordinal(view.member_by_id(*from)?)?)?;
    (view.is_outdated(pod) && why_postponed(&view).is_none()).then_some(pod)
}

/// Waits until the StatefulSet controller has processed a new template. Only then is it known whether pods must be
/// replaced.
pub(crate) fn wait_for_template(view: &ClusterView<'_>) -> Option<Decision> {
    let workload = view.observed.workload.as_ref()?;
    let is_unprocessed = workload.update_revision.is_empty();
    is_unprocessed
        .then(|| {
            rolling(
                "waiting until Kubernetes has processed the template of the StatefulSet".to_owned(),
            )
        })
        .and_then(|rolling| rolling.wait())
}

fn replace_follower(view: &ClusterView<'_>, outdated: &[(u32, &Pod)]) -> Option<Decision> {
    let leader = view.leader()?;
    let mut followers = outdated.iter().rev().filter_map(|(ordinal, pod)| {
        let member = view
            .member_at(*ordinal)
            .filter(|member| member.id != leader)?;
        Some((*ordinal, *pod, member.id))
    });
    let (ordinal, pod, id) = followers.next()?;
    replace_pod(view, ordinal, pod, id)
}

fn replace_leader(view: &ClusterView<'_>, outdated: &[(u32, &Pod)]) -> Option<Decision> {
    let leader = view.leader()?;
    let (ordinal, pod) = outdated.first().copied()?;
    let name = view.observed.cluster.member(ordinal);
    match leader::move_away_from(view, leader) {
        Some(step) => {
            rolling(format!("{name}: moving the leadership to another member")).with(step)
        }
        // A cluster of one has no other member that could lead.
        None if view.voters().len() == 1 => replace_pod(view, ordinal, pod, leader),
        None => rolling(format!(
            "{name} is the leader, and no other member can take over"
        ))
        .wait(),
    }
}

/// Replaces the pod of a member that does not seem to serve. The operator may be wrong, so the other members must be a quorum
/// without this one.
fn replace_non_serving_pod(view: &ClusterView<'_>, ordinal: u32, pod: &Pod) -> Option<Decision> {
    if pod.deleting {
        return rolling("waiting for a pod to stop".to_owned()).wait();
    }
    if let Some(member) = view.member_at(ordinal) {
        return replace_pod(view, ordinal, pod, member.id);
    }
    let name = view.observed.cluster.member(ordinal);
    let message = format!("{name}: replacing the pod, which is not in the cluster");
    rolling(message).with(delete(ordinal, pod))
}

fn replace_pod(view: &ClusterView<'_>, ordinal: u32, pod: &Pod, id: MemberId) -> Option<Decision> {
    let name = view.observed.cluster.member(ordinal);
    if !view.can_stop(id) {
        return rolling(format!(
            "the pod of {name} will be replaced when the others are a quorum"
        ))
        .wait();
    }
    rolling(format!("{name}: replacing the pod")).with(disruption::stop_voter(view, ordinal, pod))
}

fn wait_for_new_pod(view: &ClusterView<'_>, ordinal: u32, pod: &Pod) -> Option<Decision> {
    let name = view.observed.cluster.member(ordinal);
    let since = pod.unready_since.or(pod.created);
    let is_late = since.is_some_and(|since| catch_up::is_stalled(view, ordinal, since));
    if is_late {
        let message = format!(
            "the new pod of {name} has not become healthy, so no other pod is replaced. Correct the \
             spec, or restore the old one. If the volume is the cause, replace the member"
        );
        return rolling(message).stalled(Reason::RolloutStalled).wait();
    }
    rolling(format!("waiting for the new pod of {name}")).wait()
}

fn rolling(message: String) -> Activity {
    activity(Phase::Upgrading, Reason::RollingOut, message)
}

fn delete(ordinal: u32, pod: &Pod) -> Step {
    Step::DeletePod {
        ordinal,
        uid: pod.uid.clone(),
        force: false,
    }
}

/// The pods of the members in the record, except:
/// - the pod of a learner that does not run, so that no other pod waits for it
/// - a pod whose claim somebody has deleted, because that pod must not stop
fn member_pods<'a>(view: &ClusterView<'a>) -> impl Iterator<Item = (u32, &'a Pod)> {
    let mut members = view.member_records();
    if let Some((ordinal, _)) = view.stuck_learner() {
        members.remove(&ordinal);
    }
    for ordinal in volume::members_with_deleted_claims(view) {
        members.remove(&ordinal);
    }
    let pods = view.observed.pods.iter();
    pods.filter(move |(ordinal, _)| members.contains_key(ordinal))
        .map(|(ordinal, pod)| (*ordinal, pod))
}
