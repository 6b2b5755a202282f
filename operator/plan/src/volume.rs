//! Enlarges volumes, because the spec says so or because they are nearly full. Existing claims are resized. Kubernetes does
//! not allow changes to the claim template of a StatefulSet, so the operator then deletes the StatefulSet and creates it
//! again; its pods keep running.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::annotation::CHECKED_LABEL;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::quantity::Bytes;
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::storage::Retention;

use crate::decision::{Activity, Decision, activity, step_without_status};
use crate::observed::Volume;
use crate::record::{MemberPhase, Record};
use crate::step::{ObjectGroup, Part, Step};
use crate::view::ClusterView;
use crate::{quota, restore_space, volume_copies, volume_growth};

/// All volumes are enlarged automatically when less than `1 / GROW_FREE_DIVISOR` of any volume is free.
const GROW_FREE_DIVISOR: u64 = 5;
/// The status reports a full volume when less than `1 / FULL_FREE_DIVISOR` of it is free.
const FULL_FREE_DIVISOR: u64 = 10;
/// The smallest automatic enlargement, in bytes.
const MIN_GROWTH: u64 = 1 << 30;
/// A volume counts as full for this long after its member ran out of space. If the member cannot start, the period begins
/// again and again, because the kubelet restarts the member at least every five minutes.
const FULL_AFTER_EXIT: Duration = Duration::from_secs(3600);

/// The desired size of each volume, in bytes.
pub(crate) fn desired_size(spec: &MainstayClusterSpec, record: Option<&Record>) -> u64 {
    let growth = record.and_then(|record| record.growth.as_ref());
    let grown_size = growth.map_or(0, |growth| growth.bytes);
    spec.storage.bytes().max(grown_size)
}

/// Whether the volume has the desired size. False while it is being resized.
pub(crate) fn has_desired_size(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let desired = desired_size(&view.observed.spec, view.record());
    view.volume(ordinal).is_some_and(|volume| {
        volume.request >= desired && volume.capacity >= volume.request && !volume.deleting
    })
}

/// Whether the volume is still smaller than desired.
pub(crate) fn is_growing(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let desired = desired_size(&view.observed.spec, view.record());
    let volume = view.volume(ordinal);
    volume.is_some_and(|volume| volume.capacity < desired)
}

/// Whether the member has recently exited because its volume was full, and the volume has not been enlarged since then.
///
/// The exit also counts if the member is ready again. A member needs space in large pieces, such as a new log segment. So it
/// can exit while much of a small volume is free, start again, and exit again when it needs the next piece.
fn has_run_out_of_space(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let Some(exit) = view.pod(ordinal).and_then(|pod| pod.out_of_disk) else {
        return false;
    };
    let is_enlarged = volume_growth::last_completed(view).is_some_and(|time| time >= exit);
    // This volume already has its new size, while others are still growing.
    let is_just_enlarged = volume_growth::is_in_progress(view) && !is_growing(view, ordinal);
    view.time_since(exit) < FULL_AFTER_EXIT && !is_enlarged && !is_just_enlarged
}

/// Whether less than `1 / divisor` of the volume is free, or its member has run out of space.
fn is_low_on_space(view: &ClusterView<'_>, ordinal: u32, divisor: u64) -> bool {
    let probe = view.observed.probes.get(&ordinal);
    let disk = probe.and_then(|probe| probe.disk);
    has_run_out_of_space(view, ordinal) || disk.is_some_and(|disk| disk.is_nearly_full(divisor))
}

/// The desired size of the volume, or the size of its claim if that is larger. An adopted claim, for example, can be larger.
pub(crate) fn planned_size(view: &ClusterView<'_>, ordinal: u32) -> u64 {
    let request = view.volume(ordinal).map_or(0, |volume| volume.request);
    desired_size(&view.observed.spec, view.record()).max(request)
}

/// Whether the [`planned_size`] of the volume is smaller than `storage.maxSize`.
pub(crate) fn is_below_limit(view: &ClusterView<'_>, ordinal: u32) -> bool {
    planned_size(view, ordinal) < view.observed.spec.storage.max_bytes()
}

/// The next size for volumes that are too small. It is at least twice `current`, because clients may write quickly, and because
/// some clouds allow only a few changes of a volume per day.
pub(crate) fn next_size(current: u64) -> u64 {
    current.saturating_add(current.max(MIN_GROWTH))
}

