//! Everything that needs attention. These are the reasons of the condition `Degraded`.

use mainstay_ids::MemberId;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::quantity::{self, Bytes};

use crate::observed::{Alarm, AlarmKind, Observed, PodPhase};
use crate::record::MemberPhase;
use crate::view::ClusterView;
use crate::{
    alarm, catch_up, deletion, failure, maintenance_window, older_member, own_backups, progress,
    quota, restore_request, restore_space, stranded, version, volume, volume_growth,
};

/// A problem that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub reason: Reason,
    /// What is wrong and what to do about it. Shown to users.
    pub message: String,
}

/// All findings, the most serious first. The condition `Degraded` has the messages of all findings and the reason of the
/// first one.
pub fn findings(observed: &Observed) -> Vec<Finding> {
    all(&ClusterView::new(observed))
}

fn finding(reason: Reason, message: impl Into<String>) -> Finding {
    Finding {
        reason,
        message: message.into(),
    }
}

/// All findings, the most serious first.
pub(crate) fn all(view: &ClusterView<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    findings.extend(refused_deletion(view));
    let problems = view.observed.problems.iter();
    findings.extend(problems.map(|problem| finding(problem.reason, problem.message.as_str())));
    findings.extend(restore_request::refusal(view).map(|(reason, why)| finding(reason, why)));
    findings.extend(own_backups::found_late(view).map(|why| finding(Reason::BackupsFound, why)));
    findings.extend(damaged_snapshot(view));
    findings.extend(small_volume_for_restore(view));
    findings.extend(full_store(view));
    findings.extend(no_majority_of_data(view));
    findings.extend(full_volumes(view));
    findings
        .extend(volume_growth::why_stalled(view).map(|why| finding(Reason::GrowthStalled, why)));
    findings.extend(version::why_refused(view).map(|why| finding(Reason::VersionRefused, why)));
    findings.extend(older_member::message(view).map(|why| finding(Reason::OlderMember, why)));
    findings.extend(unknown_members(view));
    let failures = failure::all(view);
    for failure in &failures {
        let name = view.observed.cluster.member(failure.ordinal);
        let advice = match failure.may_replace {
            true => String::new(),
            false => format!(
                ". Find the cause, or let the operator replace the member: set the annotation \
                 mainstay.dev/replace-member: \"{}:{}\"",
                failure.ordinal,
                incarnation(view, failure.ordinal)
            ),
        };
        findings.push(finding(
            failure.reason,
            format!("{name}: {}{advice}", failure.message),
        ));
    }
    let failed_members: Vec<u32> = failures.iter().map(|failure| failure.ordinal).collect();
    findings.extend(deleted_claims(view, &failed_members));
    findings.extend(crashing_pods(view, &failed_members));
    if progress::awaited_change(view).is_none() {
        findings.extend(unavailable(view, &failed_members));
    }
    let others = stranded_pods(view, &failed_members);
    let others = Vec::from_iter(others.filter(|other| !findings.contains(other)));
    findings.extend(others);
    let window = maintenance_window::why_invalid(view);
    findings.extend(window.map(|why| finding(Reason::WindowInvalid, why)));
    findings
}

/// Claims are deleted too if somebody has deleted the namespace. Then only the protection keeps their data.
fn refused_deletion(view: &ClusterView<'_>) -> Option<Finding> {
    let message = if view.observed.volumes.values().any(|volume| volume.deleting) {
        "somebody has deleted this cluster and its claims, or their namespace. Kubernetes deletes the data as soon as \
         deletionProtection is false, so first set persistentVolumeReclaimPolicy of each PersistentVolume to Retain. In a \
         namespace that is being deleted, no pod starts and no backup is possible. See docs/kubernetes/volumes.md#protect-a-cluster-from-deletion"
    } else {
        "somebody has deleted this cluster, but spec.deletionProtection keeps it running. The deletion cannot be \
         cancelled: take a backup, restore it into a new cluster, and then set deletionProtection to false"
    };
    deletion::is_refused(view).then(|| finding(Reason::DeletionRefused, message))
}

fn incarnation(view: &ClusterView<'_>, ordinal: u32) -> u64 {
    view.member_records()
        .get(&ordinal)
        .map_or(0, |member| member.incarnation)
}

/// The first member has the file of the backup but cannot restore it.
fn damaged_snapshot(view: &ClusterView<'_>) -> Option<Finding> {
    view.record()
        .filter(|record| !record.keeps_old_data())?
        .restoring()?;
    let mut probes = view.observed.probes.iter();
    let (ordinal, probe) =
        probes.find(|(_, probe)| probe.cannot_restore() && !probe.lacks_space_to_restore())?;
    let name = view.observed.cluster.member(*ordinal);
    let message = format!(
        "{name}: {}. Replace the file with an undamaged snapshot and delete the pod, or restore another backup",
        probe.reason.as_deref().unwrap_or_default()
    );
    Some(finding(Reason::RestoreFailed, message))
}

