//! Lets users correct a storage class or a size with which Kubernetes cannot create volumes.
//!
//! Kubernetes does not allow changes to the claim template of a StatefulSet. So the operator replaces the StatefulSet and
//! all claims that have no volume yet. It does not delete a claim that has a volume, because the volume may contain data.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity, step_without_status};
use crate::observed::Volume;
use crate::step::{ObjectGroup, Part, Step};
use crate::view::ClusterView;
use crate::{volume, volume_copies};

pub(crate) fn correct(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if record.cluster_id.is_some() || record.adopting {
        return None;
    }
    let bootstrapping = |text: &str| activity(Phase::Bootstrapping, Reason::Bootstrapping, text);
    let Some(workload) = &view.observed.workload else {
        // The old StatefulSet is gone, so it cannot create the claims again after the operator has deleted them.
        let mut volumes = view.observed.volumes.iter();
        let (ordinal, volume) = volumes.find(|(_, volume)| volume.is_pending())?;
        let message = "replacing volume claims that have no volume yet";
        return match volume.deleting {
            true => bootstrapping(message).wait(),
            false => bootstrapping(message).with(Step::DeleteVolume {
                ordinal: *ordinal,
                uid: volume.uid.clone(),
            }),
        };
    };
    let class_differs = workload.storage_class != view.observed.spec.storage.storage_class_name;
    let size_differs = workload.storage_request
        != volume::desired_size(&view.observed.spec, Some(record))
        && view.observed.volumes.values().any(Volume::is_pending);
    ((class_differs || size_differs) && !workload.foreign && !workload.deleting)
        .then(|| {
            bootstrapping("replacing the StatefulSet to change the storage class or the size")
        })?
        .with(Step::RecreateWorkload {
            uid: workload.uid.clone(),
        })
}

/// Replaces a claim that has no volume and has a size that the user has taken back. First corrects the StatefulSet, which then
/// creates the claim again.
pub(crate) fn replace_oversized_claim(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let workload = view
        .observed
        .workload
        .as_ref()
        .filter(|set| !set.foreign && !set.deleting)?;
    let desired = volume::desired_size(&view.observed.spec, Some(record));
    // If the record was lost, only the volumes show the size to which they have grown.
    let limit = desired.max(volume::smallest_capacity(view).unwrap_or(0));
    let (ordinal, volume) = view.observed.volumes.iter().find(|(_, volume)| {
        volume.is_pending()
            && volume.request > limit
            && !volume.deleting
            && !volume_copies::may_be_copy(volume)
    })?;
    let is_blind = record.cluster_id.is_some() && view.confirmed_members().is_none();
    if is_blind || view.is_postponed(ObjectGroup::Part(Part::Workload)) {
        return None;
    }
    step_without_status(match workload.storage_request > limit {
        true => Step::RecreateWorkload {
            uid: workload.uid.clone(),
        },
        false => Step::DeleteVolume {
            ordinal: *ordinal,
            uid: volume.uid.clone(),
        },
    })
}