/// If a volume is nearly full, or too small to restore a backup, doubles all volumes, up to the limit in the spec.
pub(crate) fn grow_full_volumes(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if let Some(step) = volume_growth::complete(view) {
        return step_without_status(step);
    }
    let is_too_small = |ordinal: &u32| {
        has_desired_size(view, *ordinal) && is_low_on_space(view, *ordinal, GROW_FREE_DIVISOR)
    };
    let too_small = record.members.keys().copied().filter(is_too_small);
    let restoring = restore_space::member_without_space(view);
    let mut ordinals = restoring.into_iter().chain(too_small);
    let ordinal = ordinals.find(|ordinal| is_below_limit(view, *ordinal))?;
    let limit = view.observed.spec.storage.max_bytes();
    let new_size = next_size(planned_size(view, ordinal)).min(limit);
    let name = view.observed.cluster.member(ordinal);
    resizing(format!(
        "{name}: its volume has too little free space, so all volumes are enlarged to {}",
        Bytes(new_size)
    ))
    .with(volume_growth::begin(view, new_size))
}

/// The message for the first of these ordinals whose claim does not belong to the cluster. The StatefulSet would use
/// this claim, and Kubernetes would change the owner of the files on the volume. The volume may hold the only copy of these
/// files, so the message does not advise to delete the claim.
pub(crate) fn foreign_claim(view: &ClusterView<'_>, mut ordinals: Range<u32>) -> Option<String> {
    let foreign = &view.observed.foreign_volumes;
    let ordinal = ordinals.find(|ordinal| foreign.contains(ordinal))?;
    let name = view.observed.cluster.member(ordinal);
    let adopts = view.observed.spec.adopts_volumes();
    let advice = match view.record() {
        Some(record) => format!(
            "set replicas to {}, or bind the volume of this claim to a claim with another name",
            record.members.len()
        ),
        None if adopts => format!(
            "it has an owner, or the label of another application. If it has the data of this cluster, remove the owner \
             and run kubectl label pvc data-{name} --overwrite app.kubernetes.io/name=mainstay. Otherwise give the \
             cluster another name"
        ),
        None => "to continue with its data, set spec.bootstrap.adoptVolumes to true. Otherwise give the cluster another \
                 name"
            .to_owned(),
    };
    Some(format!(
        "PersistentVolumeClaim data-{name} exists but does not belong to this cluster: {advice}"
    ))
}

/// The members whose volumes are nearly full, or were full recently.
pub(crate) fn members_low_on_space(view: &ClusterView<'_>) -> Vec<u32> {
    let members = view.member_records().into_keys();
    members
        .filter(|ordinal| is_low_on_space(view, *ordinal, FULL_FREE_DIVISOR))
        .collect()
}

/// Whether a member has run out of space and does not run. Readiness does not tell this: without a quorum no pod is ready.
pub(crate) fn is_member_down_without_space(view: &ClusterView<'_>) -> bool {
    let responds = |ordinal: &u32| view.observed.probes.contains_key(ordinal);
    let mut ordinals = view.observed.pods.keys();
    ordinals.any(|ordinal| has_run_out_of_space(view, *ordinal) && !responds(ordinal))
}

/// Whether somebody has deleted the claim of a member that has data. The deletion cannot be cancelled: Kubernetes waits
/// until the pod stops, and then deletes the claim with the data.
pub(crate) fn is_claim_deleted(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let is_formed = view
        .record()
        .is_some_and(|record| record.cluster_id.is_some());
    let records = view.member_records();
    let member = records.get(&ordinal).filter(|member| {
        matches!(
            member.phase,
            MemberPhase::Voter | MemberPhase::Bootstrapping
        )
    });
    let Some(member) = member.filter(|_| is_formed) else {
        return false;
    };
    let volume = view.volume(ordinal).filter(|volume| volume.deleting);
    // Kubernetes may still report the claim of the previous incarnation.
    volume.is_some_and(|volume| {
        let recorded_uid = member.volume_uid.as_ref();
        recorded_uid.is_none_or(|uid| *uid == volume.uid)
    })
}

