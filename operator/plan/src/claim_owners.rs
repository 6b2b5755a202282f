//! Removes owner references from claims, so that Kubernetes does not delete the volumes together with the StatefulSet.
//!
//! Older versions of the operator wrote `whenDeleted: Delete` into the StatefulSet. With that setting, the StatefulSet
//! controller makes the StatefulSet an owner of the claims. After a change to `Retain`, the controller removes this owner only
//! from claims whose pods exist.

use crate::decision::{Decision, step_without_status};
use crate::step::{Part, Step};
use crate::view::ClusterView;

/// Replaces the StatefulSet if it still owns a claim without a pod. The old StatefulSet is deleted with the propagation
/// policy `Orphan`, so Kubernetes removes it from the owners of all claims.
pub(crate) fn remove(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let workload = view.observed.workload.as_ref()?;
    let mut volumes = view.observed.volumes.iter();
    let is_owner = volumes.any(|(ordinal, volume)| {
        view.pod(*ordinal).is_none() && volume.owners.contains(&workload.uid)
    });
    let is_stopped = record.hibernated && view.observed.pods.is_empty();
    let is_healthy = view.is_settled() && view.all_serve();
    // A new StatefulSet gets the newest template, and the pods are then replaced. So if the template has changed, first let
    // `objects::apply_workload` write it: that rule waits while another cluster replaces its pods.
    let is_current = !view.observed.drift.contains(&Part::Workload);
    (is_owner && is_current && (is_stopped || is_healthy))
        .then(|| Step::RecreateWorkload {
            uid: workload.uid.clone(),
        })
        .and_then(step_without_status)
}
