//! The Kubernetes objects of a cluster: Services, PodDisruptionBudget, StatefulSet, finalizer.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::{annotation, owner};

use crate::decision::{Decision, activity, step_without_status};
use crate::observed::Observed;
use crate::record::MemberPhase;
use crate::step::{ObjectGroup, Part, Step};
use crate::view::ClusterView;
use crate::{quota, rollout, version};

pub(crate) fn add_finalizer(view: &ClusterView<'_>) -> Option<Decision> {
    if view.observed.cluster.finalizer {
        return None;
    }
    step_without_status(Step::AddFinalizer)
}

/// Writes objects that are missing or differ, except the StatefulSet. Pods must not start before their
/// intents exist, so `apply_workload` writes the StatefulSet after the record.
pub(crate) fn apply_objects(view: &ClusterView<'_>) -> Option<Decision> {
    let mut parts: Vec<Part> = view.observed.drift.clone();
    parts.sort_unstable();
    parts.dedup();
    parts.retain(|part| *part != Part::Workload && !view.is_postponed(ObjectGroup::Part(*part)));
    if !parts.is_empty() {
        return step_without_status(Step::Apply(parts));
    }
    None
}

pub(crate) fn apply_workload(view: &ClusterView<'_>) -> Option<Decision> {
    view.record()?;
    let is_missing = view.observed.workload.is_none();
    if view
        .observed
        .workload
        .as_ref()
        .is_some_and(|set| set.foreign)
    {
        // No other MainstayCluster can need a StatefulSet with this name, so the message does not need to name an owner.
        let name = &view.observed.cluster.name;
        let what = format!("StatefulSet {name}");
        let blocked = activity(
            Phase::Degraded,
            Reason::ObjectForeign,
            owner::foreign_object_message(name, &what, &ObjectMeta::default()),
        );
        return blocked.stalled(Reason::ObjectForeign).wait();
    }
    let differs = view.observed.drift.contains(&Part::Workload);
    if view
        .observed
        .workload
        .as_ref()
        .is_some_and(|workload| workload.deleting)
    {
        return activity(
            Phase::Degraded,
            Reason::WaitingForMembers,
            "somebody is deleting the StatefulSet; the operator creates it again afterwards",
        )
        .wait();
    }
    if let Some(step) = version::accept_after_stop(view).or_else(|| version::steer_way_back(view)) {
        return step_without_status(step);
    }
    let is_postponed = view.is_postponed(ObjectGroup::Part(Part::Workload));
    if !is_missing && !differs || is_postponed || cluster_to_wait_for(view).is_some() {
        return None;
    }
    if let Some(step) = version::record_release(view) {
        return step_without_status(step);
    }
    step_without_status(Step::Apply(vec![Part::Workload]))
}

/// Whether the StatefulSet of a healthy cluster differs from the rendered one although the spec has not changed. The usual
/// cause is that a newer version of the operator renders another template. Then only one healthy cluster at a time replaces its
/// pods, so that the clusters do not all restart together. A cluster that is not healthy is not delayed: it may need the new
/// template to recover.
pub fn is_operator_upgrade(observed: &Observed) -> bool {
    let view = ClusterView::new(observed);
    let status = observed.status.as_ref();
    let reported_generation = status.and_then(|status| status.observed_generation);
    let differs = observed.workload.is_some() && observed.drift.contains(&Part::Workload);
    differs
        && !has_own_change(&view)
        && !version::asks_way_back(&view)
        && reported_generation == Some(observed.cluster.generation)
        && view.is_settled()
        && view.all_serve()
}

/// Whether the template needs one of the changes that come without a new generation of the spec.
fn has_own_change(view: &ClusterView<'_>) -> bool {
    let observed = view.observed;
    let restart = observed.cluster.annotations.get(annotation::RESTART);
    let restart = restart.or(observed
        .spec
        .pod_template
        .annotations
        .get(annotation::RESTART));
    let has_restored = observed.pods.values().any(|pod| pod.restores);
    observed.workload.as_ref().is_some_and(|workload| {
        let has_other_quota = quota::of_template(workload) != quota::in_effect(observed);
        workload.restart.as_ref() != restart || has_other_quota || has_restored
    })
}

/// Whether pods must still be replaced because of a new template. False if the template cannot be written, so that other
/// clusters do not wait for this cluster.
pub fn is_rolling_out(observed: &Observed) -> bool {
    let view = ClusterView::new(observed);
    let is_suspended =
        observed.spec.paused || observed.spec.hibernated || rollout::why_postponed(&view).is_some();
    let is_postponed = view.is_postponed(ObjectGroup::Part(Part::Workload));
    let differs = observed.drift.contains(&Part::Workload) && !is_postponed;
    let is_unprocessed = observed
        .workload
        .as_ref()
        .is_some_and(|set| set.update_revision.is_empty());
    let has_old_or_unready_pod = observed
        .pods
        .values()
        .any(|pod| view.is_outdated(pod) || !pod.ready);
    !is_suspended && (differs || is_unprocessed || has_old_or_unready_pod)
}

/// The cluster that must finish its rollout before this one starts. `None` if this one does not have to wait. The result is
/// for the status, so it names no cluster of another namespace.
pub(crate) fn cluster_to_wait_for<'a>(view: &ClusterView<'a>) -> Option<&'a str> {
    let other_cluster = view.observed.other_rollout.as_deref()?;
    let name = match other_cluster.split_once('/') {
        Some((namespace, name)) if namespace == view.observed.cluster.namespace => name,
        _ => "a cluster in another namespace",
    };
    is_operator_upgrade(view.observed).then_some(name)
}

/// Scales the StatefulSet to the number of pods in the record. Scaling down requires that the surplus ordinals
/// are not in the member list.
pub(crate) fn scale_workload(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let workload = view.observed.workload.as_ref()?;
    let desired = record.pod_count();
    if workload.replicas < desired {
        return step_without_status(Step::ScaleWorkload { replicas: desired });
    }
    if workload.replicas == desired || record.hibernated {
        return None;
    }
    let is_adding = record
        .members
        .values()
        .any(|member| member.phase == MemberPhase::Adding);
    let surplus = desired..workload.replicas;
    if is_adding
        || view.confirmed_members().is_none()
        || surplus
            .into_iter()
            .any(|ordinal| view.member_at(ordinal).is_some())
    {
        return None;
    }
    step_without_status(Step::ScaleWorkload { replicas: desired })
}
