//! Recovers a cluster that has lost its quorum permanently: one survivor forms a new cluster from its data. A
//! person must request this, or the spec must allow it.
//!
//! First, every member gets the intent `hold` and stops, so that the old cluster cannot return next to the new one. Then the
//! member with the newest log forms a cluster of one, with a new incarnation. The others are added one by one,
//! as learners with empty directories.

use mainstay_ids::MemberId;
use mainstay_operator_api::annotation;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_api::status::Phase;

use crate::decision::{Activity, Decision, activity, step_without_status};
use crate::observed::{LogEnd, Pod};
use crate::quorum::{self, Quorum};
use crate::record::{MemberPhase, Origin, Record, Recovery, RecoveryPhase};
use crate::step::Step;
use crate::view::{ClusterView, STALL_TIMEOUT};
use crate::{objects, own_backups, rollout, stranded, volume};

fn recovering(message: impl Into<String>) -> Activity {
    activity(Phase::Recovering, Reason::Recovering, message)
}

/// Begins a recovery if the quorum is lost, and the recovery was requested or is automatic.
pub(crate) fn begin(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let state = quorum::state(view);
    if !matches!(state, Quorum::PodsDown(_) | Quorum::VolumesLost(_)) {
        return None;
    }
    let survivor = match (checked_survivor(view), &state) {
        (Some(Ok(survivor)), _) => survivor,
        (Some(Err(why)), _) => {
            let refusal = activity(Phase::QuorumLost, Reason::RecoveryRefused, why);
            return refusal.stalled(Reason::RecoveryRefused).wait();
        }
        (None, Quorum::VolumesLost(_)) if may_recover_automatically(view) => None,
        (None, _) => return None,
    };
    let voters = quorum::voters(view);
    if voters
        .iter()
        .all(|ordinal| quorum::is_data_gone(view, *ordinal))
    {
        let why = "no voter has its volume, so no member can form a cluster. Restore a backup \
                   into a new cluster";
        let refusal = activity(Phase::QuorumLost, Reason::RecoveryRefused, why);
        return refusal.stalled(Reason::RecoveryRefused).wait();
    }
    let number = record.recoveries + 1;
    let step = view.update_record(|record| {
        record.recoveries = number;
        record.recovery = Some(Recovery {
            phase: RecoveryPhase::Fencing,
            since: view.now(),
            survivor,
        });
    });
    recovering(format!("recovery {number}: stopping all members")).with(step)
}

/// The number of the first recovery of an adopted cluster. If the annotation `RECOVER_QUORUM` exists already, it was meant for
/// the former cluster and must not start a recovery. So the result is higher than the number in that annotation.
pub(crate) fn first_number(view: &ClusterView<'_>) -> u32 {
    let annotations = &view.observed.cluster.annotations;
    let former = annotations.get(annotation::RECOVER_QUORUM);
    let former = former.and_then(|text| text.split(':').next()?.parse::<u32>().ok());
    former.map_or(0, |number| number.saturating_add(1))
}

/// Begins a recovery of an adopted cluster whose volumes may be copies from different times (see `volume_copies.rs`).
/// No person has to request this recovery: a quorum of the volumes exists, and the member with the newest log continues.
pub(crate) fn begin_with_newest_log(view: &ClusterView<'_>, record: &mut Record) {
    record.recoveries = record.recoveries.saturating_add(1);
    record.recovery = Some(Recovery {
        phase: RecoveryPhase::Fencing,
        since: view.now(),
        survivor: None,
    });
}

/// Whether the spec allows an automatic recovery and the volumes have been lost for long enough.
fn may_recover_automatically(view: &ClusterView<'_>) -> bool {
    if view.observed.spec.recovery.quorum_loss != Repair::Automatic {
        return false;
    }
    let conditions = view
        .observed
        .status
        .iter()
        .flat_map(|status| &status.conditions);
    let mut lost = conditions.filter(|condition| {
        condition.type_ == "QuorumLost"
            && condition.status == "True"
            && condition.reason == Reason::VolumesLost.to_string()
    });
    lost.any(|condition| {
        view.time_since(condition.last_transition_time.0) >= quorum::AUTOMATIC_RECOVERY_DELAY
    })
}