/// The first member needs a larger volume to restore the backup, and the spec does not allow the operator to enlarge it.
fn small_volume_for_restore(view: &ClusterView<'_>) -> Option<Finding> {
    let ordinal = restore_space::member_without_space(view)?;
    if volume::is_below_limit(view, ordinal) {
        return None;
    }
    let name = view.observed.cluster.member(ordinal);
    let size = volume::planned_size(view, ordinal);
    let next_size = quantity::gibibytes(volume::next_size(size));
    let message = format!(
        "{name}: its volume is too small to restore the backup. Set spec.storage.size to the size of the backup plus \
         twice that of its restored data (status.restoredBytes), and at least to {next_size}. The operator then enlarges the volume and starts the restore again"
    );
    Some(finding(Reason::VolumeFull, message))
}

fn full_store(view: &ClusterView<'_>) -> Option<Finding> {
    let members = view.members()?;
    let name = |alarm: &Alarm| {
        let mut list = members.list.iter();
        let member = list.find(|member| member.id == alarm.member);
        member.map_or("a removed member", |member| member.name.as_str())
    };
    let alarms = view.alarms().iter();
    let full = alarms.filter(|alarm| alarm.kind == AlarmKind::NoSpace);
    let names: Vec<&str> = full.map(name).collect();
    if names.is_empty() {
        return None;
    }
    if members.status.values().any(|status| status.is_index_full) {
        let message = format!(
            "the index of keys needs more than half of a member's memory, so the database refuses writes (NOSPACE on {}): {}",
            names.join(", "),
            alarm::advice(view, "raise the memory limit in spec.resources")
        );
        return Some(finding(Reason::SpaceExhausted, message));
    }
    let advice = alarm::advice(view, "raise spec.quota");
    Some(finding(
        Reason::SpaceExhausted,
        format!(
            "the database has reached its quota of {}, so it refuses writes (NOSPACE on {}): {advice}",
            Bytes(quota::in_effect(view.observed)),
            names.join(", ")
        ),
    ))
}

/// The members have different data, and it is not known which of them are corrupt.
fn no_majority_of_data(view: &ClusterView<'_>) -> Option<Finding> {
    // The member id 0 means "unknown".
    let (member, kind) = (0, AlarmKind::Corrupt);
    let is_active = view.alarms().contains(&Alarm {
        member: MemberId(member),
        kind,
    });
    is_active.then(|| {
        finding(
            Reason::DataCorrupt,
            "the members have different data, and no majority has the same data, so the cluster refuses writes. Restore \
             a backup into a new cluster. Or choose the member whose data you want to keep, make it the leader \
             (kubectl mainstay move-leader), replace the others (kubectl mainstay member replace), and then run \
             etcdctl alarm disarm",
        )
    })
}

fn full_volumes(view: &ClusterView<'_>) -> Option<Finding> {
    let ordinals = volume::members_low_on_space(view);
    let any_volume = |check: fn(&ClusterView<'_>, u32) -> bool| {
        ordinals.iter().any(|ordinal| check(view, *ordinal))
    };
    let is_growing = any_volume(volume::is_growing);
    let is_below_limit = any_volume(volume::is_below_limit);
    let names: Vec<String> = ordinals
        .into_iter()
        .map(|ordinal| view.observed.cluster.member(ordinal))
        .collect();
    let advice = match view.observed.spec.storage.max_size {
        _ if is_growing => {
            "they are being enlarged. If this takes long, see the events of the PersistentVolumeClaims. Some storage \
             drivers enlarge a volume only while no pod uses it: then set hibernated to true until the volumes are larger"
        }
        Some(_) if is_below_limit => "the operator enlarges them, unless the cluster is paused",
        Some(_) => "they have reached storage.maxSize: raise storage.maxSize or storage.size",
        None => "raise storage.size, or set storage.maxSize to let them grow by themselves",
    };
    (!names.is_empty()).then(|| {
        let names = names.join(", ");
        finding(
            Reason::VolumeFull,
            format!(
                "the volumes of {names} have too little free space, and a member without space stops: {advice}"
            ),
        )
    })
}

/// Members whose claims somebody has deleted. Skips the members in `failed_members`: they already have a finding.
fn deleted_claims(view: &ClusterView<'_>, failed_members: &[u32]) -> Option<Finding> {
    let mut ordinals = volume::members_with_deleted_claims(view);
    ordinals.retain(|ordinal| !failed_members.contains(ordinal));
    let names: Vec<String> = ordinals
        .into_iter()
        .map(|ordinal| view.observed.cluster.member(ordinal))
        .collect();
    (!names.is_empty()).then(|| {
        let message = format!(
            "somebody has deleted the PersistentVolumeClaims of {}. Kubernetes deletes the data when their pods stop, so do \
             not delete these pods; the operator does not stop them. Take a backup. In a cluster with a quorum, set \
             replicas to 3: then the operator copies the data to new members and replaces the members with deleted claims",
            names.join(", ")
        );
        finding(Reason::VolumeLost, message)
    })
}