/// The members whose data would be lost if their pods stopped now.
pub(crate) fn members_with_deleted_claims(view: &ClusterView<'_>) -> Vec<u32> {
    let members = view.member_records().into_keys();
    members
        .filter(|ordinal| is_claim_deleted(view, *ordinal))
        .collect()
}

fn resizing(message: String) -> Activity {
    activity(Phase::Resizing, Reason::Resizing, message)
}

/// Enlarges the claims, even while members are down or the quorum is lost, because a full disk may be the cause. Running
/// members are not affected.
///
/// If the storage class does not allow enlargement, `retry_growth` tries again when there is nothing else to do.
pub(crate) fn grow_claims(view: &ClusterView<'_>) -> Option<Decision> {
    match is_growth_refused(view) {
        true => None,
        false => grow_next_claim(view),
    }
}

pub(crate) fn is_growth_refused(view: &ClusterView<'_>) -> bool {
    let mut problems = view.observed.problems.iter();
    problems.any(|problem| problem.reason == Reason::GrowthRefused)
}

/// Tries again to enlarge claims after a refusal, because the storage class may have changed. It does so only if a pod is not
/// ready: the disk of that pod may be full. For healthy clusters there is `grow_refused_claims`. The operator waits longer
/// after each refusal.
pub(crate) fn retry_growth(view: &ClusterView<'_>) -> Option<Decision> {
    let cluster = &view.observed.cluster;
    let may_act = !view.observed.spec.paused && !cluster.deleting;
    let mut pods = view.observed.pods.values();
    let is_needed = is_growth_refused(view) && pods.any(|pod| !pod.ready);
    if !may_act || !is_needed {
        return None;
    }
    grow_next_claim(view)
}

/// The volumes of members that Kubernetes can enlarge, by ordinal.
pub(crate) fn growable_volumes<'a>(view: &ClusterView<'a>) -> BTreeMap<u32, &'a Volume> {
    let members = view.member_records();
    let volumes = view.observed.volumes.iter();
    let growable = volumes.filter(|(ordinal, volume)| {
        // Claims can only be resized when they are bound.
        let can_grow = volume.bound && !volume.deleting && !volume.node_gone;
        members.contains_key(ordinal) && can_grow
    });
    growable
        .map(|(ordinal, volume)| (*ordinal, volume))
        .collect()
}

/// The actual size of the smallest volume of a member, in bytes.
pub(crate) fn smallest_capacity(view: &ClusterView<'_>) -> Option<u64> {
    let volumes = growable_volumes(view).into_values();
    volumes
        .map(|volume| volume.capacity)
        .filter(|bytes| *bytes > 0)
        .min()
}

/// The value of `status.storageSize`: the last `storage.size` that all volumes have reached.
pub(crate) fn reached_size(view: &ClusterView<'_>) -> Option<String> {
    let storage = &view.observed.spec.storage;
    match smallest_capacity(view) {
        Some(capacity) if capacity >= storage.bytes() => Some(storage.size.clone()),
        _ => view.observed.status.as_ref()?.storage_size.clone(),
    }
}

/// Enlarges the first claim that is too small. Before that, records that an enlargement is in progress: a member that stops on
/// its full disk meanwhile must not cause another enlargement.
fn grow_next_claim(view: &ClusterView<'_>) -> Option<Decision> {
    let desired = desired_size(&view.observed.spec, view.record());
    let mut volumes = growable_volumes(view).into_iter();
    // A new record does not know of an enlargement that Kubernetes has not finished. Its size may have been wrong.
    let needs_step = |volume: &Volume| {
        let is_too_high = volume.request > desired && volume_growth::why_stalled(view).is_some();
        volume.request < desired
            || volume.capacity < desired && (is_too_high || !volume_growth::is_in_progress(view))
    };
    let (ordinal, volume) = volumes.find(|(_, volume)| needs_step(volume))?;
    let name = view.observed.cluster.member(ordinal);
    let step = match volume_growth::has_begun(view, desired) {
        true => Step::GrowVolume {
            ordinal,
            uid: volume.uid.clone(),
            to: desired,
        },
        false => volume_growth::begin(view, desired),
    };
    resizing(format!(
        "{name}: enlarging its volume to {}",
        Bytes(desired)
    ))
    .with(step)
}