/// Reads the annotation that requests a recovery: `<number>` or `<number>:<survivor>`. `None` if there is no
/// annotation, or if its recovery is done. The error says what is wrong with the annotation.
fn requested_survivor(view: &ClusterView<'_>) -> Option<Result<Option<u32>, String>> {
    let record = view.record()?;
    let text = view
        .observed
        .cluster
        .annotations
        .get(annotation::RECOVER_QUORUM)?;
    let (number, survivor) = match text.split_once(':') {
        Some((number, survivor)) => (number, Some(survivor)),
        None => (text.as_str(), None),
    };
    let number = number.parse::<u32>();
    if number
        .as_ref()
        .is_ok_and(|number| *number < record.recoveries)
    {
        return None;
    }
    if number != Ok(record.recoveries) {
        return Some(Err(format!(
            "{} is {text:?}; the next recovery has the number {}",
            annotation::RECOVER_QUORUM,
            record.recoveries
        )));
    }
    let Some(survivor) = survivor else {
        return Some(Ok(None));
    };
    let ordinal = survivor.parse::<u32>().ok();
    let ordinal = ordinal.filter(|ordinal| record.members.contains_key(ordinal));
    Some(ordinal.map(Some).ok_or_else(|| {
        format!(
            "{} names member {survivor:?}, which does not exist",
            annotation::RECOVER_QUORUM
        )
    }))
}

/// Like [`requested_survivor`], but refuses a member without data.
fn checked_survivor(view: &ClusterView<'_>) -> Option<Result<Option<u32>, String>> {
    let survivor = match requested_survivor(view)? {
        Ok(Some(survivor)) if has_no_data(view, survivor) => Err(format!(
            "{} names {}, whose volume is lost or empty: name a member that has its data",
            annotation::RECOVER_QUORUM,
            view.observed.cluster.member(survivor)
        )),
        other => other,
    };
    Some(survivor)
}

/// Whether a member cannot form a cluster, because its volume is lost or empty. Only members with data report their id.
fn has_no_data(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let probe = view.observed.probes.get(&ordinal);
    match probe {
        Some(probe) if probe.id != MemberId::NONE => false,
        Some(probe) if probe.is_held() => true,
        _ => quorum::is_data_gone(view, ordinal),
    }
}

/// Continues with another survivor if a person names one in the annotation. A person does that if the former survivor cannot
/// start.
fn change_survivor(view: &ClusterView<'_>, recovery: &Recovery) -> Option<Decision> {
    let survivor = checked_survivor(view)?.ok()??;
    if recovery.survivor == Some(survivor) {
        return None;
    }
    let step = view.update_record(|record| {
        // The former survivor must stop first: it may be forming a cluster now. With a new recovery number, `fence` gives the
        // refresh annotation of the pods a new value. So the pods get the intent `hold` again without delay.
        if recovery.phase == RecoveryPhase::Forming {
            record.recoveries += 1;
        }
        record.recovery = Some(Recovery {
            phase: RecoveryPhase::Fencing,
            since: view.now(),
            survivor: Some(survivor),
        });
    });
    let name = view.observed.cluster.member(survivor);
    recovering(format!("{name} was named as the survivor")).with(step)
}

/// Discards a request for a recovery if the cluster has a quorum. Otherwise the request would start a recovery later, as
/// soon as the quorum is lost for a moment.
pub(crate) fn discard_request(view: &ClusterView<'_>) -> Option<Decision> {
    view.confirmed_members()?;
    requested_survivor(view)?.ok()?;
    step_without_status(view.update_record(|record| record.recoveries += 1))
}

/// Continues a recovery that has begun.
pub(crate) fn resume(view: &ClusterView<'_>) -> Option<Decision> {
    let recovery = view.record()?.recovery.as_ref()?;
    if let Some(decision) = help_pods_start(view) {
        let activity = decision.activity;
        let activity = activity.unwrap_or_else(|| recovering("updating the StatefulSet"));
        return Some(Decision {
            step: decision.step,
            activity: Some(activity),
        });
    }
    match recovery.phase {
        RecoveryPhase::Fencing => fence(view, recovery),
        RecoveryPhase::Forming => form(view, recovery),
    }
}

/// Runs the rules that help pods to start. A member that cannot start blocks the recovery. Such a member may need a corrected
/// spec or a larger volume.
fn help_pods_start(view: &ClusterView<'_>) -> Option<Decision> {
    objects::apply_workload(view)
        .or_else(|| objects::scale_workload(view))
        .or_else(|| rollout::replace_stuck_pods(view))
        .or_else(|| volume::grow_full_volumes(view))
        .or_else(|| volume::grow_claims(view))
}

