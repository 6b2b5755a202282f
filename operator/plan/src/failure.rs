//! Detects failed members and replaces them.
//!
//! A member that has lost its volume has failed. A member that has lost only its pod has not failed: the StatefulSet
//! creates the pod again. Members are replaced one at a time, and only while the others are a quorum. Only a few are replaced
//! per hour: if members fail one after another, a person must find the cause. A failed member that still serves is replaced
//! only when all others are voters.

use std::time::Duration;

use jiff::Timestamp;
use mainstay_operator_api::annotation;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::observed::Pod;
use crate::record::MemberPhase;
use crate::view::ClusterView;
use crate::{membership_change, quorum, volume, volume_copies};

/// The limit of replacements in an hour.
const MAX_REPLACEMENTS: usize = 3;
const HOUR: Duration = Duration::from_secs(3600);
/// After this many restarts, a member that crashes counts as failed.
const MIN_RESTARTS: u32 = 5;

/// A failed member, and why it must be replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub ordinal: u32,
    pub reason: Reason,
    pub message: String,
    /// Whether the spec allows the operator to replace it.
    pub may_replace: bool,
}

/// All failed members, the most certain failures first.
pub(crate) fn all(view: &ClusterView<'_>) -> Vec<Failure> {
    let members = view.member_records().into_iter();
    let is_voter = |phase| matches!(phase, MemberPhase::Voter | MemberPhase::Bootstrapping);
    let voters = members.filter(|(_, member)| is_voter(member.phase));
    let ordinals: Vec<u32> = voters.map(|(ordinal, _)| ordinal).collect();
    let checks = [
        replacement_request,
        corrupt_data,
        lost_volume,
        copied_volume,
        deleted_claim,
        lost_node,
        removed_member,
        crash_loop,
    ];
    let mut failures: Vec<Failure> = Vec::new();
    for check in checks {
        for ordinal in &ordinals {
            let is_known = failures.iter().any(|failure| failure.ordinal == *ordinal);
            if let Some(failure) = check(view, *ordinal).filter(|_| !is_known) {
                failures.push(failure);
            }
        }
    }
    failures
}

/// The annotation `REPLACE_MEMBER` requests a replacement. Its value is `<ordinal>:<incarnation>` of the member to replace. The
/// only voter of a cluster cannot be replaced.
fn replacement_request(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let text = view
        .observed
        .cluster
        .annotations
        .get(annotation::REPLACE_MEMBER)?;
    let member = view.member_records().get(&ordinal).copied()?;
    let is_requested = *text == format!("{ordinal}:{}", member.incarnation);
    let is_replaceable = member.phase == MemberPhase::Joining || view.voters().len() > 1;
    (is_requested && is_replaceable).then(|| Failure {
        ordinal,
        reason: Reason::Replacing,
        message: "the annotation requests its replacement".to_owned(),
        may_replace: true,
    })
}

fn corrupt_data(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let id = view.member_records().get(&ordinal)?.id()?;
    view.is_corrupt(id).then(|| Failure {
        ordinal,
        reason: Reason::DataCorrupt,
        message: "its data differs from that of the others".to_owned(),
        may_replace: view.observed.spec.recovery.failed_member == Repair::Automatic,
    })
}

fn lost_volume(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let serves = view.takes_part(ordinal);
    (!serves && quorum::has_lost_its_volume(view, ordinal)).then(|| Failure {
        ordinal,
        reason: Reason::VolumeLost,
        message: "its volume is gone or empty".to_owned(),
        may_replace: true,
    })
}

/// Somebody has replaced the volume of the member by a copy, so the member may lack entries that it had confirmed to the others.
/// The only member of a cluster continues with the copy, because there are no others.
pub(crate) fn copied_volume(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let is_replaceable = view.voters().len() > 1;
    (is_replaceable && volume_copies::continues_with_copy(view, ordinal)).then(|| Failure {
        ordinal,
        reason: Reason::VolumeLost,
        message: "somebody has replaced its volume by a copy, which can be older than the data of the others"
            .to_owned(),
        may_replace: true,
    })
}

