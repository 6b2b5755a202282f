//! Replaces the data of a cluster, or of the volumes of a former cluster, by a backup. Only the annotation `REPLACE_DATA`
//! starts this. The resource, its Services and its certificates stay.
//!
//! A Job first restores the backup into a scratch directory, while the members serve. Only then do they stop. The old data may
//! be better than nothing, so it is deleted as late as possible (see [`OldDataPhase`]): the first volume when no pod is left,
//! the other volumes after the restored cluster serves. The first member gets a new volume, which can lie beside the backup.

use std::collections::BTreeMap;

use mainstay_operator_api::annotation::{BACKUP_CHECK, REPLACE_DATA, replace_data_of};
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::quantity::Bytes;
use mainstay_operator_api::status::BackupCheck;

use crate::backup_check::{self, Outcome};
use crate::decision::{Activity, Decision};
use crate::fault::{Fault, planted};
use crate::observed::{Backup, Pod, RestoreView};
use crate::record::{OldData, OldDataPhase, Record};
use crate::restore::restoring;
use crate::step::Step;
use crate::view::ClusterView;
use crate::{auth, bootstrap, objects, standby, version, volume, volume_copies};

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
    if let Some(why) = version::why_no_restore(view) {
        return refused(&why);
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
        RestoreView::Ready(backup) => {
            why_too_large(view, backup).map_or(Ok(backup), |why| refused(&why))
        }
        RestoreView::Missing(why) => Err((Reason::BackupMissing, why.clone())),
        RestoreView::None => refused("spec.bootstrap.restoreFrom names no backup"),
    }
}

/// The Job that verifies the backup has space of its own. The first member keeps the file and its content on one volume.
fn why_too_large(view: &ClusterView<'_>, backup: &Backup) -> Option<String> {
    let needed = backup.bytes?;
    let spec = &view.observed.spec;
    let available = volume::desired_size(spec, view.record()).max(spec.storage.max_bytes());
    (needed > available).then(|| {
        format!(
            "the restore needs volumes of at least {}. Raise storage.size, and request it again",
            Bytes(needed)
        )
    })
}

/// The check that must succeed before members stop, or before old data is deleted.
pub(crate) fn check_of_backup(view: &ClusterView<'_>) -> Option<BackupCheck> {
    let requested = request(view).and_then(|text| requested_record(view, text));
    let record = requested.as_ref().or(view.record())?;
    let old = record.old_data.as_ref()?;
    let keeps_data = old.phase == OldDataPhase::Stopping && !old.volumes.is_empty();
    let id = record.handled.get(REPLACE_DATA)?;
    let release = record.accepted_release.as_ref();
    (requested.is_some() || keeps_data).then(|| BackupCheck {
        id: id.clone(),
        backup: record.bootstrap.restore.clone(),
        version: release.map(|it| it.version.clone()),
        digest: release.and_then(|it| it.digest.clone()),
    })
}

/// The record with which the request would begin. `None` if it is refused.
fn requested_record(view: &ClusterView<'_>, request: &str) -> Option<Record> {
    let backup = check(view, request).ok()?;
    let volumes = view.observed.volumes.iter();
    let volumes = volumes.map(|(ordinal, volume)| (*ordinal, volume.uid.clone()));
    let mut record = new_record(view, backup, volumes.collect());
    record
        .handled
        .insert(REPLACE_DATA.to_owned(), request.to_owned());
    Some(record)
}

/// What a request waits for before the members stop.
pub(crate) fn waiting(view: &ClusterView<'_>) -> Option<Activity> {
    check_of_backup(view)?;
    wait_for_check(view).or_else(|| wait_for_nodes(view))
}

/// `None` if the backup is verified, or if nothing is requested.
fn wait_for_check(view: &ClusterView<'_>) -> Option<Activity> {
    let why = match backup_check::outcome(view, &check_of_backup(view)?) {
        _ if planted(Fault::ReplaceUnchecked) => return None,
        Outcome::Done => return None,
        Outcome::Running => {
            return Some(restoring(
                "a Job verifies the backup; no data has been deleted",
            ));
        }
        Outcome::Hindered(why) => format!("the backup cannot be verified yet: {why}. Correct that"),
        Outcome::Failed(why) => format!(
            "the backup cannot be restored: {why}. To try it again, remove the annotation {BACKUP_CHECK}. Restore another backup"
        ),
    };
    let message = format!(
        "no data has been deleted, because {why}, or withdraw the request: remove the annotation {REPLACE_DATA}"
    );
    Some(restoring(message).stalled(Reason::RestoreFailed))
}

/// Why a request is not carried out. The operator continues with its other work.
pub(crate) fn refusal(view: &ClusterView<'_>) -> Option<(Reason, String)> {
    if let Err(refusal) = check(view, request(view)?) {
        return Some(refusal);
    }
    let waiting = waiting(view)?;
    waiting.stalled.then_some((waiting.reason, waiting.message))
}

/// The rules continue while the backup is verified. Unless they report a step of their own, the status shows the check.
pub(crate) fn show_check(view: &ClusterView<'_>, decision: Option<Decision>) -> Option<Decision> {
    let reports_step = |it: &Decision| it.step.is_some() && it.activity.is_some();
    let is_running = |it: &Activity| !it.stalled && backup_check::wanted(view).is_some();
    match wait_for_check(view).filter(is_running) {
        Some(running) if !decision.as_ref().is_some_and(reports_step) => Some(Decision {
            step: decision.and_then(|it| it.step),
            activity: Some(running),
        }),
        _ => decision,
    }
}

/// Members that are about to stop are not changed: the spec may be meant for the restored data.
pub(crate) fn hold_changes(view: &ClusterView<'_>) -> Option<Decision> {
    show_check(view, None)
}

/// A pod on a node that does not answer never ends, so the restore could not follow the stop of the other members.
fn wait_for_nodes(view: &ClusterView<'_>) -> Option<Activity> {
    let advice = view.observed.pods.values().find_map(Pod::node_advice)?;
    let message = format!("the data is replaced when all pods can stop: {advice}");
    Some(restoring(message).stalled(Reason::MemberUnavailable))
}

pub(crate) fn begin(view: &ClusterView<'_>) -> Option<Decision> {
    let mut record = requested_record(view, request(view)?)?;
    if let Some(waiting) = waiting(view) {
        // Without a record, the next rule would form a cluster.
        return view.record().is_none().then(|| waiting.wait())?;
    }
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
    version::use_up_request(view, &mut former);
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
        OldDataPhase::Stopping => stop_pods(view).or_else(|| match wait_for_check(view) {
            _ if old.volumes.is_empty() => enter(view, OldDataPhase::Restoring),
            Some(waiting) => waiting.wait(),
            None => enter(view, OldDataPhase::Clearing),
        }),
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
            old.record = None;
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
    if let Some(waiting) = wait_for_nodes(view) {
        return waiting.wait();
    }
    let is_unprocessed = workload.is_some_and(|workload| workload.update_revision.is_empty());
    (is_unprocessed || !pods.is_empty()).then(|| stopping.wait())?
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
