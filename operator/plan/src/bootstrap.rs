//! Forms the cluster. This happens only once: the record is written before the first pod starts, and a cluster
//! with a record is never formed again.
//!
//! All members form the cluster together from a list in the record. Later, a member with an empty directory
//! joins as a learner.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity, step_without_status};
use crate::observed::{Backup, MemberView, RestoreView};
use crate::record::{
    Bootstrap, FIRST_INCARNATION, MemberPhase, MemberRecord, Origin, Record, Release,
};
use crate::step::Step;
use crate::view::{ClusterView, STALL_TIMEOUT};
use crate::{adoption, deletion, own_backups, restore, volume};

/// The problem to report if the cluster needs to create an object, but an object of somebody else already has that name.
pub(crate) fn foreign_object(view: &ClusterView<'_>) -> Option<(Reason, String)> {
    let mut problems = view.observed.problems.iter();
    let found = problems.find(|problem| problem.reason == Reason::ObjectForeign)?;
    Some((found.reason, found.message.clone()))
}

/// Why the cluster must not be formed. A person must resolve this.
pub(crate) fn obstacle(view: &ClusterView<'_>) -> Option<(Reason, String)> {
    if let Some(existing) = &view.observed.record {
        let is_foreign = existing.record.uid != view.observed.cluster.uid;
        return is_foreign.then(|| {
            let name = &view.observed.cluster.name;
            let message = format!(
                "the ConfigMap {name}-members belongs to a former cluster of this name. Kubernetes deletes it with \
                 that cluster. If it stays, it was orphaned or a backup tool has restored it: set \
                 spec.bootstrap.adoptVolumes to true to continue with the volumes, or delete the ConfigMap"
            );
            (Reason::RecordForeign, message)
        });
    }
    let status = view.observed.status.as_ref();
    let cluster_id = status.and_then(|status| status.cluster_id.as_ref());
    if let Some(id) = cluster_id.filter(|_| !deletion::only_volumes_are_left(view)) {
        let name = &view.observed.cluster.name;
        let message = format!(
            "cluster {id} has been formed, but the ConfigMap {name}-members is gone. It is written again \
             once a quorum of the members answers. If no pod can start, set storage.whenDeleted to Retain, \
             delete the MainstayCluster, and create it again with bootstrap.adoptVolumes"
        );
        return Some((Reason::RecordLost, message));
    }
    let volumes: Vec<String> = view.observed.volumes.keys().map(u32::to_string).collect();
    if !volumes.is_empty() && !adoption::is_requested(view) {
        let name = &view.observed.cluster.name;
        let message = format!(
            "volumes data-{name}-N (N = {}) of a former cluster exist. To continue with their data, set \
             spec.bootstrap.adoptVolumes to true. To replace their data by a backup, run kubectl mainstay restore \
             {name} --replace-data. To start without data, give the cluster another name",
            volumes.join(", ")
        );
        return Some((Reason::VolumesFound, message));
    }
    if let Some(foreign) = foreign_object(view) {
        return Some(foreign);
    }
    if let Some(message) = volume::foreign_claim(view, 0..adoption::initial_pod_count(view)) {
        return Some((Reason::ObjectForeign, message));
    }
    let workload = view.observed.workload.as_ref()?;
    // `adoption::begin` replaces the StatefulSet.
    if adoption::is_requested(view) && workload.restored {
        return None;
    }
    let name = &view.observed.cluster.name;
    let message = format!(
        "the StatefulSet {name} exists, but the operator has no record of its members: give the cluster another \
         name, or delete only the StatefulSet: kubectl delete statefulset {name} --cascade=orphan"
    );
    Some((Reason::RecordLost, message))
}

