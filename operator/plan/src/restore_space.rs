//! A restore needs space for the file of the backup and for the restored data on one volume. If the volume is too small,
//! the operator stops the member, enlarges the volume, and starts the member again.
//!
//! The pod must stop because some storage drivers enlarge a volume only while no pod uses it. Stopping is safe, because the
//! member has no data yet.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::quantity::Bytes;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::observed::Probe;
use crate::step::Step;
use crate::view::ClusterView;
use crate::{volume, volume_growth};

/// The member that restores a backup. Until the restore is complete, the cluster has no other member.
fn restoring_member(view: &ClusterView<'_>) -> Option<u32> {
    let record = view.record().filter(|record| !record.hibernated)?;
    record.restoring()?;
    record.members.keys().next().copied()
}

fn lacks_space(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let probe = view.observed.probes.get(&ordinal);
    let pod = view.pod(ordinal);
    probe.is_some_and(Probe::lacks_space_to_restore)
        || pod.is_some_and(|pod| pod.lacks_space_to_fetch)
}

/// The member that has too little space to restore its backup, although its volume already has the desired size.
pub(crate) fn member_without_space(view: &ClusterView<'_>) -> Option<u32> {
    let ordinal = restoring_member(view)?;
    let is_too_small = lacks_space(view, ordinal) && volume::has_desired_size(view, ordinal);
    is_too_small.then_some(ordinal)
}

/// Enlarges the volume while the pod is stopped. Then `objects::scale_workload` starts the pod again.
pub(crate) fn enlarge(view: &ClusterView<'_>) -> Option<Decision> {
    let ordinal = restoring_member(view)?;
    let workload = view.observed.workload.as_ref()?;
    let volume = view
        .volume(ordinal)
        .filter(|volume| volume.bound && !volume.node_gone)?;
    if volume.deleting {
        return release_deleted_claim(view, ordinal, workload.replicas);
    }
    let desired = volume::desired_size(&view.observed.spec, view.record());
    let has_grown = volume.capacity >= volume.request.min(desired) || volume.awaits_pod;
    if volume.request >= desired && has_grown {
        return None;
    }
    let name = view.observed.cluster.member(ordinal);
    let resizing = |text: &str| {
        let message = format!("{name}: {text}");
        activity(Phase::Restoring, Reason::Resizing, message)
    };
    if workload.replicas > 0 {
        // Stop the pod only if the restore has failed for lack of space. Otherwise the restore continues while the volume
        // grows.
        return lacks_space(view, ordinal)
            .then(|| {
                resizing("its volume is too small for the backup; stopping the pod to enlarge it")
            })?
            .with(Step::ScaleWorkload { replicas: 0 });
    }
    if view.pod(ordinal).is_some() {
        return resizing("its pod is stopping; then its volume is enlarged").wait();
    }
    if volume.request < desired {
        let text = format!("enlarging its volume to {}", Bytes(desired));
        if !volume_growth::has_begun(view, desired) {
            return resizing(&text).with(volume_growth::begin(view, desired));
        }
        return resizing(&text).with(Step::GrowVolume {
            ordinal,
            uid: volume.uid.clone(),
            to: desired,
        });
    }
    let text = format!(
        "its volume is being enlarged, then the restore starts again. If this takes long, see the events of \
         PersistentVolumeClaim data-{name}"
    );
    resizing(&text).wait()
}

/// A claim that is marked for deletion cannot be enlarged, and Kubernetes keeps it until its pod stops. So the operator stops
/// the pod if the restore has failed for lack of space. The next pod gets a new claim.
fn release_deleted_claim(view: &ClusterView<'_>, ordinal: u32, replicas: u32) -> Option<Decision> {
    let name = view.observed.cluster.member(ordinal);
    let message = format!(
        "{name}: somebody has deleted PersistentVolumeClaim data-{name}. The restore starts again on a new volume when \
         the pod has stopped and the claim is gone"
    );
    let restoring = activity(Phase::Restoring, Reason::Restoring, message);
    if replicas == 0 {
        return restoring.wait();
    }
    lacks_space(view, ordinal).then(|| restoring.with(Step::ScaleWorkload { replicas: 0 }))?
}
