//! Records when an enlargement of the volumes begins, completes or is cancelled. So one exit on a full volume causes only one
//! enlargement, even if the operator restarts.

use jiff::Timestamp;
use mainstay_operator_api::quantity::Bytes;

use crate::decision::{Decision, step_without_status};
use crate::record::VolumeGrowth;
use crate::step::Step;
use crate::view::{ClusterView, STALL_TIMEOUT};
use crate::volume;

/// Kubernetes lowers the request of a claim only to a size above its capacity. This is the difference, in bytes.
const ABOVE_CAPACITY: u64 = 1 << 20;

fn in_progress<'a>(view: &ClusterView<'a>) -> Option<&'a VolumeGrowth> {
    let growth = view.record()?.growth.as_ref();
    growth.filter(|growth| growth.completed.is_none())
}

pub(crate) fn is_in_progress(view: &ClusterView<'_>) -> bool {
    in_progress(view).is_some()
}

/// Whether an enlargement to this size is in progress.
pub(crate) fn has_begun(view: &ClusterView<'_>, bytes: u64) -> bool {
    in_progress(view).is_some_and(|growth| growth.bytes == bytes)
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
            requested: bytes == view.observed.spec.storage.bytes(),
            started: Some(view.now()),
            completed: None,
            previous,
        });
    })
}

/// Records that the enlargement is complete, once all volumes have the desired size. A member that has exited on a full volume
/// until then must not cause another enlargement.
pub(crate) fn complete(view: &ClusterView<'_>) -> Option<Step> {
    let growth = in_progress(view)?;
    let desired = volume::desired_size(&view.observed.spec, view.record());
    let mut volumes = volume::growable_volumes(view).into_values();
    let is_complete =
        volumes.all(|volume| volume.request >= desired && volume.capacity >= volume.request);
    // The time of an exit comes from the clock of a node, which can be ahead of the operator's clock.
    let pods = view.observed.pods.values();
    let exits = pods.filter_map(|pod| pod.out_of_disk);
    let growth = VolumeGrowth {
        completed: Some(exits.fold(view.now(), Timestamp::max)),
        previous: None,
        ..*growth
    };
    is_complete.then(|| view.update_record(|record| record.growth = Some(growth)))
}

/// Cancels an enlargement that the spec no longer wants: `storage.size` is lower again, or `storage.maxSize` is lower and no
/// volume has grown yet. First lowers the requests of the claims that have not grown.
pub(crate) fn cancel(view: &ClusterView<'_>) -> Option<Decision> {
    let growth = in_progress(view)?;
    let (storage, previous) = (&view.observed.spec.storage, growth.previous.as_deref());
    // New claims must still get the size of the previous enlargement, whatever the spec says.
    let size = storage
        .bytes()
        .max(previous.map_or(0, |previous| previous.bytes));
    let volumes = volume::growable_volumes(view);
    let has_grown = volumes
        .values()
        .any(|volume| volume.capacity >= growth.bytes);
    let continues = !growth.requested && (growth.bytes <= storage.max_bytes() || has_grown);
    if growth.bytes <= size || continues {
        return None;
    }
    let still_grows = volumes.values().any(|volume| volume.capacity < size);
    let lowering = volumes.into_iter().find_map(|(ordinal, volume)| {
        let to = size.max(volume.capacity.saturating_add(ABOVE_CAPACITY));
        // The request is lower than `growth.bytes` if an earlier correction was wrong too.
        let is_ours = volume.request <= growth.bytes && !volume.awaits_pod;
        let uid = volume.uid.clone();
        (is_ours && to < volume.request).then_some(Step::GrowVolume { ordinal, uid, to })
    });
    // Kubernetes before 1.32 refuses a lower request.
    let lowering = lowering.filter(|_| !volume::is_growth_refused(view));
    step_without_status(lowering.unwrap_or_else(|| match still_grows {
        // In one step, so that the record always covers the requests of the claims.
        true => begin(view, size),
        false => view.update_record(|record| record.growth = previous.cloned()),
    }))
}

/// The message for volumes that Kubernetes has not enlarged in time.
pub(crate) fn why_stalled(view: &ClusterView<'_>) -> Option<String> {
    let growth = in_progress(view).filter(|_| !view.observed.pods.is_empty())?;
    let is_late = growth
        .started
        .is_none_or(|started| view.time_since(started) > STALL_TIMEOUT);
    let progress = volume::resizing_message(view).filter(|_| is_late)?;
    Some(format!(
        "{progress} to {}, and this takes too long: see the events of the PersistentVolumeClaims. Some storage drivers \
         enlarge a volume only while no pod uses it: then set hibernated to true for a while. To cancel the enlargement, \
         set the previous storage.size and storage.maxSize again",
        Bytes(growth.bytes)
    ))
}
