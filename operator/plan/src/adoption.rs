//! Creates the record of a cluster that exists already. The planner finds out what the record must contain from:
//!
//! - the volumes of a deleted cluster, if the spec has `bootstrap.adoptVolumes`,
//! - the volumes of a cluster with deletion protection, after Kubernetes has deleted its other objects,
//! - the members of a running cluster whose record was lost.
//!
//! The volumes may also come from a backup tool, or from another Kubernetes cluster. Then claims can lack the labels of the
//! operator, and an old StatefulSet can exist. If the pods of that StatefulSet run and are members of the cluster, they keep
//! running.
//!
//! A member only continues with its data if its intent contains the incarnation of that data. The operator asks the
//! members for this incarnation: with the intent `hold`, a member reports what its volume contains. Then the members start and
//! find each other, as after any restart. When they have a quorum, the operator compares the record with the member list.

mod member_list;

use std::collections::{BTreeMap, BTreeSet};

use mainstay_ids::{ClusterId, MemberId};
use mainstay_operator_api::annotation::ADOPTED_LABEL;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

pub(crate) use self::member_list::compare;
use self::member_list::{copy_member_list, incarnation_of};
use crate::decision::{Activity, Decision, activity};
use crate::observed::{DataIdentity, Members, RestoreView};
use crate::quorum::{self, Quorum};
use crate::record::{
    Bootstrap, FIRST_INCARNATION, MemberPhase, MemberRecord, Origin, Record, Release,
};
use crate::step::Step;
use crate::view::{ClusterView, STALL_TIMEOUT};
use crate::{bootstrap, deletion, own_backups, recovery, restore_request, volume_copies};

/// The ordinals of all members are below this number. The spec does not allow a cluster with that many members.
pub(crate) const MAX_ORDINALS: u32 = 32;

fn adopting(message: impl Into<String>) -> Activity {
    activity(Phase::Bootstrapping, Reason::Adopting, message)
}

/// Whether a cluster without a record must begin with the data on existing volumes.
pub(crate) fn is_requested(view: &ClusterView<'_>) -> bool {
    let adopts = view.observed.spec.adopts_volumes() || deletion::only_volumes_are_left(view);
    adopts && last_volume(view).is_some()
}

/// The highest ordinal that has a volume. Ignores claims such as `data-<cluster>-4000000000`, which users can create but which
/// belong to no member.
fn last_volume(view: &ClusterView<'_>) -> Option<u32> {
    let labelled = view.observed.volumes.keys();
    let ordinals = labelled.chain(view.observed.adoptable_volumes.keys());
    let ordinals = ordinals.copied();
    ordinals.filter(|ordinal| *ordinal < MAX_ORDINALS).max()
}

/// The number of pods that a new cluster starts with.
pub(crate) fn initial_pod_count(view: &ClusterView<'_>) -> u32 {
    let last_adopted = last_volume(view).filter(|_| is_requested(view));
    let adopted_count = last_adopted.map_or(0, |last| last + 1);
    adopted_count.max(view.observed.spec.replicas)
}

/// Labels the claims that a person has created, because the operator finds claims by their labels. Then replaces the
/// StatefulSet of the former cluster.
fn prepare(view: &ClusterView<'_>) -> Option<Decision> {
    let mut unlabelled = view.observed.adoptable_volumes.range(..MAX_ORDINALS);
    if let Some((ordinal, uid)) = unlabelled.next() {
        let name = view.observed.cluster.member(*ordinal);
        let step = Step::LabelVolume {
            ordinal: *ordinal,
            uid: uid.clone(),
            labels: BTreeMap::from([(ADOPTED_LABEL.to_owned(), "true".to_owned())]),
        };
        return adopting(format!("taking over the volume data-{name}")).with(step);
    }
    let workload = view.observed.workload.as_ref()?;
    if workload.deleting {
        return adopting("the StatefulSet of the former cluster is being deleted").wait();
    }
    let uid = workload.uid.clone();
    adopting("replacing the StatefulSet of the former cluster; its pods and volumes stay")
        .with(Step::RecreateWorkload { uid })
}