/// Tries again to enlarge the claims of a healthy cluster after a refusal, because the storage class may have changed.
pub(crate) fn grow_refused_claims(view: &ClusterView<'_>) -> Option<Decision> {
    let is_healthy = view.is_settled() && view.all_serve();
    is_healthy.then(|| grow_next_claim(view))?
}

/// Changes the size in the claim template of the StatefulSet after all claims have the new size. This happens before
/// members are added, so that their volumes have the new size from the start. Also lowers a size that the volumes never reached.
pub(crate) fn grow_template(view: &ClusterView<'_>) -> Option<Decision> {
    let workload = view.observed.workload.as_ref()?;
    let desired = desired_size(&view.observed.spec, view.record());
    let is_healthy = view.is_settled() && view.all_serve();
    let is_unreached = smallest_capacity(view).is_some_and(|size| size < workload.storage_request);
    let differs =
        workload.storage_request < desired || workload.storage_request > desired && is_unreached;
    // Only this StatefulSet knows the quota that the members must keep.
    let must_stay = workload.deleting || quota::while_growing(view.observed).is_some();
    // If the API server refuses changes to the StatefulSet, it would probably refuse a new one too. Then the cluster would have
    // no StatefulSet.
    let is_refused = view.is_postponed(ObjectGroup::Part(Part::Workload));
    (is_healthy && differs && !must_stay && !is_refused && grow_next_claim(view).is_none())
        .then(|| resizing("updating the volume size in the StatefulSet".to_owned()))?
        .with(Step::RecreateWorkload {
            uid: workload.uid.clone(),
        })
}

/// Adds the labels in the spec to the claims. Also marks copies of volumes as checked. That is safe, because this rule runs
/// only while the cluster has a quorum and its member list equals the record.
pub(crate) fn label_claims(view: &ClusterView<'_>) -> Option<Decision> {
    let members = view.member_records();
    let desired_labels = |ordinal: u32, volume: &Volume| {
        let mut labels = view.observed.spec.storage.labels.clone();
        let recorded_uid = members
            .get(&ordinal)
            .and_then(|member| member.volume_uid.as_ref());
        if recorded_uid == Some(&volume.uid) && volume_copies::may_be_copy(volume) {
            labels.insert(CHECKED_LABEL.to_owned(), volume.uid.clone());
        }
        labels
    };
    let mut unlabelled = view.observed.volumes.iter().filter(|(ordinal, volume)| {
        let is_set = |(key, value): (&String, &String)| volume.labels.get(key) == Some(value);
        let is_used = members.contains_key(ordinal) && !volume.deleting;
        is_used && !desired_labels(**ordinal, volume).iter().all(is_set)
    });
    let (ordinal, volume) = unlabelled.next()?;
    step_without_status(Step::LabelVolume {
        ordinal: *ordinal,
        uid: volume.uid.clone(),
        labels: desired_labels(*ordinal, volume),
    })
}

/// Deletes a claim whose ordinal no longer has a member, if the spec says so. Only deletes claims that belonged to a member
/// of this cluster.
pub(crate) fn delete_orphan(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if view.observed.spec.storage.when_scaled == Retention::Retain || !view.is_settled() {
        return None;
    }
    let mut orphans = view.observed.volumes.iter().filter(|(ordinal, volume)| {
        let is_ours = record.last_incarnations.contains_key(ordinal);
        let is_free = view.member_at(**ordinal).is_none() && view.pod(**ordinal).is_none();
        is_ours && is_free && !record.members.contains_key(ordinal) && !volume.deleting
    });
    let (ordinal, volume) = orphans.next()?;
    step_without_status(Step::DeleteVolume {
        ordinal: *ordinal,
        uid: volume.uid.clone(),
    })
}

/// A message about volumes that are still being resized. The planner continues with other steps meanwhile.
pub(crate) fn resizing_message(view: &ClusterView<'_>) -> Option<String> {
    let desired = desired_size(&view.observed.spec, view.record());
    let volumes = growable_volumes(view);
    let growing = volumes
        .iter()
        .filter(|(_, volume)| volume.capacity < volume.request.min(desired));
    let names: Vec<String> = growing
        .map(|(ordinal, _)| view.observed.cluster.member(*ordinal))
        .collect();
    (!names.is_empty()).then(|| format!("the volumes of {} are being enlarged", names.join(", ")))
}