/// Members that are in the member list but not in the record.
fn unknown_members(view: &ClusterView<'_>) -> Option<Finding> {
    let record = view.record()?;
    let list = &view.confirmed_members()?.list;
    record.cluster_id.as_ref()?;
    let ids: Vec<MemberId> = record
        .members
        .values()
        .filter_map(|member| member.id())
        .collect();
    let adding = record
        .members
        .iter()
        .filter(|(_, member)| member.phase == MemberPhase::Adding);
    let pending_ordinals: Vec<u32> = adding.map(|(ordinal, _)| *ordinal).collect();
    let foreign = list.iter().filter(|member| {
        let is_expected = view
            .ordinal(member)
            .is_some_and(|ordinal| pending_ordinals.contains(&ordinal));
        !ids.contains(&member.id) && !is_expected
    });
    let foreign: Vec<String> = foreign
        .map(|member| format!("{} ({})", member.id, member.peer_urls.join(" ")))
        .collect();
    (!foreign.is_empty()).then(|| {
        finding(
            Reason::UnknownMember,
            format!(
                "the cluster has members that the operator did not add: {}. Remove them with etcdctl member remove; \
                 until then the operator changes no members",
                foreign.join(", ")
            ),
        )
    })
}

/// Pods that crash, in any phase of the cluster. Skips the members in `failed_members`: they already have a finding.
fn crashing_pods(view: &ClusterView<'_>, failed_members: &[u32]) -> Option<Finding> {
    let ordinals = view.observed.pods.keys();
    let names: Vec<String> = ordinals
        .filter(|ordinal| view.is_crashing(**ordinal) && !failed_members.contains(ordinal))
        .map(|ordinal| view.observed.cluster.member(*ordinal))
        .collect();
    let message = format!(
        "the server crashes in {}: see kubectl logs {} --previous. If the spec is the cause, correct it; the operator \
         then replaces the pods",
        names.join(", "),
        names.first()?
    );
    Some(finding(Reason::MemberCrashing, message))
}

/// Stranded pods in any phase of the cluster, such as those of a learner or of a restore. During a change that goes well, a new pod
/// is unschedulable for a moment.
fn stranded_pods(view: &ClusterView<'_>, failed_members: &[u32]) -> impl Iterator<Item = Finding> {
    let ordinals = view.observed.pods.keys();
    let ordinals =
        ordinals.filter(|it| !failed_members.contains(it) && !progress::is_starting(view, **it));
    ordinals.filter_map(|ordinal| {
        let (name, why) = (
            view.observed.cluster.member(*ordinal),
            stranded::explain(view, *ordinal)?,
        );
        Some(finding(Reason::MemberUnavailable, format!("{name}: {why}")))
    })
}

/// Voters that do not serve. Skips the members that have a more precise finding, such as those in `failed_members`.
fn unavailable(view: &ClusterView<'_>, failed_members: &[u32]) -> Vec<Finding> {
    let Some(record) = view
        .record()
        .filter(|record| !record.hibernated && record.cluster_id.is_some())
    else {
        return Vec::new();
    };
    let voters = record.members.iter().filter(|(ordinal, member)| {
        let is_voter = matches!(
            member.phase,
            MemberPhase::Voter | MemberPhase::Bootstrapping
        );
        is_voter
            && !failed_members.contains(ordinal)
            && !older_member::is_reported_by(view, **ordinal)
    });
    let absent = voters.filter(|(ordinal, _)| {
        !view
            .member_at(**ordinal)
            .is_some_and(|member| view.serves(member))
    });
    absent
        .map(|(ordinal, _)| {
            let name = view.observed.cluster.member(*ordinal);
            finding(
                Reason::MemberUnavailable,
                format!("{name}: {}", why_unavailable(view, *ordinal)),
            )
        })
        .collect()
}

/// Why the member does not serve.
pub(crate) fn why_unavailable(view: &ClusterView<'_>, ordinal: u32) -> String {
    let Some(pod) = view.pod(ordinal) else {
        return "it has no pod".to_owned();
    };
    if let Some(why) = stranded::explain(view, ordinal) {
        return why;
    }
    if let Some(node) = pod
        .silent_node
        .as_ref()
        .filter(|_| view.takes_part(ordinal))
    {
        return format!(
            "it runs, but the kubelet of node {node} does not report, so the Services leave it out. Start the kubelet{}",
            stranded::replace_advice(view, ordinal)
        );
    }
    if let Some(advice) = pod.node_advice() {
        return advice;
    }
    if pod.deleting {
        return "its pod is stopping".to_owned();
    }
    if let Some(advice) = stranded::lack_of_room(view, ordinal) {
        return advice;
    }
    if let Some(reason) = &pod.waiting {
        return format!("its pod waits: {reason}");
    }
    if pod.phase != PodPhase::Running {
        return format!("its pod is {:?}", pod.phase).to_lowercase();
    }
    let listed = view.member_at(ordinal);
    if let Some(text) = listed.and_then(|member| catch_up::describe_snapshot(view, member.id)) {
        return text;
    }
    let probe = view.observed.probes.get(&ordinal);
    match probe.and_then(|probe| probe.reason.as_deref()) {
        Some(reason) => format!("it says: {reason}"),
        None if !pod.ready => "its pod is not ready".to_owned(),
        None => "it does not answer, or has no leader".to_owned(),
    }
}
