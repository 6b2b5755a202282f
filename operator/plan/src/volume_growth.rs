//! Records when an enlargement of the volumes begins, completes or is cancelled. So one exit on a full volume causes only one
//! enlargement, even if the operator restarts.

use jiff::Timestamp;

use crate::decision::{Decision, step_without_status};
use crate::record::VolumeGrowth;
use crate::step::Step;
use crate::view::ClusterView;
use crate::volume;

fn in_progress<'a>(view: &ClusterView<'a>) -> Option<&'a VolumeGrowth> {
    let growth = view.record()?.growth.as_ref();
    growth.filter(|growth| growth.completed.is_none())
}

pub(crate) fn is_in_progress(view: &ClusterView<'_>) -> bool {
    in_progress(view).is_some()
}

/// When an enlargement was last completed.
pub(crate) fn last_completed(view: &ClusterView<'_>) -> Option<Timestamp> {
    let growth = view.record()?.growth.as_ref()?;
    growth
        .completed
        .or_else(|| growth.previous.as_ref()?.completed)
}

/// Records that the operator is enlarging the volumes to this size.
pub(crate) fn begin(view: &ClusterView<'_>, bytes: u64) -> Step {
    view.update_record(|record| {
        let previous = match record.growth.take() {
            Some(growth) if growth.completed.is_none() => growth.previous,
            completed => completed.map(Box::new),
        };
        record.growth = Some(VolumeGrowth {
            bytes,
            completed: None,
            previous,
        });
    })
}

/// Records that the enlargement is complete, once all volumes have the desired size. A member that has exited on a full volume
/// until then must not cause another enlargement.
pub(crate) fn complete(view: &ClusterView<'_>) -> Option<Step> {
    let bytes = in_progress(view)?.bytes;
    let desired = volume::desired_size(&view.observed.spec, view.record());
    let mut volumes = volume::growable_volumes(view).into_values();
    let is_complete =
        volumes.all(|volume| volume.request >= desired && volume.capacity >= volume.request);
    // The time of an exit comes from the clock of a node, which can be ahead of the operator's clock.
    let pods = view.observed.pods.values();
    let exits = pods.filter_map(|pod| pod.out_of_disk);
    let growth = VolumeGrowth {
        bytes,
        completed: Some(exits.fold(view.now(), Timestamp::max)),
        previous: None,
    };
    is_complete.then(|| view.update_record(|record| record.growth = Some(growth)))
}

/// Cancels an automatic enlargement if the spec no longer allows it and no claim has the new size yet. Without this rule, an
/// enlargement that the storage class refuses would be reported for ever, even after `storage.maxSize` was removed.
pub(crate) fn cancel(view: &ClusterView<'_>) -> Option<Decision> {
    let growth = in_progress(view)?;
    let previous = growth.previous.as_deref();
    // New claims must still get the size of the previous enlargement, whatever the spec says.
    let previous_size = previous.map_or(0, |previous| previous.bytes);
    let limit = view.observed.spec.storage.max_bytes().max(previous_size);
    let mut volumes = view.observed.volumes.values();
    if growth.bytes <= limit || volumes.any(|volume| volume.request >= growth.bytes) {
        return None;
    }
    step_without_status(view.update_record(|record| record.growth = previous.cloned()))
}
