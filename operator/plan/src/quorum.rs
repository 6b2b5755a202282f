//! Whether the cluster has a quorum, and if not, why. Without a quorum the operator changes no members.

use std::time::Duration;

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::adoption;
use crate::decision::{Decision, activity};
use crate::deletion;
use crate::fault::{Fault, planted};
use crate::observed::{MemberView, PodPhase, Probe};
use crate::older_member;
use crate::record::MemberPhase;
use crate::view::{ClusterView, STALL_TIMEOUT, quorum_size};

/// An automatic recovery begins this long after a majority of the volumes was lost.
pub(crate) const AUTOMATIC_RECOVERY_DELAY: Duration = Duration::from_secs(300);

/// The state of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Quorum {
    /// The cluster has not formed yet, is hibernated, or is being recovered or deleted.
    NotExpected,
    Present,
    /// Enough pods are ready, but the operator cannot ask the members. The fault may be on the operator's side.
    Unknown(String),
    /// Too few members run, but enough volumes exist. The cluster recovers when its pods start.
    PodsDown(String),
    /// So many volumes are lost that the remaining members are not a quorum.
    VolumesLost(String),
}

pub(crate) fn state(view: &ClusterView<'_>) -> Quorum {
    let Some(record) = view.record() else {
        return without_record(view);
    };
    if record.cluster_id.is_none() || record.hibernated || record.recovery.is_some() {
        return Quorum::NotExpected;
    }
    if view.confirmed_members().is_some() {
        return Quorum::Present;
    }
    if deletion::is_in_progress(view) {
        return Quorum::NotExpected;
    }
    let voters = voters(view);
    if voters.is_empty()
        && let Some(message) = only_removed_members(view)
    {
        return Quorum::VolumesLost(message);
    }
    let voters_with_data = voters
        .iter()
        .filter(|ordinal| !is_data_gone(view, **ordinal))
        .count();
    let needed = quorum_size(voters.len());
    if voters_with_data < needed {
        let lost: Vec<String> = voters
            .iter()
            .filter(|ordinal| is_data_gone(view, **ordinal))
            .map(|ordinal| view.observed.cluster.member(*ordinal))
            .collect();
        return Quorum::VolumesLost(format!(
            "the volumes of {} are lost, or are on nodes that no longer exist: {voters_with_data} of {} voters have \
             their data, {needed} are needed. The operator changes nothing. Restore a backup into a new cluster, or form a \
             cluster from a surviving member with the annotation mainstay.dev/recover-quorum: \"{}\"",
            lost.join(", "),
            voters.len(),
            record.recoveries
        ));
    }
    let ready_pods = voters
        .iter()
        .filter(|ordinal| view.pod(**ordinal).is_some_and(|pod| pod.ready));
    let ready_pods = ready_pods.count();
    if ready_pods >= needed {
        let why = match &view.observed.members {
            MemberView::Unknown(why) => why.clone(),
            MemberView::Known(members) if view.members().is_none() => {
                format!(
                    "the members belong to cluster {}, which is not the one in the record",
                    members.cluster_id
                )
            }
            MemberView::Known(_) => "no member answers a linearizable read".to_owned(),
        };
        return Quorum::Unknown(format!("{ready_pods} pods are ready, but {why}"));
    }
    Quorum::PodsDown(format!(
        "{ready_pods} of {} voters have a ready pod, {needed} are needed; their volumes exist, so the \
         cluster comes back with its pods. The operator changes nothing",
        voters.len()
    ))
}

/// The message for a cluster that has adopted only volumes of removed members. `None` if no member was removed.
fn only_removed_members(view: &ClusterView<'_>) -> Option<String> {
    let ordinals = view.member_records().into_keys();
    let names: Vec<String> = ordinals
        .filter(|ordinal| was_removed(view, *ordinal))
        .map(|ordinal| view.observed.cluster.member(ordinal))
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "no voter has a volume. These pods have the data of a removed member: {}. A removed member cannot start \
             again. The operator changes nothing. Restore a backup into a new cluster",
            names.join(", ")
        )
    })
}

/// Whether the member reports that it was removed from the cluster. It is possible that the record does not show the removal yet.
fn was_removed(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let probe = view.observed.probes.get(&ordinal);
    probe.is_some_and(Probe::was_removed)
}

