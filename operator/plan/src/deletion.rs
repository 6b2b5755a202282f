//! Deletes a cluster: first the pods, then the StatefulSet, then the volumes if the spec says so, then the finalizer.
//! Members are not removed from the cluster one by one. In a foreground deletion, Kubernetes chooses the order. With
//! `--cascade=orphan`, the operator deletes nothing.
//!
//! Only the operator deletes volumes. Kubernetes must never delete them together with the StatefulSet, because the
//! StatefulSet could contain an old value of `storage.whenDeleted`.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::storage::Retention;

use crate::decision::{Decision, activity};
use crate::observed::{Pod, Volume};
use crate::record::MemberPhase;
use crate::retained_volumes;
use crate::step::Step;
use crate::view::ClusterView;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    if !is_in_progress(view) {
        return None;
    }
    let activity_for = |text: &str| activity(Phase::Deleting, Reason::Deleting, text);
    if !view.observed.cluster.finalizer {
        return activity_for("nothing is left to delete").wait();
    }
    if keeps_objects(view) {
        return activity_for("the pods and volumes stay").with(Step::RemoveFinalizer);
    }
    let workload = view.observed.workload.as_ref();
    if let Some(workload) = workload.filter(|workload| !workload.foreign) {
        if workload.deleting {
            return activity_for("the StatefulSet is being deleted").wait();
        }
        let uid = workload.uid.clone();
        if workload.replicas > 0 {
            return activity_for("stopping the pods").with(Step::StopWorkload { uid });
        }
        // The StatefulSet controller creates pods until it has processed the new number of replicas.
        let is_processed = !workload.update_revision.is_empty();
        // Do not wait until the pods have ended: a pod never ends if its node no longer reports to Kubernetes.
        if !is_processed || view.observed.pods.values().any(|pod| !pod.deleting) {
            return activity_for("the pods are stopping").wait();
        }
        return activity_for("deleting the StatefulSet").with(Step::DeleteWorkload { uid });
    }
    let deletes_volumes =
        view.observed.spec.storage.when_deleted == Retention::Delete && may_delete_volumes(view);
    if let Some(volume) = view.observed.retained_volumes.first()
        && deletes_volumes
    {
        return activity_for("releasing the volume of a replaced member")
            .with(retained_volumes::release(volume));
    }
    if deletes_volumes && our_volumes(view).next().is_some() {
        if !view.observed.pods.is_empty() {
            let text = "the pods are stopping; then the volumes are deleted";
            return match view.observed.pods.values().find_map(Pod::node_advice) {
                Some(advice) => activity_for(&format!("{text}. A pod cannot stop: {advice}"))
                    .stalled(Reason::MemberUnavailable)
                    .wait(),
                None => activity_for(text).wait(),
            };
        }
        return match delete_next_volume(view) {
            Some(step) => activity_for("deleting the volumes").with(step),
            None => activity_for("the volumes are being deleted").wait(),
        };
    }
    activity_for("the deletion is complete").with(Step::RemoveFinalizer)
}

/// Whether the objects must stay because they are orphaned (`--cascade=orphan`). The MainstayCluster has the finalizer
/// `orphan` only until Kubernetes has removed the owner references. So the operator also checks whether the cluster still owns
/// its record. Without a record, it checks the StatefulSet.
fn keeps_objects(view: &ClusterView<'_>) -> bool {
    let observed = view.observed;
    let (stored, workload) = (observed.record.as_ref(), observed.workload.as_ref());
    let is_orphaned = match view.record() {
        Some(_) => stored.is_some_and(|stored| stored.orphaned),
        None => workload.is_some_and(|workload| workload.foreign || workload.restored),
    };
    observed.cluster.orphaning || is_orphaned
}

/// Whether the operator may delete [`our_volumes`]. It may not while they are adopted or replaced, or if it has noticed before
/// the deletion that the record is lost. Then they may belong to a former cluster.
///
/// A foreground deletion removes the record before the operator can delete the volumes. So during a deletion, the last value of
/// `status.ownsVolumes` decides when the record is gone.
fn may_delete_volumes(view: &ClusterView<'_>) -> bool {
    let old_status = view.observed.status.as_ref();
    match view.record() {
        Some(record) => !record.adopting && record.old_data.is_none(),
        None => is_in_progress(view) && old_status.is_some_and(|status| status.owns_volumes),
    }
}

/// The value of `status.ownsVolumes`: whether the operator may delete all volumes.
pub(crate) fn owns_volumes(view: &ClusterView<'_>) -> bool {
    may_delete_volumes(view) && our_volumes(view).count() == view.observed.volumes.len()
}

/// Whether the cluster is being deleted, and deletion protection does not refuse that.
pub(crate) fn is_in_progress(view: &ClusterView<'_>) -> bool {
    view.observed.cluster.deleting && !is_refused(view)
}

/// Whether deletion protection refuses the deletion. The finalizer then keeps the cluster running. Usually the admission
/// policy of the chart refuses the deletion earlier; this check is for installations without that policy.
pub(crate) fn is_refused(view: &ClusterView<'_>) -> bool {
    let (spec, cluster) = (&view.observed.spec, &view.observed.cluster);
    cluster.deleting && cluster.finalizer && spec.deletion_protection
}

/// In a foreground deletion, Kubernetes deletes the objects of a cluster even if the cluster has deletion protection.
/// Kubernetes would also delete objects that the operator creates meanwhile, so the operator waits until Kubernetes has
/// finished. Then the module `adoption` takes over the volumes.
pub(crate) fn wait_for_kubernetes(view: &ClusterView<'_>) -> Option<Decision> {
    if !is_refused(view) || !view.observed.cluster.foreground {
        return None;
    }
    let text = "Kubernetes is deleting the objects of this cluster. Then the operator creates them again, and the members \
                continue with their volumes";
    let activity_for = |text: &str| activity(Phase::Degraded, Reason::DeletionRefused, text);
    match view.observed.pods.values().find_map(Pod::node_advice) {
        Some(advice) => activity_for(&format!("{text}. A pod cannot stop: {advice}"))
            .stalled(Reason::MemberUnavailable)
            .wait(),
        None => activity_for(text).wait(),
    }
}

/// Whether Kubernetes has deleted all objects of a protected cluster except its volumes.
pub(crate) fn only_volumes_are_left(view: &ClusterView<'_>) -> bool {
    let observed = view.observed;
    let is_deleted = observed.record.is_none() && observed.workload.is_none();
    is_refused(view) && is_deleted && observed.pods.is_empty() && !observed.volumes.is_empty()
}

/// The volumes that are deleted with the cluster, by ordinal. The volume of a member in phase `Identifying` is left out: it may
/// have data that does not belong to this cluster.
fn our_volumes<'a>(view: &ClusterView<'a>) -> impl Iterator<Item = (&'a u32, &'a Volume)> {
    let members = view.member_records();
    view.observed.volumes.iter().filter(move |(ordinal, _)| {
        let member = members.get(ordinal);
        member.is_none_or(|member| member.phase != MemberPhase::Identifying)
    })
}

fn delete_next_volume(view: &ClusterView<'_>) -> Option<Step> {
    let (ordinal, volume) = our_volumes(view).find(|(_, volume)| !volume.deleting)?;
    Some(Step::DeleteVolume {
        ordinal: *ordinal,
        uid: volume.uid.clone(),
    })
}
