//! The rules of the planner, in order of priority. If a rule wants a step, or wants to wait, the rules below it do not run.
//! So each rule can rely on the checks of the rules above it. A rule that waits for a repair must come after that repair.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::fault::{Fault, planted};
use crate::view::ClusterView;
use crate::{
    adoption, alarm, auth, bootstrap, catch_up, certificate, claim_owners, deletion,
    external_certificates, failure, held_members, hibernation, intent_refresh, inventory, leader,
    membership_change, objects, older_member, progress, quorum, recovery, restore, restore_request,
    restore_space, restored_access, retained_volumes, rollout, rotation, scale, storage_class,
    stranded, volume, volume_growth,
};

type Rule = for<'a> fn(&ClusterView<'a>) -> Option<Decision>;

/// The phases in order of priority.
const PHASES: &[&[Rule]] = &[
    STOP,
    KEEP_SERVING,
    PREPARE,
    RUN_PODS,
    FIND_QUORUM,
    REPAIR_MEMBERS,
    FOLLOW_SPEC,
    REPORT,
];

/// The cluster is being deleted, or the operator must not act.
const STOP: &[Rule] = &[
    deletion::next,
    deletion::wait_for_kubernetes,
    paused,
    unreadable_record,
    copied_pods,
];

/// Clients wait for these rules, so nothing else may delay them.
const KEEP_SERVING: &[Rule] = &[leader::leave_unready_pod];

/// What a pod needs before it can start: certificates, Services, the record and the intents.
const PREPARE: &[Rule] = &[
    objects::add_finalizer,
    bootstrap::created_hibernated,
    external_certificates::next,
    certificate::next,
    objects::apply_objects,
    restore_request::begin,
    restore_request::cancel,
    bootstrap::create_record,
    restore::correct_source,
    intent_refresh::next,
];

/// Keeps pods and volumes running. Needs no quorum. A recovery in progress ends the rules at the
/// beginning of this phase, and a hibernated cluster at its end.
const RUN_PODS: &[Rule] = &[
    restore_request::resume,
    recovery::resume,
    storage_class::correct,
    objects::apply_workload,
    hibernation::next,
    volume_growth::cancel,
    storage_class::replace_oversized_claim,
    restore_space::enlarge,
    objects::scale_workload,
    rollout::replace_stuck_pods,
    restore::replace_failed_pod,
    restore::replace_misplaced_volume,
    volume::grow_full_volumes,
    volume::grow_claims,
    adoption::identify,
    bootstrap::confirm_formed,
    restore_request::finish,
    claim_owners::remove,
    hibernated,
];

/// The phases after this one run only while the cluster has a quorum.
const FIND_QUORUM: &[Rule] = &[recovery::begin, hibernation::wait_for_quorum, quorum::next];

/// Makes the member list agree with the record, and replaces what has failed.
const REPAIR_MEMBERS: &[Rule] = &[
    recovery::discard_request,
    adoption::compare,
    bootstrap::confirm_late_members,
    alarm::next,
    older_member::stall,
    stranded::record_drains,
    catch_up::record_positions,
    membership_change::next,
    failure::next,
    held_members::next,
    unknown_members,
    inventory::next,
];

/// Changes of a cluster whose members agree with the record.
const FOLLOW_SPEC: &[Rule] = &[
    restore_request::hold_changes,
    auth::next,
    restored_access::next,
    certificate::reissue_on_request,
    rotation::next,
    volume::delete_orphan,
    rollout::next,
    leader::move_on_request,
    volume::grow_template,
    scale::next,
    rollout::wait_for_template,
    volume::grow_refused_claims,
    volume::label_claims,
    retained_volumes::release_unneeded,
];

/// Says what cannot be done.
const REPORT: &[Rule] = &[membership_change::report_stuck, hibernation::report_refused];

/// The rules whose failed writes the operator can postpone, because most other rules can continue without these
/// writes. Later, `retry_postponed` asks the rules in this list again.
const WRITERS: &[Rule] = &[
    external_certificates::next,
    certificate::next,
    objects::apply_objects,
    objects::apply_workload,
];

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let decision = PHASES.iter().copied().flatten().find_map(|rule| rule(view));
    let decision = restore_request::show_check(view, decision);
    let activity = match progress::continue_change(view, decision) {
        Some(Decision {
            step: None,
            activity,
        }) => activity,
        None => None,
        with_step => return with_step,
    };
    // The operator waits, or has nothing to do. Now it tries again what has failed before.
    let retry = retry_postponed(view).or_else(|| volume::retry_growth(view));
    let retry = retry.map(|retry| Decision {
        activity: activity.clone().or(retry.activity),
        ..retry
    });
    retry.or_else(|| activity?.wait())
}

/// Tries again to write objects that the API server has refused, because a person may have corrected the cause. The operator
/// waits longer after each refusal.
fn retry_postponed(view: &ClusterView<'_>) -> Option<Decision> {
    view.record()?;
    if view.observed.spec.paused || deletion::is_in_progress(view) {
        return None;
    }
    let mut postponed = view.observed.postponed.iter();
    let step = postponed.find_map(|objects| {
        let view = view.retrying(*objects);
        WRITERS.iter().find_map(|rule| rule(&view)?.step)
    })?;
    let message = "objects of the cluster cannot be written; the condition Degraded says why. The operator tries again";
    activity(Phase::Degraded, Reason::ApplyFailed, message)
        .stalled(Reason::ApplyFailed)
        .with(step)
}

fn paused(view: &ClusterView<'_>) -> Option<Decision> {
    let message = "the operator only reports; set paused to false to let it act";
    let is_paused = view.observed.spec.paused;
    is_paused
        .then(|| activity(Phase::Paused, Reason::Paused, message))
        .and_then(|paused| paused.wait())
}

/// The record of the members exists but cannot be read. Without it, every change could be wrong.
fn unreadable_record(view: &ClusterView<'_>) -> Option<Decision> {
    let mut problems = view.observed.problems.iter();
    let problem = problems.find(|problem| problem.reason == Reason::RecordLost)?;
    activity(Phase::Degraded, problem.reason, problem.message.as_str())
        .stalled(problem.reason)
        .wait()
}

/// Members keep the namespace of their peer URLs, so pods that a tool has copied from another one never form a cluster.
fn copied_pods(view: &ClusterView<'_>) -> Option<Decision> {
    let original = view
        .observed
        .pods
        .values()
        .find_map(|pod| pod.copied_from.as_ref())?;
    let message = format!(
        "the pods are copies from the namespace {original}, and cannot run in this one. Delete the copied StatefulSet and \
         its pods, and create a cluster with another name from a backup; see docs/kubernetes/restore.md"
    );
    activity(Phase::Bootstrapping, Reason::VolumesFound, message)
        .stalled(Reason::VolumesFound)
        .wait()
}

/// A hibernated cluster can still rotate its CAs.
fn hibernated(view: &ClusterView<'_>) -> Option<Decision> {
    view.record().filter(|record| record.hibernated)?;
    rotation::next(view).or_else(|| hibernation::report_hibernated(view))
}

/// The member list differs from the record. No member is changed until a person has resolved the difference.
fn unknown_members(view: &ClusterView<'_>) -> Option<Decision> {
    if view.is_settled() || planted(Fault::ChangeTwice) {
        return None;
    }
    let message = "the member list of the cluster differs from the operator's record";
    activity(Phase::Degraded, Reason::UnknownMember, message)
        .stalled(Reason::UnknownMember)
        .wait()
}
