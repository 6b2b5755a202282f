//! Lets users correct the storage class of a cluster that has not formed yet.
//!
//! Kubernetes does not allow changes to the claim template of a StatefulSet. So the operator replaces the StatefulSet and
//! all claims that have no volume yet. It does not delete a claim that has a volume, because the volume may contain data.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::step::Step;
use crate::view::ClusterView;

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
    (class_differs && !workload.foreign && !workload.deleting)
        .then(|| bootstrapping("replacing the StatefulSet to change the storage class"))?
        .with(Step::RecreateWorkload {
            uid: workload.uid.clone(),
        })
}