/// The first record of a cluster that adopts volumes: every member has the intent `hold` and reports its data.
pub(crate) fn begin(view: &ClusterView<'_>) -> Option<Decision> {
    if let Some(preparation) = prepare(view) {
        return Some(preparation);
    }
    let last = last_volume(view)?;
    let mut record = empty_record(view);
    record.recoveries = recovery::first_number(view);
    record.members = (0..=last)
        .map(|ordinal| {
            (
                ordinal,
                adopted_member(view, MemberPhase::Identifying, FIRST_INCARNATION),
            )
        })
        .collect();
    record.target = last + 1;
    let message = "starting the members to find out what the volumes of the former cluster contain";
    adopting(message).with(Step::WriteRecord(Box::new(record)))
}

/// The members of a cluster without a record. `None` if no quorum answers, or if the status of the MainstayCluster does not
/// have the cluster id that the members report.
pub(crate) fn members_without_record<'a>(view: &ClusterView<'a>) -> Option<&'a Members> {
    let known_id = view.observed.status.as_ref()?.cluster_id.as_ref()?;
    let members = view.confirmed_members();
    members.filter(|members| *known_id == members.cluster_id.to_string())
}

/// Writes a lost record again, if a quorum of the members answers.
pub(crate) fn rebuild(view: &ClusterView<'_>) -> Option<Decision> {
    if view.observed.record.is_some() {
        return None;
    }
    let status = view.observed.status.as_ref()?;
    let members = members_without_record(view)?;
    // An intent with a wrong incarnation would stop a running member. So wait if a member answers but its probe has failed.
    let has_unknown_incarnation = |ordinal: u32| {
        let listed = view
            .member_at(ordinal)
            .filter(|listed| view.status(listed.id).is_some());
        listed.is_some_and(|listed| incarnation_of(view, ordinal, listed, None).is_none())
    };
    if (0..MAX_ORDINALS).any(has_unknown_incarnation) {
        return None;
    }
    let mut record = empty_record(view);
    record.cluster_id = Some(members.cluster_id.to_string());
    record.recoveries = status.recoveries;
    record.version.clone_from(&status.version);
    if let Some(version) = &status.version {
        let spec = &view.observed.spec;
        record.accepted_release = Some(Release {
            version: version.clone(),
            // With another version, the digest names another image, which may have been refused.
            digest: spec
                .image
                .digest
                .clone()
                .filter(|_| spec.version == *version),
        });
    }
    copy_member_list(view, &mut record);
    let message = "writing the record of the members again, because it was lost";
    adopting(message).with(Step::WriteRecord(Box::new(record)))
}

fn empty_record(view: &ClusterView<'_>) -> Record {
    let status = view.observed.status.as_ref();
    let had_record = status.is_some_and(|status| status.cluster_id.is_some());
    let annotations = &view.observed.cluster.annotations;
    Record {
        uid: view.observed.cluster.uid.clone(),
        bootstrap: Bootstrap {
            replicas: view.observed.spec.replicas,
            at: view.now(),
            ..Bootstrap::default()
        },
        // Higher than any incarnation that a member can have had.
        incarnation_floor: u64::try_from(view.now().as_second()).unwrap_or(0),
        accepted_release: Some(Release::of(&view.observed.spec)),
        // Annotations can request actions. If the record was lost, the operator does not know which of these requests it has
        // already carried out, so it treats all of them as done.
        handled: match had_record {
            true => annotations.clone(),
            false => BTreeMap::new(),
        },
        adopting: true,
        ..Record::default()
    }
}

fn adopted_member(view: &ClusterView<'_>, phase: MemberPhase, incarnation: u64) -> MemberRecord {
    MemberRecord {
        incarnation,
        origin: Origin::Adopted,
        is_replacement: false,
        phase,
        since: view.now(),
        former_pod: None,
        member_id: None,
        volume_uid: None,
    }
}

/// What a volume contains, as its member reports.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contents {
    NotReported,
    Empty,
    /// The member id and the identity of the data.
    Data(MemberId, DataIdentity),
}

fn contents(view: &ClusterView<'_>, ordinal: u32) -> Contents {
    let Some(probe) = view.observed.probes.get(&ordinal) else {
        return Contents::NotReported;
    };
    match probe.data {
        Some(data) => Contents::Data(probe.id, data),
        None if probe.is_held() && probe.id == MemberId::NONE => Contents::Empty,
        None => Contents::NotReported,
    }
}

fn unidentified_members(record: &Record) -> Vec<u32> {
    let members = record.members.iter();
    let unidentified = members.filter(|(_, member)| member.phase == MemberPhase::Identifying);
    unidentified.map(|(ordinal, _)| *ordinal).collect()
}

