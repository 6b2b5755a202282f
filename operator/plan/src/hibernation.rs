//! Hibernation: stops all pods but keeps the volumes. When the hibernation ends, starts the pods again.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::observed::Pod;
use crate::older_member;
use crate::record::{MemberPhase, Record};
use crate::step::Step;
use crate::view::ClusterView;
use crate::volume;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    match (view.observed.spec.hibernated, record.hibernated) {
        (false, false) => None,
        (true, false) => begin(view),
        (true, true) => stop(view),
        (false, true) => {
            let waking = activity(
                Phase::Waking,
                Reason::Waking,
                "starting the pods on their volumes",
            );
            waking.with(view.update_record(|record| {
                record.hibernated = false;
                accept_moved_volumes(view, record);
            }))
        }
    }
}

/// During a hibernation, people can copy the data of members to new volumes. Such a copy is complete, so the member may use
/// it. `volume_copies::continues_with_copy` reports a volume as a problem if it is newer than the timestamp
/// `MemberRecord::since`. To prevent that, this function sets the timestamp of each voter to the current time.
fn accept_moved_volumes(view: &ClusterView<'_>, record: &mut Record) {
    let members = record.members.values_mut();
    for voter in members.filter(|member| member.phase == MemberPhase::Voter) {
        voter.since = view.now();
    }
}

/// Begins the hibernation. A membership change that is in progress must end first, unless its learner is stuck. If members
/// cannot work together, the hibernation is their repair, so it waits neither for such a change nor for a quorum.
fn begin(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let is_changing = record.in_flight().is_some() || !view.learners().is_empty();
    let must_wait =
        is_changing && view.stuck_learner().is_none() || view.confirmed_members().is_none();
    if must_wait && older_member::message(view).is_none() {
        return None;
    }
    // If the record has no cluster id yet, let a rule with a lower priority record the id first. Only then does the operator
    // know which claims have data.
    record.cluster_id.as_ref()?;
    if !volume::members_with_deleted_claims(view).is_empty() {
        // Rules with a lower priority replace the members whose claims were deleted. `report_refused` reports those that cannot
        // be replaced.
        return None;
    }
    activity(Phase::Hibernating, Reason::Hibernating, "stopping the pods")
        .with(view.update_record(|record| record.hibernated = true))
}

/// Whether the cluster is hibernated, and its last pod is gone.
pub(crate) fn is_complete(view: &ClusterView<'_>) -> bool {
    let workload = view.observed.workload.as_ref();
    view.record().is_some_and(|record| record.hibernated)
        && workload.is_none_or(|workload| workload.replicas == 0)
        && view.observed.pods.is_empty()
}

/// Says why the hibernation has not begun. The rules that can bring the quorum back have run before this one.
pub(crate) fn wait_for_quorum(view: &ClusterView<'_>) -> Option<Decision> {
    if !view.observed.spec.hibernated || view.confirmed_members().is_some() {
        return None;
    }
    let message = "hibernation waits for a quorum: the operator must read the member list before it stops the pods";
    activity(Phase::Hibernating, Reason::Hibernating, message)
        .stalled(Reason::StateUnknown)
        .wait()
}

/// Reports that the operator refuses to hibernate the cluster, because the data on a deleted claim would be lost.
pub(crate) fn report_refused(view: &ClusterView<'_>) -> Option<Decision> {
    let is_requested = view.observed.spec.hibernated && !view.record()?.hibernated;
    if !is_requested || volume::members_with_deleted_claims(view).is_empty() {
        return None;
    }
    let message = "the cluster is not hibernated: somebody has deleted a PersistentVolumeClaim, and its data would be \
                   lost when the pod stops";
    activity(Phase::Hibernating, Reason::Hibernating, message)
        .stalled(Reason::VolumeLost)
        .wait()
}

/// Stops the pods. If somebody has deleted a claim since `begin`, cancels the hibernation. Then `begin` runs again.
fn stop(view: &ClusterView<'_>) -> Option<Decision> {
    let replicas = view
        .observed
        .workload
        .as_ref()
        .map_or(0, |workload| workload.replicas);
    if replicas > 0 && !volume::members_with_deleted_claims(view).is_empty() {
        let message = "the pods keep running: somebody has deleted a PersistentVolumeClaim, and its data would be lost \
                       when the pod stops";
        return activity(Phase::Hibernating, Reason::Hibernating, message)
            .with(view.update_record(|record| record.hibernated = false));
    }
    if replicas > 0 {
        return activity(Phase::Hibernating, Reason::Hibernating, "stopping the pods")
            .with(Step::ScaleWorkload { replicas: 0 });
    }
    if !view.observed.pods.is_empty() {
        let stopping = |message: String| activity(Phase::Hibernating, Reason::Hibernating, message);
        let mut pods = view.observed.pods.values();
        return match pods.find_map(Pod::node_advice) {
            Some(advice) => stopping(format!("a pod cannot stop: {advice}"))
                .stalled(Reason::MemberUnavailable)
                .wait(),
            None => stopping("the pods are stopping".to_owned()).wait(),
        };
    }
    None
}

/// Reports that the cluster is hibernated: there is nothing more to do.
pub(crate) fn report_hibernated(view: &ClusterView<'_>) -> Option<Decision> {
    view.record().filter(|record| record.hibernated)?;
    let message = "no pods run, the volumes are kept; set hibernated to false to start the cluster";
    activity(Phase::Hibernated, Reason::Hibernated, message).wait()
}
