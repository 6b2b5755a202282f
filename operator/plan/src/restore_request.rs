//! Replaces the data of a cluster, or of the volumes of a former cluster, by a backup. Only the annotation `REPLACE_DATA`
//! starts this. The resource, its Services and its certificates stay.
//!
//! The old data may be better than nothing, so it is deleted as late as possible (see [`OldDataPhase`]): the first volume after
//! the backup was fetched and verified, the other volumes after the restored cluster serves.

use std::collections::BTreeMap;

use mainstay_operator_api::annotation::{REPLACE_DATA, replace_data_of};
use mainstay_operator_api::condition::Reason;

use crate::decision::Decision;
use crate::fault::{Fault, planted};
use crate::observed::{Backup, Pod, RestoreView};
use crate::record::{OldData, OldDataPhase, Record};
use crate::restore::restoring;
use crate::step::Step;
use crate::view::ClusterView;
use crate::{
    auth, bootstrap, objects, restore_space, rollout, standby, version, volume, volume_copies,
    volume_growth,
};

/// The value of the annotation, if it is for this resource and has not been handled.
fn request<'a>(view: &ClusterView<'a>) -> Option<&'a String> {
    let cluster = &view.observed.cluster;
    let text = cluster.annotations.get(REPLACE_DATA)?;
    let is_handled = view
        .record()
        .is_some_and(|record| record.handled.get(REPLACE_DATA) == Some(text));
    (text.split('/').next() == Some(&cluster.uid) && !is_handled).then_some(text)
}

/// The backup for a request, or why the restore cannot begin.
fn check<'a>(view: &ClusterView<'a>, request: &str) -> Result<&'a Backup, (Reason, String)> {
    let (observed, cluster) = (view.observed, &view.observed.cluster);
    let refused = |why: &str| {
        Err((
            Reason::RestoreRefused,
            format!("the data is not replaced: {why}"),
        ))
    };
    let cluster_id = observed
        .status
        .as_ref()
        .and_then(|status| status.cluster_id.as_deref());
    if request != replace_data_of(&cluster.uid, cluster.generation, cluster_id) {
        return refused(&format!(
            "the spec or the cluster has changed since the request. Request the restore again, or remove the annotation {REPLACE_DATA}"
        ));
    }
    if observed.spec.paused || observed.spec.hibernated {
        return refused("the cluster is paused or hibernated");
    }
    if let Some(why) = standby::why_data_must_stay(view) {
        return refused(why);
    }
    let has_foreign_record = observed.record.is_some() && view.record().is_none();
    let has_foreign_objects = observed
        .workload
        .as_ref()
        .is_some_and(|set| set.foreign || set.restored)
        || bootstrap::foreign_object(view).is_some()
        || observed.foreign_volumes.contains(&0)
        || !observed.adoptable_volumes.is_empty()
        || observed
            .volumes
            .values()
            .any(volume_copies::has_unknown_origin);
    if has_foreign_record || has_foreign_objects {
        return refused(
            "objects or volumes with the names of this cluster may belong to something else",
        );
    }
    if !volume::members_with_deleted_claims(view).is_empty() {
        return refused(
            "somebody has deleted claims, so Kubernetes would delete their data before the backup is verified",
        );
    }
    match &observed.restore {
        RestoreView::Ready(backup) => Ok(backup),
        RestoreView::Missing(why) => Err((Reason::BackupMissing, why.clone())),
        RestoreView::None => refused("spec.bootstrap.restoreFrom names no backup"),
    }
}

/// Why a request is not carried out. The operator continues with its other work.
pub(crate) fn refusal(view: &ClusterView<'_>) -> Option<(Reason, String)> {
    check(view, request(view)?).err()
}

pub(crate) fn begin(view: &ClusterView<'_>) -> Option<Decision> {
    let request = request(view)?;
    let backup = check(view, request).ok()?;
    let volumes = view.observed.volumes.iter();
    let volumes = volumes.map(|(ordinal, volume)| (*ordinal, volume.uid.clone()));
    let mut record = new_record(view, backup, volumes.collect());
    record
        .handled
        .insert(REPLACE_DATA.to_owned(), request.clone());
    if let Some(old) = &mut record.old_data {
        old.record = view.record().and_then(|current| match &current.old_data {
            // The earlier request has failed.
            Some(earlier) if current.cluster_id.is_none() => earlier.record.clone(),
            _ => Some(Box::new(current.clone())),
        });
    }
    restoring("stopping the members to replace their data by the backup")
        .with(Step::WriteRecord(Box::new(record)))
}

/// The record of a cluster that has found no data to adopt. It deletes no volume.
pub(crate) fn on_empty_volumes(view: &ClusterView<'_>, backup: &Backup) -> Record {
    new_record(view, backup, BTreeMap::new())
}

/// Keeps what the present record says about certificates, volumes and requests.
fn new_record(view: &ClusterView<'_>, backup: &Backup, volumes: BTreeMap<u32, String>) -> Record {
    let old = view.record().cloned().unwrap_or_default();
    let now = u64::try_from(view.now().as_second()).unwrap_or(0);
    let mut record = Record {
        old_data: Some(OldData {
            phase: OldDataPhase::Stopping,
            volumes,
            record: None,
        }),
        // No member may continue with old data.
        incarnation_floor: old
            .last_incarnations
            .into_values()
            .fold(now.max(old.incarnation_floor), u64::max),
        recoveries: old.recoveries,
        rotation: old.rotation,
        client_ca_change: old.client_ca_change,
        growth: old.growth,
        handled: old.handled,
        ..bootstrap::first_record(view, Some(backup))
    };
    version::keep_release(view, &mut record);
    // The backup may have another password.
    record
        .handled
        .entry(auth::ROOT_SECRET.to_owned())
        .and_modify(String::clear);
    let incarnation = record.begin_incarnation(0);
    record
        .members
        .values_mut()
        .for_each(|member| member.incarnation = incarnation);
    record
}