/// Waits until every running pod follows the intent `hold`, then chooses the survivor.
fn fence(view: &ClusterView<'_>, recovery: &Recovery) -> Option<Decision> {
    if let Some(decision) = change_survivor(view, recovery) {
        return Some(decision);
    }
    let record = view.record()?;
    let is_held = |ordinal: &u32| {
        let probe = view.observed.probes.get(ordinal);
        probe.is_some_and(|probe| probe.is_held())
    };
    let refresh = format!("hold-{}", record.recoveries);
    let to_refresh: Vec<u32> = view
        .observed
        .pods
        .iter()
        .filter(|(ordinal, pod)| {
            !is_held(ordinal) && pod.annotations.get(annotation::POD_REFRESH) != Some(&refresh)
        })
        .map(|(ordinal, _)| *ordinal)
        .collect();
    if !to_refresh.is_empty() {
        return recovering("stopping all members").with(Step::AnnotatePods {
            ordinals: to_refresh,
            key: annotation::POD_REFRESH.to_owned(),
            value: refresh,
        });
    }
    let running =
        view.observed.pods.iter().filter(|(_, pod)| {
            !pod.has_never_started() && !stranded::has_failed_to_mount(view, pod)
        });
    let not_held: Vec<u32> = running
        .map(|(ordinal, _)| *ordinal)
        .filter(|ordinal| !is_held(ordinal) && !may_ignore(view, recovery, *ordinal))
        .collect();
    if !not_held.is_empty() {
        let members = not_held.iter();
        let names: Vec<String> = members
            .map(|ordinal| view.observed.cluster.member(*ordinal))
            .collect();
        let mut message = format!("waiting for {} to stop", names.join(", "));
        if not_held.iter().all(|ordinal| is_crashing(view, *ordinal)) {
            let advice = survivor_advice(view);
            message += &format!(". They crash: to continue without them, {advice}");
        }
        return wait_for(view, recovery, &not_held, message);
    }
    let Some(survivor) = recovery
        .survivor
        .or_else(|| member_with_newest_log(view).or_else(|| only_member_with_volume(view)))
    else {
        let advice = survivor_advice(view);
        return recovering(format!("no member reports the end of its log: {advice}"))
            .stalled(Reason::RecoveryRefused)
            .wait();
    };
    let probe = view.observed.probes.get(&survivor);
    let Some(probe) = probe.filter(|probe| probe.is_held()) else {
        let name = view.observed.cluster.member(survivor);
        let advice = survivor_advice(view);
        let activity = recovering(format!(
            "waiting for {name}, the survivor, to start with its data. If it cannot, {advice}"
        ));
        return activity.stalled(Reason::MemberStalled).wait();
    };
    own_backups::guard_survivor(view, survivor, probe).or_else(|| begin_forming(view, survivor))
}

/// Whether the server in this pod exits again and again. Such a server cannot confirm that it follows the intent `hold`.
fn is_crashing(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let pod = view.pod(ordinal);
    let pod = pod.filter(|pod| !pod.node_gone && pod.silent_node.is_none());
    pod.is_some_and(|pod| pod.waiting.as_deref() == Some("CrashLoopBackOff"))
}

/// Whether the recovery can continue without a member that crashes. There are two conditions:
/// - `STALL_TIMEOUT` has passed. By then the pod has the intent `hold`, so the server cannot return to the old cluster.
/// - A person has named another survivor. Only a person can decide that, because the crashing member may have the newest log.
fn may_ignore(view: &ClusterView<'_>, recovery: &Recovery, ordinal: u32) -> bool {
    let is_late = view.time_since(recovery.since) > STALL_TIMEOUT;
    let other_is_named = recovery.survivor.is_some_and(|named| named != ordinal);
    is_late && other_is_named && is_crashing(view, ordinal)
}

/// Text for a message: how to name the survivor in the annotation. If the annotation was refused, the text also says why.
fn survivor_advice(view: &ClusterView<'_>) -> String {
    let recoveries = view.record().map_or(0, |record| record.recoveries);
    let refusal = match checked_survivor(view) {
        Some(Err(why)) => format!(" ({why})"),
        _ => String::new(),
    };
    format!(
        "name the survivor with the annotation {}: \"{recoveries}:<ordinal>\"{refusal}",
        annotation::RECOVER_QUORUM
    )
}

/// The member with the newest log. Members with a new, empty volume do not count.
fn member_with_newest_log(view: &ClusterView<'_>) -> Option<u32> {
    let candidates = candidates(view).filter_map(|ordinal| {
        let probe = view.observed.probes.get(&ordinal)?;
        let end = probe.log.filter(|end| *end > LogEnd::default())?;
        let usable = probe.is_held() && !quorum::is_data_gone(view, ordinal);
        usable.then_some((end, std::cmp::Reverse(ordinal)))
    });
    candidates.max().map(|(_, ordinal)| ordinal.0)
}