/// A cluster that was created with `hibernated: true` is formed only when `hibernated` is set to `false`.
pub(crate) fn created_hibernated(view: &ClusterView<'_>) -> Option<Decision> {
    let is_hibernated = view.observed.spec.hibernated && view.observed.record.is_none();
    if !is_hibernated || obstacle(view).is_some() {
        return None;
    }
    let message = "the cluster is formed when hibernated is set to false";
    activity(Phase::Hibernated, Reason::Hibernated, message).wait()
}

/// Writes the first record.
pub(crate) fn create_record(view: &ClusterView<'_>) -> Option<Decision> {
    if view.record().is_some() {
        return None;
    }
    if let Some(decision) = adoption::rebuild(view) {
        return Some(decision);
    }
    if let Some((reason, message)) = obstacle(view) {
        return activity(Phase::Pending, reason, message)
            .stalled(reason)
            .wait();
    }
    if adoption::is_requested(view) {
        return adoption::begin(view);
    }
    let restore = match &view.observed.restore {
        RestoreView::None => None,
        RestoreView::Ready(source) => Some(source),
        RestoreView::Missing(why) => {
            return activity(Phase::Pending, Reason::BackupMissing, why.as_str())
                .stalled(Reason::BackupMissing)
                .wait();
        }
    };
    let refusal = restore.and_then(|_| restore::refuse_old_release(view));
    if let Some(refusal) = refusal.or_else(|| own_backups::guard_first_data(view)) {
        return Some(refusal);
    }
    let record = first_record(view, restore);
    let message = match &record.bootstrap.restore {
        None => format!("forming a cluster of {}", record.bootstrap.replicas),
        Some(_) => {
            "forming a cluster of one member from the backup; it grows afterwards".to_owned()
        }
    };
    activity_for(&record, message).with(Step::WriteRecord(Box::new(record.clone())))
}

/// A restored cluster starts with one member. The others join as learners and get the data from it.
pub(crate) fn first_record(view: &ClusterView<'_>, backup: Option<&Backup>) -> Record {
    let empty = Bootstrap {
        replicas: view.observed.spec.replicas,
        at: view.now(),
        empty: true,
        ..Bootstrap::default()
    };
    let (bootstrap, origin) = match backup {
        Some(backup) => (restore::bootstrap(view, backup), Origin::Restore),
        None => (empty, Origin::Bootstrap),
    };
    let mut record = Record {
        uid: view.observed.cluster.uid.clone(),
        // A standby refuses its clients anyway, and must keep the users of its source.
        closed: backup.is_some() && !bootstrap.standby,
        bootstrap,
        accepted_release: Some(Release::of(&view.observed.spec)),
        ..Record::default()
    };
    add_founders(view, &mut record, origin);
    record
}

/// Adds the members that form the cluster to the record.
pub(crate) fn add_founders(view: &ClusterView<'_>, record: &mut Record, origin: Origin) {
    let member = MemberRecord {
        incarnation: FIRST_INCARNATION,
        origin,
        is_replacement: false,
        phase: MemberPhase::Bootstrapping,
        since: view.now(),
        former_pod: None,
        member_id: None,
        volume_uid: None,
    };
    record.target = record.bootstrap.replicas;
    let ordinals = 0..record.target;
    record.last_incarnations = ordinals
        .clone()
        .map(|ordinal| (ordinal, FIRST_INCARNATION))
        .collect();
    record.members = ordinals.map(|ordinal| (ordinal, member.clone())).collect();
}