/// Continues with the old data if a person removes the annotation before a volume is deleted.
pub(crate) fn cancel(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let mut former = record.old_data.as_ref()?.record.clone()?;
    former.growth.clone_from(&record.growth);
    version::keep_handled_request(record, &mut former);
    if view.observed.cluster.annotations.contains_key(REPLACE_DATA) {
        return None;
    }
    restoring("the request was removed: continuing with the old data")
        .with(Step::WriteRecord(former))
}

/// Runs until the first member can restore the backup. Meanwhile no other rule changes pods or members.
pub(crate) fn resume(view: &ClusterView<'_>) -> Option<Decision> {
    let old = view.record()?.old_data.as_ref()?;
    let first_volume = view
        .volume(0)
        .filter(|volume| old.volumes.get(&0) == Some(&volume.uid));
    match old.phase {
        OldDataPhase::Stopping => stop_pods(view).or_else(|| match old.volumes.is_empty() {
            true => enter(view, OldDataPhase::Restoring),
            false => enter(view, OldDataPhase::Checking),
        }),
        OldDataPhase::Checking => {
            // A pod cannot start on such a volume, and its data is lost in any case.
            let is_lost = view
                .volume(0)
                .is_some_and(|volume| volume.lost || volume.node_gone || volume.deleting);
            let has_fetched = view
                .pod(0)
                .is_some_and(|pod| pod.has_fetched && !view.is_outdated(pod));
            match is_lost || has_fetched || planted(Fault::ReplaceUnchecked) {
                true => enter(view, OldDataPhase::Clearing),
                false => fetch_backup(view),
            }
        }
        OldDataPhase::Clearing => stop_pods(view).or_else(|| match first_volume {
            None => enter(view, OldDataPhase::Restoring),
            Some(volume) if volume.deleting => {
                restoring("the first volume is being deleted").wait()
            }
            Some(volume) => delete_volume(0, &volume.uid),
        }),
        OldDataPhase::Restoring => None,
    }
}

fn enter(view: &ClusterView<'_>, phase: OldDataPhase) -> Option<Decision> {
    restoring("replacing the data by the backup").with(view.update_record(|record| {
        if let Some(old) = &mut record.old_data {
            old.phase = phase;
            old.record.take_if(|_| phase > OldDataPhase::Checking);
        }
    }))
}

/// `None` when no pod exists.
fn stop_pods(view: &ClusterView<'_>) -> Option<Decision> {
    let stopping = restoring("stopping the pods to replace the data by the backup");
    let (workload, pods) = (view.observed.workload.as_ref(), &view.observed.pods);
    if workload.is_some_and(|workload| workload.foreign) {
        return objects::apply_workload(view);
    }
    if workload.is_some_and(|workload| workload.replicas > 0) {
        return stopping.with(Step::ScaleWorkload { replicas: 0 });
    }
    // Without a StatefulSet, nobody else stops the pods.
    let left = pods
        .iter()
        .find(|(_, pod)| pod.node_gone || workload.is_none() && !pod.deleting);
    if let Some((ordinal, pod)) = left {
        return stopping.with(Step::DeletePod {
            ordinal: *ordinal,
            uid: pod.uid.clone(),
            force: pod.node_gone,
        });
    }
    if let Some(advice) = pods.values().find_map(Pod::node_advice) {
        return restoring(format!("a pod cannot stop: {advice}"))
            .stalled(Reason::MemberUnavailable)
            .wait();
    }
    let is_unprocessed = workload.is_some_and(|workload| workload.update_revision.is_empty());
    (is_unprocessed || !pods.is_empty()).then(|| stopping.wait())?
}

/// Starts the first pod on its old volume, only to fetch the backup.
fn fetch_backup(view: &ClusterView<'_>) -> Option<Decision> {
    let checking = restoring("verifying the backup; no data has been deleted yet");
    let decision = objects::apply_workload(view)
        .or_else(|| volume_growth::cancel(view))
        .or_else(|| restore_space::enlarge(view))
        .or_else(|| objects::scale_workload(view))
        .or_else(|| rollout::replace_stuck_pods(view))
        .or_else(|| volume::grow_full_volumes(view));
    match decision {
        Some(Decision { step, activity }) => Some(Decision {
            step,
            activity: activity.or(Some(checking)),
        }),
        None => checking.wait(),
    }
}

/// Deletes the other old volumes when the restored cluster serves. This happens before members are added.
pub(crate) fn finish(view: &ClusterView<'_>) -> Option<Decision> {
    let old = view.record()?.old_data.as_ref()?;
    view.confirmed_members()?;
    let mut volumes = view.observed.volumes.iter();
    match volumes
        .find(|(ordinal, volume)| old.volumes.get(ordinal) == Some(&volume.uid) && !volume.deleting)
    {
        Some((ordinal, volume)) => delete_volume(*ordinal, &volume.uid),
        None => restoring("the data is replaced")
            .with(view.update_record(|record| record.old_data = None)),
    }
}

fn delete_volume(ordinal: u32, uid: &str) -> Option<Decision> {
    let uid = uid.to_owned();
    restoring("deleting a volume with the old data").with(Step::DeleteVolume { ordinal, uid })
}