/// The members that the operator may choose as the survivor: voters, and members that may have become voters since the record
/// was written. A member that was being removed may have lost its membership, so only a person may name it as the survivor.
fn candidates(view: &ClusterView<'_>) -> impl Iterator<Item = u32> {
    let stays = |phase| {
        use MemberPhase::{Bootstrapping, Joining, Voter};
        matches!(phase, Voter | Joining | Bootstrapping)
    };
    let members = view.member_records().into_iter();
    let staying = members.filter(move |(_, member)| stays(member.phase));
    staying
        .map(|(ordinal, _)| ordinal)
        .collect::<Vec<u32>>()
        .into_iter()
}

/// If only one member still has its volume, it is the survivor, even if it does not report its log.
fn only_member_with_volume(view: &ClusterView<'_>) -> Option<u32> {
    let ordinals = view.member_records().into_keys();
    let with_volume: Vec<u32> = ordinals
        .filter(|ordinal| !quorum::is_data_gone(view, *ordinal))
        .collect();
    let [only] = with_volume.as_slice() else {
        return None;
    };
    let probe = view.observed.probes.get(only);
    probe.is_some_and(|probe| probe.is_held()).then_some(*only)
}

/// Gives the survivor a new incarnation. All other members are added again later.
fn begin_forming(view: &ClusterView<'_>, survivor: u32) -> Option<Decision> {
    let step = view.update_record(|record| {
        let incarnation = record.begin_incarnation(survivor);
        for (ordinal, member) in &mut record.members {
            member.since = view.now();
            member.member_id = None;
            member.volume_uid = None;
            if *ordinal == survivor {
                member.incarnation = incarnation;
                member.origin = Origin::ForceNew;
                member.phase = MemberPhase::Bootstrapping;
            } else {
                member.phase = MemberPhase::Held;
            }
        }
        record.cluster_id = None;
        record.recovery = Some(Recovery {
            phase: RecoveryPhase::Forming,
            since: view.now(),
            survivor: Some(survivor),
        });
    });
    recovering(format!(
        "{} is the survivor",
        view.observed.cluster.member(survivor)
    ))
    .with(step)
}

/// Waits for members. If the node of a member does not answer, a person must tell Kubernetes whether the node is off.
fn wait_for(
    view: &ClusterView<'_>,
    recovery: &Recovery,
    ordinals: &[u32],
    message: String,
) -> Option<Decision> {
    let mut pods = ordinals.iter().filter_map(|ordinal| view.pod(*ordinal));
    if let Some(advice) = pods.find_map(Pod::node_advice) {
        let activity = recovering(format!("{message}: {advice}"));
        return activity.stalled(Reason::MemberUnavailable).wait();
    }
    match view.time_since(recovery.since) > STALL_TIMEOUT {
        true => recovering(message).stalled(Reason::MemberStalled).wait(),
        false => recovering(message).wait(),
    }
}

/// Waits until the survivor has formed a cluster of one.
fn form(view: &ClusterView<'_>, recovery: &Recovery) -> Option<Decision> {
    let survivor = recovery.survivor?;
    let name = view.observed.cluster.member(survivor);
    let formed = view.confirmed_members().filter(|members| {
        members.list.len() == 1
            && view
                .member_at(survivor)
                .is_some_and(|member| view.serves(member))
    });
    let Some(members) = formed else {
        let advice = survivor_advice(view);
        let message =
            format!("waiting until {name} has formed a cluster of one. If it cannot, {advice}");
        return change_survivor(view, recovery)
            .or_else(|| wait_for(view, recovery, &[survivor], message));
    };
    let step = view.update_record(|record| {
        record.cluster_id = Some(members.cluster_id.to_string());
        record.recovery = None;
        // An adoption ends here too: all other members are held, so there is no need to find out which of them are voters.
        record.adopting = false;
        if let Some(member) = record.members.get_mut(&survivor) {
            member.phase = MemberPhase::Voter;
            member.since = view.now();
            member.member_id = view.member_at(survivor).map(|member| member.id.to_string());
            member.volume_uid = view.volume(survivor).map(|volume| volume.uid.clone());
        }
    });
    recovering(format!(
        "{name} has formed a cluster of one; the other members join it"
    ))
    .with(step)
}