/// Waits until the members have formed the cluster, then records their ids.
pub(crate) fn confirm_formed(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if record.cluster_id.is_some() {
        return None;
    }
    if let Some(refusal) = record
        .restoring()
        .and_then(|_| restore::refuse_old_release(view))
    {
        return Some(refusal);
    }
    let all_members = view.confirmed_members().filter(|members| {
        let ordinals = record.members.keys();
        members.list.len() == record.members.len()
            && ordinals
                .into_iter()
                .all(|ordinal| view.member_at(*ordinal).is_some())
    });
    let Some(members) = all_members else {
        if let Some(message) = lost_volume_message(view, record) {
            return activity_for(record, message)
                .stalled(Reason::VolumeLost)
                .wait();
        }
        let activity = activity_for(record, progress_message(view, record));
        // Restoring a large backup takes long. So a restore has no time limit here; `finding.rs` reports its problems.
        let is_late =
            record.restoring().is_none() && view.time_since(record.bootstrap.at) > STALL_TIMEOUT;
        return if is_late {
            activity.stalled(Reason::MemberStalled).wait()
        } else {
            activity.wait()
        };
    };
    let id = members.cluster_id.to_string();
    let step = view.update_record(|record| {
        for (ordinal, member) in &mut record.members {
            member.member_id = view.member_at(*ordinal).map(|member| member.id.to_string());
            confirm_started(view, *ordinal, member);
        }
        record.cluster_id = Some(id.clone());
    });
    activity_for(record, format!("cluster {id} is formed")).with(step)
}

/// The message to report if a volume was lost with its node before the operator saw that the cluster is formed. The member on
/// that volume may have served requests already, so a person must decide whether the data was important.
fn lost_volume_message(view: &ClusterView<'_>, record: &Record) -> Option<String> {
    let mut ordinals = record.members.keys();
    let is_lost = |ordinal: &&u32| {
        view.volume(**ordinal)
            .is_some_and(|volume| volume.node_gone)
    };
    let name = view.observed.cluster.member(*ordinals.find(is_lost)?);
    Some(format!(
        "the volume of {name} is on a node that no longer exists, and the cluster cannot form without it: bring the \
         node back, or create a cluster with another name"
    ))
}

/// A member that answers becomes a voter in the record. From then on, an empty data directory means that the member has lost
/// its data.
fn confirm_started(view: &ClusterView<'_>, ordinal: u32, member: &mut MemberRecord) {
    let is_answering = member.id().is_some_and(|id| view.status(id).is_some());
    if member.is_forming() && is_answering {
        member.phase = MemberPhase::Voter;
        member.since = view.now();
        member.volume_uid = view.volume(ordinal).map(|volume| volume.uid.clone());
    }
}

/// Records members that started after the others had formed the cluster.
pub(crate) fn confirm_late_members(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    view.confirmed_members()?;
    let mut updated = record.clone();
    for (ordinal, member) in &mut updated.members {
        confirm_started(view, *ordinal, member);
    }
    (updated != *record)
        .then(|| Step::WriteRecord(Box::new(updated)))
        .and_then(step_without_status)
}

fn progress_message(view: &ClusterView<'_>, record: &Record) -> String {
    let pods = record
        .members
        .keys()
        .filter_map(|ordinal| view.pod(*ordinal));
    let running = pods.filter(|pod| pod.waiting.is_none()).count();
    let reasons = view
        .observed
        .probes
        .values()
        .filter_map(|probe| probe.reason.as_deref());
    let mut message = format!("{running} of {} pods run", record.members.len());
    if let Some(reason) = reasons.into_iter().next() {
        message.push_str("; a member says: ");
        message.push_str(reason);
    } else if let Some(reason) = why_unreachable(view) {
        message.push_str("; the operator cannot connect to the members: ");
        message.push_str(reason);
    }
    message
}

/// Why the operator cannot connect, although a member is ready. Usually a certificate is wrong.
fn why_unreachable<'a>(view: &ClusterView<'a>) -> Option<&'a str> {
    let is_ready = view.observed.probes.values().any(|probe| probe.ready);
    match &view.observed.members {
        MemberView::Unknown(reason) if is_ready => Some(reason),
        _ => None,
    }
}

fn activity_for(record: &Record, message: String) -> crate::decision::Activity {
    match record.bootstrap.restore {
        None => activity(Phase::Bootstrapping, Reason::Bootstrapping, message),
        Some(_) => activity(Phase::Restoring, Reason::Restoring, message),
    }
}