/// Lets members continue with their data after they have reported what their volumes contain.
pub(crate) fn identify(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let unidentified = unidentified_members(record);
    let mut data_by_ordinal = BTreeMap::new();
    for ordinal in &unidentified {
        if let Contents::Data(id, data) = contents(view, *ordinal) {
            data_by_ordinal.insert(*ordinal, (id, data));
        }
    }
    let cluster = match record.cluster_id.as_deref() {
        Some(known) => ClusterId(u64::from_str_radix(known, 16).ok()?),
        None if unidentified.is_empty() => return None,
        None => match agree_on_cluster(view, record, &unidentified, &data_by_ordinal) {
            Ok(cluster) => cluster,
            Err(decision) => return decision,
        },
    };
    data_by_ordinal.retain(|_, (_, data)| data.cluster == cluster);
    if data_by_ordinal.is_empty() {
        return report_wrong_name(view, record).or_else(|| refuse_recovery(view, &unidentified));
    }
    let ordinals: Vec<u32> = data_by_ordinal.keys().copied().collect();
    let forms_cluster_again =
        record.cluster_id.is_none() && volume_copies::only_one_may_continue(view, &ordinals);
    if forms_cluster_again && let Some(refusal) = refuse_other_data(view, &unidentified) {
        return Some(refusal);
    }
    let step = view.update_record(|record| {
        record.cluster_id = Some(cluster.to_string());
        if forms_cluster_again {
            recovery::begin_with_newest_log(view, record);
        }
        // `compare` finds out later which of the members in `data_by_ordinal` are really voters.
        record.adopting = true;
        for (ordinal, (id, data)) in &data_by_ordinal {
            let volume = view.volume(*ordinal).map(|volume| volume.uid.clone());
            let member = MemberRecord {
                member_id: Some(id.to_string()),
                volume_uid: volume,
                ..adopted_member(view, MemberPhase::Voter, data.incarnation)
            };
            record.last_incarnations.insert(*ordinal, data.incarnation);
            record.members.insert(*ordinal, member);
        }
    });
    if forms_cluster_again {
        let message = "the volumes are copies from different times: the member with the newest log forms the cluster, and \
                       the others get its data";
        return adopting(message).with(step);
    }
    let names = ordinals.iter();
    let names: Vec<String> = names
        .map(|ordinal| view.observed.cluster.member(*ordinal))
        .collect();
    let names = names.join(", ");
    adopting(format!("{names}: continuing with the data of the volume")).with(step)
}

/// Reports volumes of a cluster with another name or namespace. The data contains the peer URLs of the members, and each URL
/// contains the name and the namespace of the cluster.
fn report_wrong_name(view: &ClusterView<'_>, record: &Record) -> Option<Decision> {
    let members = view.members().filter(|_| record.adopting)?;
    let url = members.list.first()?.peer_urls.first()?;
    if !quorum::voters(view).is_empty() {
        return None;
    }
    let message = format!(
        "the volumes belong to a cluster with another name or namespace: a peer URL of its members is \
         {url}. Volumes are adopted only under the same name in the same namespace"
    );
    adopting(message).stalled(Reason::VolumesFound).wait()
}

/// Whether a voter has no data: its volume is empty, or was not adopted.
pub(crate) fn has_no_data(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let Some(record) = view.record() else {
        return false;
    };
    match record.members.get(&ordinal) {
        None => record.adopting,
        Some(member) if member.phase == MemberPhase::Identifying => {
            contents(view, ordinal) == Contents::Empty
        }
        Some(_) => false,
    }
}

/// The id of the cluster to which the volumes belong. If the id is not known yet, `Err` contains the decision that `identify`
/// must return.
fn agree_on_cluster(
    view: &ClusterView<'_>,
    record: &Record,
    unidentified: &[u32],
    data_by_ordinal: &BTreeMap<u32, (MemberId, DataIdentity)>,
) -> Result<ClusterId, Option<Decision>> {
    let silent: Vec<String> = unidentified
        .iter()
        .filter(|ordinal| contents(view, **ordinal) == Contents::NotReported)
        .map(|ordinal| view.observed.cluster.member(*ordinal))
        .collect();
    let is_late = view.time_since(record.bootstrap.at) > STALL_TIMEOUT;
    if !silent.is_empty() && (!is_late || data_by_ordinal.is_empty()) {
        let activity = adopting(format!(
            "waiting for {} to report what their volumes contain",
            silent.join(", ")
        ));
        return Err(match is_late {
            true => activity.stalled(Reason::MemberStalled).wait(),
            false => activity.wait(),
        });
    }
    let mut clusters: BTreeSet<ClusterId> = data_by_ordinal
        .values()
        .map(|(_, data)| data.cluster)
        .collect();
    match (clusters.pop_first(), clusters.is_empty()) {
        (None, _) => Err(refuse_other_data(view, unidentified).or_else(|| form_new_cluster(view))),
        (Some(cluster), true) => Ok(cluster),
        _ => Err(adopting(several_clusters_message(view, data_by_ordinal))
            .stalled(Reason::VolumesFound)
            .wait()),
    }
}

