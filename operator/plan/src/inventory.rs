//! Records the volume of each member and the version that all members run, while the cluster is healthy. The operator
//! needs these facts later, for example to detect a lost volume.

use crate::decision::{Decision, step_without_status};
use crate::failure;
use crate::record::MemberPhase;
use crate::step::Step;
use crate::version;
use crate::view::ClusterView;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if !view.is_settled() {
        return None;
    }
    let mut updated = record.clone();
    for (ordinal, member) in &mut updated.members {
        let serves = view
            .member_at(*ordinal)
            .is_some_and(|member| view.serves(member));
        let is_replaced_soon = failure::copied_volume(view, *ordinal).is_some();
        if member.phase != MemberPhase::Voter || !serves || is_replaced_soon {
            continue;
        }
        // The member serves, so this volume contains its data.
        if let Some(volume) = view
            .volume(*ordinal)
            .filter(|volume| volume.bound && !volume.deleting)
        {
            member.volume_uid = Some(volume.uid.clone());
        }
    }
    if view.all_serve() && all_pods_match_spec(view) {
        let release = version::release_in_effect(&view.observed.spec, record);
        updated.version = Some(release.version.clone());
        // With a digest, a new version changes no template, so nothing has recorded it yet.
        updated.accepted_release = Some(release);
        updated.abandoned_release = None;
        updated.format_at_way_back = None;
    }
    (updated != *record)
        .then(|| Step::WriteRecord(Box::new(updated)))
        .and_then(step_without_status)
}

/// Whether all pods have the newest template, and that template matches the spec.
fn all_pods_match_spec(view: &ClusterView<'_>) -> bool {
    let spec_is_applied = !view.observed.drift.contains(&crate::step::Part::Workload);
    let template_is_processed = view
        .observed
        .workload
        .as_ref()
        .is_some_and(|workload| !workload.update_revision.is_empty());
    let members = view.member_records();
    // Every member must have a pod, except a stuck learner (one that has been down for a long time).
    let stuck_ordinal = view.stuck_learner().map(|(ordinal, _)| ordinal);
    let pods_are_updated = members.keys().all(|ordinal| match view.pod(*ordinal) {
        Some(pod) => !view.is_outdated(pod),
        None => stuck_ordinal == Some(*ordinal),
    });
    spec_is_applied && template_is_processed && pods_are_updated
}