/// Somebody has deleted the claim of the member. The member still serves, but its data is lost when its pod stops. The only
/// member of a cluster cannot be replaced, so in that case `finding.rs` tells the user what to do.
fn deleted_claim(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let is_replaceable = view.voters().len() > 1;
    (is_replaceable && volume::is_claim_deleted(view, ordinal)).then(|| Failure {
        ordinal,
        reason: Reason::VolumeLost,
        message: "somebody has deleted its PersistentVolumeClaim".to_owned(),
        may_replace: true,
    })
}

/// The volume of the member is on a node that no longer exists, and the member has been down for longer than the spec allows.
/// The operator waits that long because the node may come back.
fn lost_node(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    view.volume(ordinal).filter(|volume| volume.node_gone)?;
    let is_down_too_long = is_down_too_long(view, view.pod(ordinal)?);
    (is_down_too_long && !view.takes_part(ordinal)).then(|| Failure {
        ordinal,
        reason: Reason::VolumeLost,
        message: "its volume is on a node that no longer exists".to_owned(),
        may_replace: view.observed.spec.recovery.failed_member == Repair::Automatic,
    })
}

/// Somebody has removed the member, for example with `etcdctl member remove`. Its data cannot be used again.
fn removed_member(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    // During an adoption, `adoption::compare` must update the record first.
    let record = view.record().filter(|record| !record.adopting)?;
    let id = record.members.get(&ordinal)?.id()?;
    view.confirmed_members()?;
    // If another member has the peer URL of this ordinal, a person must first remove that other member.
    let is_listed = view.member_by_id(id).is_some() || view.member_at(ordinal).is_some();
    (!is_listed).then(|| Failure {
        ordinal,
        reason: Reason::MemberUnavailable,
        message: "somebody has removed it from the cluster".to_owned(),
        may_replace: true,
    })
}

/// Whether a pod has been down for longer than the spec allows.
fn is_down_too_long(view: &ClusterView<'_>, pod: &Pod) -> bool {
    let limit = Duration::from_secs(view.observed.spec.recovery.replace_after_seconds.into());
    let since = pod.unready_since;
    since.is_some_and(|since| view.time_since(since) >= limit)
}

/// The member has crashed repeatedly, for longer than the spec allows. Crashes for lack of memory do not count, because a new
/// volume would not help. A lost node does not count either: Kubernetes creates the pod again on another node.
fn crash_loop(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let pod = view.pod(ordinal)?;
    let crashes =
        pod.waiting.as_deref() == Some("CrashLoopBackOff") && pod.restarts >= MIN_RESTARTS;
    if pod.node_gone || !crashes || pod.out_of_memory {
        return None;
    }
    let is_down_too_long = is_down_too_long(view, pod);
    let serves = view.takes_part(ordinal);
    // During a rollout, the new template may be the cause. Then a new volume does not help, and the old volume has an intact
    // copy of the data.
    let mut pods = view.observed.pods.values();
    let is_rolling_out = pods.any(|pod| view.is_outdated(pod));
    (is_down_too_long && !serves && !is_rolling_out).then(|| Failure {
        ordinal,
        reason: Reason::MemberCrashing,
        message: format!("it has crashed {} times", pod.restarts),
        may_replace: view.observed.spec.recovery.failed_member == Repair::Automatic,
    })
}

/// Whether the failed member still serves, for example because only its claim was deleted. Such a member is replaced last:
/// the cluster needs it until all other members are voters again.
fn still_serves(view: &ClusterView<'_>, failure: &Failure) -> bool {
    let members = view.member_records();
    let id = members.get(&failure.ordinal).and_then(|member| member.id());
    let listed = id.and_then(|id| view.member_by_id(id));
    listed.is_some_and(|member| view.serves(member))
}

/// The other members that must be replaced and do not serve. They are replaced first.
pub(crate) fn others_down(view: &ClusterView<'_>, ordinal: u32) -> Vec<Failure> {
    let mut failures = all(view);
    failures.retain(|failure| {
        failure.ordinal != ordinal && failure.may_replace && !still_serves(view, failure)
    });
    failures
}