fn several_clusters_message(
    view: &ClusterView<'_>,
    data_by_ordinal: &BTreeMap<u32, (MemberId, DataIdentity)>,
) -> String {
    let rows = data_by_ordinal.iter().map(|(ordinal, (_, data))| {
        let name = view.observed.cluster.member(*ordinal);
        format!("data-{name} of cluster {}", data.cluster)
    });
    let rows: Vec<String> = rows.collect();
    format!(
        "the volumes belong to different clusters ({}). Bind the volumes that this cluster must not use to claims \
         with other names",
        rows.join(", ")
    )
}

/// For a member whose data is not identified: whether a person has created its claim. Such a claim may belong to another
/// application, and its volume may have the only copy of that application's data.
fn may_have_other_data(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let volume = view.volume(ordinal);
    let volume = volume.filter(|volume| !volume.lost && !volume.node_gone);
    volume.is_some_and(volume_copies::has_unknown_origin)
}

/// Refuses to use a volume at one of these ordinals if it has no data of a member but may have the data of another application.
fn refuse_other_data(view: &ClusterView<'_>, ordinals: &[u32]) -> Option<Decision> {
    let refused = ordinals.iter().filter(|ordinal| {
        contents(view, **ordinal) == Contents::Empty && may_have_other_data(view, **ordinal)
    });
    let names = refused.map(|ordinal| format!("data-{}", view.observed.cluster.member(*ordinal)));
    let names: Vec<String> = names.collect();
    let first = names.first()?;
    let message = format!(
        "no data of a member was found on the volumes of these claims: {}. The operator did not create the claims, so \
         the volumes may have the data of another application. Bind them to claims with other names and delete the \
         pods of the members; then the members get empty volumes. Or give the cluster another name. If a volume has no \
         data at all, let the cluster use it: kubectl label pvc {first} {ADOPTED_LABEL}-",
        names.join(", ")
    );
    adopting(message).stalled(Reason::VolumesFound).wait()
}

/// If the quorum is lost, refuses volumes that may have other data, because a recovery would use them for members.
fn refuse_recovery(view: &ClusterView<'_>, ordinals: &[u32]) -> Option<Decision> {
    let is_lost = matches!(quorum::state(view), Quorum::VolumesLost(_));
    is_lost.then(|| refuse_other_data(view, ordinals))?
}

/// Whether an adoption has found no data at all.
pub(crate) fn has_only_empty_volumes(view: &ClusterView<'_>) -> bool {
    let record = view.record().filter(|record| record.cluster_id.is_none());
    let unidentified = record.map(unidentified_members).unwrap_or_default();
    let is_empty = |ordinal: &u32| contents(view, *ordinal) == Contents::Empty;
    !unidentified.is_empty() && unidentified.iter().all(is_empty)
}

/// All volumes are empty, so there is nothing to adopt.
fn form_new_cluster(view: &ClusterView<'_>) -> Option<Decision> {
    if let RestoreView::Missing(why) = &view.observed.restore {
        return adopting(why).stalled(Reason::BackupMissing).wait();
    }
    if let Some(refusal) = own_backups::guard_first_data(view) {
        return Some(refusal);
    }
    if let RestoreView::Ready(backup) = &view.observed.restore {
        let record = restore_request::on_empty_volumes(view, backup);
        return adopting("the volumes are empty: restoring the backup")
            .with(Step::WriteRecord(Box::new(record)));
    }
    let step = view.update_record(|record| {
        record.adopting = false;
        bootstrap::add_founders(view, record, Origin::Bootstrap);
    });
    adopting("the volumes are empty: forming a new cluster on them").with(step)
}
