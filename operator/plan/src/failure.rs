//! Detects failed members and replaces them.
//!
//! A member that has lost its volume has failed. A member that has lost only its pod has not failed: the StatefulSet
//! creates the pod again. Members are replaced one at a time, and only while the others are a quorum. Only a few are replaced
//! per hour: if members fail one after another, a person must find the cause. Requests and the failures of nodes do not count
//! for that limit. A failed member that still serves is replaced only when all others are voters.

use std::time::Duration;

use jiff::Timestamp;
use mainstay_operator_api::annotation;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::observed::Pod;
use crate::record::MemberPhase;
use crate::stranded::{self, Cause};
use crate::view::ClusterView;
use crate::{membership_change, quorum, retained_volumes, volume, volume_copies};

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
    pub kind: FailureKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The same cause may hit the new member, so the replacement counts for [`MAX_REPLACEMENTS`].
    MayRepeat,
    /// A person has asked for the replacement.
    Requested,
    /// See `stranded.rs`. The old volume may be intact, so it is kept.
    Stranded,
}

/// All failed members, the most certain failures first.
pub(crate) fn all(view: &ClusterView<'_>) -> Vec<Failure> {
    let members = view.member_records().into_iter();
    let voters = members.filter(|(_, member)| member.is_voter());
    let ordinals: Vec<u32> = voters.map(|(ordinal, _)| ordinal).collect();
    let checks = [
        replacement_request,
        corrupt_data,
        lost_volume,
        copied_volume,
        deleted_claim,
        stranded_member,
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
        kind: FailureKind::Requested,
    })
}

fn corrupt_data(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let id = view.member_records().get(&ordinal)?.id()?;
    view.is_corrupt(id).then(|| Failure {
        ordinal,
        reason: Reason::DataCorrupt,
        message: "its data differs from that of the others".to_owned(),
        may_replace: view.observed.spec.recovery.failed_member == Repair::Automatic,
        kind: FailureKind::MayRepeat,
    })
}

fn lost_volume(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let serves = view.takes_part(ordinal);
    (!serves && quorum::has_lost_its_volume(view, ordinal)).then(|| Failure {
        ordinal,
        reason: Reason::VolumeLost,
        message: "its volume is gone or empty".to_owned(),
        may_replace: true,
        kind: FailureKind::MayRepeat,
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
        kind: FailureKind::MayRepeat,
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
        kind: FailureKind::MayRepeat,
    })
}

/// The member has been stranded for longer than the spec allows. If only a person may replace it, `finding.rs` says so.
fn stranded_member(view: &ClusterView<'_>, ordinal: u32) -> Option<Failure> {
    let stranded = stranded::find(view, ordinal).filter(|it| it.has_failed)?;
    let is_voter = view.member_records().get(&ordinal)?.is_voter();
    let (reason, kind) = match stranded.cause {
        // This volume is new. The next one may not work either.
        Cause::CannotMount(_) if !is_voter => (Reason::MemberUnavailable, FailureKind::MayRepeat),
        Cause::NodeDeleted(_) => (Reason::VolumeLost, FailureKind::Stranded),
        _ => (Reason::MemberUnavailable, FailureKind::Stranded),
    };
    Some(Failure {
        ordinal,
        reason,
        message: stranded.cause.describe(),
        may_replace: true,
        kind,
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
        kind: FailureKind::MayRepeat,
    })
}

/// Whether a pod has been down for longer than the spec allows.
fn is_down_too_long(view: &ClusterView<'_>, pod: &Pod) -> bool {
    let limit = stranded::replace_after(view);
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
        kind: FailureKind::MayRepeat,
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

/// Replaces a learner that crashes or is stranded, or whose replacement is requested.
pub(crate) fn replace_learner(view: &ClusterView<'_>, ordinal: u32) -> Option<Decision> {
    let failure = replacement_request(view, ordinal)
        .or_else(|| crash_loop(view, ordinal))
        .or_else(|| stranded_member(view, ordinal))?;
    failure.may_replace.then(|| begin(view, &failure))?
}

/// Begins to replace a member, unless too many were replaced recently.
fn begin(view: &ClusterView<'_>, failure: &Failure) -> Option<Decision> {
    let name = view.observed.cluster.member(failure.ordinal);
    let activity_for = |message: String| activity(Phase::Repairing, failure.reason, message);
    let recent = recent_replacements(view, &view.record()?.replacements);
    let is_voter = view.member_records().get(&failure.ordinal)?.is_voter();
    // A node that is drained and gets a new disk leaves an empty volume or a deleted claim behind.
    let follows_drain = is_voter
        && failure.reason == Reason::VolumeLost
        && stranded::was_drained(view, failure.ordinal);
    let counts = failure.kind == FailureKind::MayRepeat && !follows_drain;
    if counts && recent.len() >= MAX_REPLACEMENTS {
        let message = format!(
            "{name}: {}. {MAX_REPLACEMENTS} members were replaced within an hour; the next replacement waits{}",
            failure.message,
            stranded::replace_advice(view, failure.ordinal)
        );
        return activity_for(message)
            .stalled(Reason::TooManyReplacements)
            .wait();
    }
    if is_voter
        && failure.kind == FailureKind::Stranded
        && let Some(step) = retained_volumes::retain(view, failure.ordinal)
    {
        return activity_for(format!(
            "{name}: keeping its old volume until a new member has caught up"
        ))
        .with(step);
    }
    let volume = view
        .volume(failure.ordinal)
        .map(|volume| volume.uid.clone());
    let step = view.update_record(|record| {
        record.replacements = recent
            .into_iter()
            .chain(counts.then(|| view.now()))
            .collect();
        if let Some(member) = record.members.get_mut(&failure.ordinal) {
            if member.phase == MemberPhase::Joining || failure.kind == FailureKind::Stranded {
                // The record does not contain the volume of a new member yet. The volume may be the cause of the failure, so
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