/// Whether another member must be replaced before this one, and the cluster keeps its quorum without that other member.
pub(crate) fn has_other_failure(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let failures = others_down(view, ordinal);
    failures.iter().any(|failure| can_replace(view, failure))
}

fn can_replace(view: &ClusterView<'_>, failure: &Failure) -> bool {
    let members = view.member_records();
    let id = members.get(&failure.ordinal).and_then(|member| member.id());
    id.is_some_and(|id| view.can_remove(id))
}

/// Begins to replace the first failed member that can be replaced.
pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    view.confirmed_members()?;
    let stuck_learner = view.stuck_learner();
    let is_changing = record.in_flight().is_some() || !view.learners().is_empty();
    if is_changing && stuck_learner.is_none() {
        return None;
    }
    let mut members = record.members.values();
    let no_member_is_missing =
        stuck_learner.is_none() && members.all(|member| member.phase != MemberPhase::Held);
    let failures: Vec<Failure> = all(view)
        .into_iter()
        .filter(|failure| {
            failure.may_replace && (no_member_is_missing || !still_serves(view, failure))
        })
        .collect();
    let replaceable = failures.iter().find(|failure| can_replace(view, failure));
    let failure = replaceable.or(failures.first())?;
    let name = view.observed.cluster.member(failure.ordinal);
    let activity_for = |message: String| activity(Phase::Repairing, failure.reason, message);
    if replaceable.is_none() {
        let is_only_member = view.voters().len() == 1;
        let message = match is_only_member {
            true => format!(
                "{name}: {}. It is the only member: restore a backup into a new cluster",
                failure.message
            ),
            false => format!(
                "{name}: {}. It will be replaced when the others are a quorum without it",
                failure.message
            ),
        };
        return activity_for(message).stalled(failure.reason).wait();
    }
    let decision = begin(view, failure)?;
    match stuck_learner {
        Some((ordinal, _)) if decision.step.is_some() => {
            // There can be only one learner at a time. So the stuck learner is removed now and added again later.
            let text = "it does not run; it is removed for now because another member has failed";
            let name = view.observed.cluster.member(ordinal);
            let step = membership_change::set_phase(view, ordinal, MemberPhase::Replacing);
            activity_for(format!("{name}: {text}")).with(step)
        }
        _ => Some(decision),
    }
}

/// Replaces a learner that crashes, or whose replacement is requested.
pub(crate) fn replace_learner(view: &ClusterView<'_>, ordinal: u32) -> Option<Decision> {
    let failure = replacement_request(view, ordinal).or_else(|| crash_loop(view, ordinal))?;
    failure.may_replace.then(|| begin(view, &failure))?
}

/// Begins to replace a member, unless too many were replaced recently.
fn begin(view: &ClusterView<'_>, failure: &Failure) -> Option<Decision> {
    let name = view.observed.cluster.member(failure.ordinal);
    let activity_for = |message: String| activity(Phase::Repairing, failure.reason, message);
    let recent = recent_replacements(view, &view.record()?.replacements);
    if recent.len() >= MAX_REPLACEMENTS {
        let message = format!(
            "{name}: {}. {MAX_REPLACEMENTS} members were replaced within an hour; the next replacement waits",
            failure.message
        );
        return activity_for(message)
            .stalled(Reason::TooManyReplacements)
            .wait();
    }
    let volume = view
        .volume(failure.ordinal)
        .map(|volume| volume.uid.clone());
    let step = view.update_record(|record| {
        record.replacements = recent.into_iter().chain([view.now()]).collect();
        if let Some(member) = record.members.get_mut(&failure.ordinal) {
            if member.phase == MemberPhase::Joining {
                // The record does not contain the volume of a learner yet. The volume may be the cause of the failure, so
                // record it here: then the replacement deletes it too.
                member.volume_uid = volume;
            }
            member.phase = MemberPhase::Replacing;
            member.since = view.now();
        }
    });
    activity_for(format!("{name}: {}; replacing it", failure.message)).with(step)
}

fn recent_replacements(view: &ClusterView<'_>, replacements: &[Timestamp]) -> Vec<Timestamp> {
    let recent = replacements
        .iter()
        .filter(|at| view.time_since(**at) < HOUR);
    recent.copied().collect()
}