/// The state of a cluster whose record is lost or cannot be read. Only the status says whether it was formed.
fn without_record(view: &ClusterView<'_>) -> Quorum {
    let status = view.observed.status.as_ref();
    let is_formed = status.is_some_and(|status| status.cluster_id.is_some());
    if !is_formed || view.observed.spec.hibernated || deletion::is_in_progress(view) {
        return Quorum::NotExpected;
    }
    if adoption::members_without_record(view).is_some() {
        return Quorum::Present;
    }
    let pods = view.observed.pods.values();
    match pods.filter(|pod| pod.ready).count() {
        0 => Quorum::PodsDown("no member has a ready pod".to_owned()),
        ready => Quorum::Unknown(format!("{ready} pods are ready, but no quorum answers")),
    }
}

/// The ordinals of the voters, as the members report them. If no member answers, the voters in the record.
pub(crate) fn voters(view: &ClusterView<'_>) -> Vec<u32> {
    let records = view.member_records();
    if let Some(members) = view.members() {
        let is_voter = |ordinal: &u32| {
            let url = view.observed.cluster.peer_url(*ordinal);
            let mut rows = members.list.iter().filter(|member| !member.learner);
            rows.any(|member| member.peer_urls.contains(&url))
        };
        if view.record().is_some_and(|record| record.adopting) {
            return (0..adoption::MAX_ORDINALS).filter(is_voter).collect();
        }
        return records.into_keys().filter(is_voter).collect();
    }
    let is_voter = |phase: MemberPhase| {
        matches!(
            phase,
            MemberPhase::Bootstrapping
                | MemberPhase::Voter
                | MemberPhase::Leaving
                | MemberPhase::Replacing
                | MemberPhase::Identifying
        )
    };
    let voters = records
        .into_iter()
        .filter(|(ordinal, member)| is_voter(member.phase) && !was_removed(view, *ordinal));
    voters.map(|(ordinal, _)| ordinal).collect()
}

/// Whether the data of a member is lost, or is on a node whose Node object was deleted. In the second case the node can
/// register again, so the member is not replaced immediately.
pub(crate) fn is_data_gone(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let volume = view.volume(ordinal);
    has_lost_its_volume(view, ordinal)
        || adoption::has_no_data(view, ordinal)
        || volume.is_some_and(|volume| volume.node_gone)
}

/// Whether the member has certainly lost its volume: its claim was replaced or is in phase `Lost`, the member reports that its
/// directory is empty, or `has_failed_to_join` is true.
pub(crate) fn has_lost_its_volume(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let member = view.member_records().get(&ordinal).copied();
    let recorded_uid = member.and_then(|member| member.volume_uid.as_ref());
    let volume = view.volume(ordinal);
    let is_volume_gone = match (recorded_uid, volume) {
        (Some(uid), Some(volume)) => *uid != volume.uid || volume.lost,
        (None, Some(volume)) => volume.lost,
        (_, None) => false,
    };
    let was_voter = member.is_some_and(|member| {
        matches!(
            member.phase,
            MemberPhase::Voter | MemberPhase::Leaving | MemberPhase::Replacing
        )
    });
    let probe = view.observed.probes.get(&ordinal);
    let reports_loss = probe
        .is_some_and(|probe| probe.has_lost_its_data() || was_voter && probe.looks_for_a_cluster());
    is_volume_gone || reports_loss || has_failed_to_join(view, ordinal)
}

/// Whether a member has been running for a long time but has not joined the cluster that the others have formed. A new member
/// would have joined, so this one was in the cluster before and has lost its directory. A member with a ready pod has joined,
/// even if it does not answer the operator.
fn has_failed_to_join(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let is_formed = view
        .record()
        .is_some_and(|record| record.cluster_id.is_some());
    let member = view.member_records().get(&ordinal).copied();
    let Some(member) = member.filter(|member| is_formed && member.is_forming()) else {
        return false;
    };
    let runs_but_is_unready = view
        .pod(ordinal)
        .is_some_and(|pod| pod.phase == PodPhase::Running && !pod.is_down() && !pod.ready);
    let answers = member.id().is_some_and(|id| view.status(id).is_some());
    runs_but_is_unready && !answers && view.time_since(member.since) > STALL_TIMEOUT
}

/// Without a quorum, this rule waits, so no rule with a lower priority runs.
pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    if planted(Fault::ActBlindly) {
        return None;
    }
    let (reason, message) = match state(view) {
        Quorum::NotExpected | Quorum::Present => return None,
        Quorum::Unknown(message) => {
            return activity(Phase::Unknown, Reason::StateUnknown, message)
                .stalled(Reason::StateUnknown)
                .wait();
        }
        Quorum::PodsDown(_) if older_member::message(view).is_some() => {
            return older_member::stall(view);
        }
        Quorum::PodsDown(message) => (Reason::PodsDown, message),
        Quorum::VolumesLost(message) => (Reason::VolumesLost, message),
    };
    activity(Phase::QuorumLost, reason, message)
        .stalled(reason)
        .wait()
}
