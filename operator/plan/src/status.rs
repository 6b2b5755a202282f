//! The status of a cluster. It always describes the whole cluster, not only the current step.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use mainstay_ids::MemberId;
use mainstay_operator_api::quantity::Bytes;
use mainstay_operator_api::status::{MainstayClusterStatus, MemberStatus, Phase};

use crate::decision::Decision;
use crate::finding::{self, Finding};
use crate::observed::TlsView;
use crate::quorum::{self, Quorum};
use crate::record::{MemberRecord, Record};
use crate::view::ClusterView;
use crate::{backup_check, condition, deletion, rotation, volume};

pub(crate) fn build(view: &ClusterView<'_>, decision: Option<&Decision>) -> MainstayClusterStatus {
    let findings = finding::all(view);
    let quorum = quorum::state(view);
    let old = view.observed.status.as_ref();
    let serving_count = view.serving_count();
    let replicas = view.observed.spec.replicas;
    let record = view.record();
    let listed_count = view.confirmed_members().map(|members| members.list.len());
    let recorded_count = record.map_or(0, |record| record.members.len());
    let conditions = condition::all(view, decision, &findings, &quorum);
    MainstayClusterStatus {
        observed_generation: generation(view, decision),
        phase: Some(phase(view, decision, &findings, &quorum)),
        ready: Some(format!("{serving_count}/{replicas}")),
        replicas: to_i32(listed_count.unwrap_or(recorded_count)),
        ready_replicas: to_i32(serving_count),
        selector: Some(format!(
            "app.kubernetes.io/name=mainstay,app.kubernetes.io/instance={}",
            view.observed.cluster.name
        )),
        cluster_id: record
            .and_then(|record| record.cluster_id.clone())
            .or_else(|| old.and_then(|status| status.cluster_id.clone())),
        leader: leader(view),
        version: match record {
            Some(record) => record.version.clone(),
            None => old.and_then(|status| status.version.clone()),
        },
        db_size: largest_db_size(view).map(|bytes| Bytes(bytes).to_string()),
        storage_size: volume::reached_size(view),
        certificates_until: first_expiry(&view.observed.tls)
            .map(|at| at.strftime("%Y-%m-%d").to_string()),
        reload_clients_before: rotation::deadline_for_clients(view).map(Time),
        recoveries: match record {
            Some(record) => record.recoveries,
            None => old.map_or(0, |status| status.recoveries),
        },
        // The controller sets this field, because only the controller knows which clusters wait for each other.
        operator_upgrade: false,
        owns_volumes: deletion::owns_volumes(view),
        started_empty_at: record.and_then(Record::started_empty_at).map(Time),
        restored_at: record.and_then(Record::restored_at).map(Time),
        awaits_access_rules: record
            .is_some_and(|record| record.closed && record.cluster_id.is_some()),
        backup_check: backup_check::wanted(view),
        members: members(view),
        conditions,
    }
}

/// The generation of the spec that the status describes. The old generation stays in two cases: the status does not show
/// the planned step (`decision::step_without_status`), or the StatefulSet controller has not processed the template yet.
/// Otherwise a changed cluster would look ready before anything was done.
pub(crate) fn generation(view: &ClusterView<'_>, decision: Option<&Decision>) -> Option<i64> {
    let is_step_without_status = decision.is_some_and(|decision| decision.activity.is_none());
    let workload = view.observed.workload.as_ref();
    let is_unprocessed = workload.is_some_and(|workload| workload.update_revision.is_empty());
    let old = view.observed.status.as_ref();
    match is_step_without_status || is_unprocessed {
        true => old.and_then(|status| status.observed_generation),
        false => Some(view.observed.cluster.generation),
    }
}

fn to_i32(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn phase(
    view: &ClusterView<'_>,
    decision: Option<&Decision>,
    findings: &[Finding],
    quorum: &Quorum,
) -> Phase {
    let activity = decision.and_then(|decision| decision.activity.as_ref());
    // If the status does not show the step, the old phase stays. See `condition::keep_during_step_without_status`.
    let old_status = view.observed.status.as_ref();
    let old_phase = old_status.and_then(|status| status.phase);
    match (activity, quorum) {
        (Some(activity), _) => activity.phase,
        (None, Quorum::PodsDown(_) | Quorum::VolumesLost(_)) => Phase::QuorumLost,
        (None, Quorum::Unknown(_)) => Phase::Unknown,
        (None, Quorum::NotExpected) if decision.is_some() => {
            let old_phase = old_phase.filter(|_| view.record().is_some());
            old_phase.unwrap_or(Phase::Pending)
        }
        (None, _) if !findings.is_empty() => Phase::Degraded,
        (None, _) if decision.is_some() => old_phase.unwrap_or(Phase::Running),
        (None, _) => Phase::Running,
    }
}

fn leader(view: &ClusterView<'_>) -> Option<String> {
    let id = view.leader()?;
    let member = view.member_by_id(id)?;
    Some(member.name.clone())
}

fn largest_db_size(view: &ClusterView<'_>) -> Option<u64> {
    let statuses = view.members()?.status.values();
    statuses.map(|status| status.db_size).max()
}

/// The earliest expiry of all CAs and certificates.
pub(crate) fn first_expiry(tls: &TlsView) -> Option<jiff::Timestamp> {
    let cas = tls.cas.values().map(|ca| ca.signing.not_after);
    let leaves = tls.leaves.values().map(|certificate| certificate.not_after);
    cas.chain(leaves).min()
}

fn members(view: &ClusterView<'_>) -> Vec<MemberStatus> {
    let records = view.member_records().into_iter();
    records
        .map(|(ordinal, member)| member_status(view, ordinal, member))
        .collect()
}

fn member_status(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> MemberStatus {
    let id = member.id();
    let status = id.and_then(|id| view.status(id));
    let listed = id.and_then(|id| view.member_by_id(id));
    let serves = listed.is_some_and(|listed| view.serves(listed));
    let leader = view.leader();
    let role = match (status, listed) {
        (None, _) => "none",
        (Some(_), _) if id == leader => "leader",
        (Some(status), listed) if status.learner || listed.is_some_and(|listed| listed.learner) => {
            "learner"
        }
        (Some(status), _) if status.leader == MemberId::NONE => "none",
        (Some(_), _) => "follower",
    };
    let leader_applied = leader
        .and_then(|leader| view.status(leader))
        .map(|status| status.applied);
    let lag = status.and_then(|status| Some(leader_applied?.saturating_sub(status.applied)));
    let is_awake = !view.record().is_some_and(|record| record.hibernated);
    MemberStatus {
        name: view.observed.cluster.member(ordinal),
        id: member.member_id.clone(),
        role: Some(role.to_owned()),
        ready: serves,
        phase: Some(format!("{:?}", member.phase)),
        incarnation: member.incarnation,
        version: status.map(|status| status.version.clone()),
        updated: view.pod(ordinal).is_some_and(|pod| !view.is_outdated(pod)),
        lag: lag.and_then(|lag| i64::try_from(lag).ok()),
        db_size: status.and_then(|status| i64::try_from(status.db_size).ok()),
        certificates_until: first_expiry(&view.observed.tls).map(Time),
        message: (!serves && is_awake).then(|| finding::why_unavailable(view, ordinal)),
    }
}
