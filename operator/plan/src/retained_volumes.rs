//! Keeps the old volume of a stranded member until its successor has caught up.
//!
//! The successor needs the name of the claim, so only the PersistentVolume can stay. The operator sets its reclaim policy to
//! `Retain`, and labels it in the same write. That label is all that the operator remembers, so it finds the volume again
//! after a restore or the loss of its record.

use crate::decision::{Decision, step_without_status};
use crate::fault::{Fault, planted};
use crate::observed::{Reclaim, RetainedVolume};
use crate::step::Step;
use crate::view::ClusterView;

/// The step that lets the volume of a member outlive its claim. `None` if it does so already, or if the operator cannot change it.
pub(crate) fn retain(view: &ClusterView<'_>, ordinal: u32) -> Option<Step> {
    let volume = view.volume(ordinal)?.backing.as_ref()?;
    (volume.reclaim == Reclaim::Deleted && !planted(Fault::DropOldVolume)).then(|| {
        Step::RetainVolume {
            name: volume.name.clone(),
            version: volume.version.clone(),
        }
    })
}

/// Gives a volume its policy `Delete` back when its ordinal has a voter that serves, or no member any more. Kubernetes then
/// deletes the volume, unless the old member has come back and still uses it.
pub(crate) fn release_unneeded(view: &ClusterView<'_>) -> Option<Decision> {
    let members = view.member_records();
    let mut volumes = view.observed.retained_volumes.iter();
    let unneeded = volumes.find(|volume| {
        !members.contains_key(&volume.ordinal) || view.is_serving_voter(volume.ordinal)
    });
    step_without_status(release(unneeded?))
}

pub(crate) fn release(volume: &RetainedVolume) -> Step {
    Step::ReleaseVolume {
        name: volume.name.clone(),
        version: volume.version.clone(),
    }
}

/// Advice for a new member that finds no node. With a fixed set of local disks, the old volume may occupy the only disk.
pub(crate) fn advice(view: &ClusterView<'_>, ordinal: u32) -> Option<String> {
    let mut volumes = view.observed.retained_volumes.iter();
    let name = &volumes.find(|volume| volume.ordinal == ordinal)?.name;
    Some(format!(
        "Its old PersistentVolume stays until it has caught up. If it needs the disk of that volume: kubectl patch pv \
         {name} -p '{{\"spec\":{{\"persistentVolumeReclaimPolicy\":\"Delete\"}}}}'"
    ))
}
