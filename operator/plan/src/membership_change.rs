//! Continues the membership change that is in progress. There is only one at a time.

use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::storage::Retention;

use crate::decision::{Activity, Decision, activity};
use crate::fault::{Fault, planted};
use crate::observed::{Pod, Volume};
use crate::record::{MemberPhase, MemberRecord, Origin};
use crate::step::Step;
use crate::view::{ClusterView, STALL_TIMEOUT, is_created_after, quorum_size};
use crate::{catch_up, failure, leader, progress, retained_volumes, stranded};

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let (ordinal, member) = view.record()?.in_flight()?;
    let decision = advance(view, ordinal, member)?;
    // A stuck learner (one that does not run) must not block the later rules. One of them, `report_stuck`, reports the learner.
    let ends_reconcile = decision.step.is_some() || view.stuck_learner().is_none();
    ends_reconcile.then_some(decision)
}

/// Reports a learner that does not run, when there is nothing else to do.
pub(crate) fn report_stuck(view: &ClusterView<'_>) -> Option<Decision> {
    let (ordinal, member) = view.stuck_learner()?;
    advance(view, ordinal, member)
}

fn advance(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Decision> {
    if planted(Fault::ChangeTwice) && view.time_since(member.since) > Duration::from_secs(10) {
        return None;
    }
    match member.phase {
        MemberPhase::Adding => add(view, ordinal, member),
        MemberPhase::Joining => join(view, ordinal, member),
        MemberPhase::Leaving => leave(view, ordinal, member),
        MemberPhase::Removed => clean_up(view, ordinal, member),
        MemberPhase::Replacing => replace(view, ordinal, member),
        MemberPhase::Voter
        | MemberPhase::Bootstrapping
        | MemberPhase::Held
        | MemberPhase::Identifying => None,
    }
}

/// The activity while a member is added.
fn addition_activity(
    view: &ClusterView<'_>,
    ordinal: u32,
    member: &MemberRecord,
    text: &str,
) -> Activity {
    let name = view.observed.cluster.member(ordinal);
    let message = format!("{name}: {text}");
    let addition = if member.is_replacement {
        activity(Phase::Repairing, Reason::Replacing, message)
    } else {
        activity(Phase::ScalingUp, Reason::ScalingUp, message)
    };
    if catch_up::is_stalled(view, ordinal, member.since) {
        addition.stalled(Reason::MemberStalled)
    } else {
        addition
    }
}

fn removal_activity(
    view: &ClusterView<'_>,
    ordinal: u32,
    member: &MemberRecord,
    text: &str,
) -> Activity {
    let message = format!("{}: {text}", view.observed.cluster.member(ordinal));
    let removal = activity(Phase::ScalingDown, Reason::ScalingDown, message);
    let is_late = view.time_since(member.since) > STALL_TIMEOUT;
    if is_late {
        removal.stalled(Reason::MemberStalled)
    } else {
        removal
    }
}

/// Whether the member that is being added is no longer needed. Only the member with the highest ordinal can be removed, so
/// a member with a lower ordinal is added in any case.
fn is_surplus(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let last = view.member_records().keys().next_back().copied();
    ordinal >= view.observed.spec.replicas && last == Some(ordinal)
}

fn cancel_addition(view: &ClusterView<'_>, ordinal: u32) -> Step {
    view.update_record(|record| {
        record.target = view.observed.spec.replicas;
        if let Some(member) = record.members.get_mut(&ordinal) {
            member.phase = MemberPhase::Leaving;
            member.since = view.now();
        }
    })
}

fn add(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Decision> {
    let activity_for = |text: &str| addition_activity(view, ordinal, member, text);
    if let Some(listed) = view.member_at(ordinal) {
        if !listed.learner {
            let text = "the member list has a voter with its URL that the operator did not add";
            return activity_for(text).stalled(Reason::UnknownMember).wait();
        }
        let id = listed.id.to_string();
        let step = view.update_record(|record| {
            if let Some(member) = record.members.get_mut(&ordinal) {
                member.phase = MemberPhase::Joining;
                member.since = view.now();
                member.member_id = Some(id);
            }
        });
        return activity_for("it was added as a learner").with(step);
    }
    if is_surplus(view, ordinal) {
        return removal_activity(view, ordinal, member, "it is no longer needed")
            .with(cancel_addition(view, ordinal));
    }
    if let Some(pod) = former_pod(view, ordinal, member) {
        if member.former_pod.as_ref() != Some(&pod.uid) {
            let uid = pod.uid.clone();
            let step = view.update_record(|record| {
                if let Some(member) = record.members.get_mut(&ordinal) {
                    member.former_pod = Some(uid);
                }
            });
            return activity_for("recording its old pod").with(step);
        }
        let gives_up_volume = stranded::find(view, ordinal).is_some_and(|it| it.has_failed);
        if let Some(step) = abandon_pod(view, ordinal, gives_up_volume) {
            return activity_for("its old pod does not stop; it gets a new pod and volume")
                .with(step);
        }
        if pod.deleting && !pod.node_gone {
            return wait_until_stopped(view, ordinal, pod, "its old pod is stopping", activity_for);
        }
        return activity_for("stopping its old pod").with(Step::DeletePod {
            ordinal,
            uid: pod.uid.clone(),
            force: pod.node_gone,
        });
    }
    if !view.learners().is_empty() {
        return activity_for("waiting until the other learner is promoted or removed").wait();
    }
    if view.serving_count() < quorum_size(view.voters().len()) {
        return activity_for("it will be added when a quorum of voters is healthy").wait();
    }
    let peer_url = view.observed.cluster.peer_url(ordinal);
    activity_for("adding it as a learner").with(Step::AddLearner { ordinal, peer_url })
}

fn join(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Decision> {
    let activity_for = |text: &str| addition_activity(view, ordinal, member, text);
    let Some(listed) = member.id().and_then(|id| view.member_by_id(id)) else {
        // Somebody else has removed the member. Its data cannot be used again.
        let step = begin_incarnation(view, ordinal);
        return activity_for("somebody has removed it from the cluster; it is added again")
            .with(step);
    };
    if !listed.learner {
        let volume = view.volume(ordinal).map(|volume| volume.uid.clone());
        let step = view.update_record(|record| {
            if let Some(member) = record.members.get_mut(&ordinal) {
                member.phase = MemberPhase::Voter;
                member.since = view.now();
                member.volume_uid = volume;
            }
        });
        return activity_for("it is a voter now").with(step);
    }
    if is_surplus(view, ordinal) {
        return removal_activity(view, ordinal, member, "it is no longer needed")
            .with(cancel_addition(view, ordinal));
    }
    if let Some(replacement) = failure::replace_learner(view, ordinal) {
        return Some(replacement);
    }
    // The operator may still see the old volume while Kubernetes deletes it.
    let volume = view.volume(ordinal).filter(|volume| !volume.deleting);
    if volume.is_some_and(|volume| volume.node_gone) {
        let text = "its volume was on a node that no longer exists; it gets a new one";
        return activity_for(text).with(set_phase(view, ordinal, MemberPhase::Replacing));
    }
    let probe = view.observed.probes.get(&ordinal);
    if probe.is_some_and(|probe| probe.has_lost_its_data()) {
        return activity_for("it has lost its data while joining").with(set_phase(
            view,
            ordinal,
            MemberPhase::Replacing,
        ));
    }
    if view.is_corrupt(listed.id) {
        let text = "its data differs from that of the others; it gets the data again";
        return activity_for(text).with(set_phase(view, ordinal, MemberPhase::Replacing));
    }
    if let Some(text) = catch_up::describe_snapshot(view, listed.id) {
        return activity_for(&text).wait();
    }
    match missing_entries(view, listed.id) {
        None => match view.pod(ordinal).and_then(Pod::node_advice) {
            Some(advice) => activity_for(&advice)
                .stalled(Reason::MemberUnavailable)
                .wait(),
            None => activity_for(&why_waiting(view, ordinal)).wait(),
        },
        Some(behind) if behind > 0 => {
            activity_for(&format!("catching up, {behind} entries behind")).wait()
        }
        Some(_) if view.serving_count() + 1 < quorum_size(view.voters().len() + 1) => {
            activity_for("it becomes a voter once enough other members are healthy").wait()
        }
        Some(_) if planted(Fault::NeverPromote) => activity_for("caught up").wait(),
        Some(_) => activity_for("making it a voter").with(Step::Promote { id: listed.id }),
    }
}

/// The pod of the previous incarnation, if it still exists. It may still have the old intent. If the server joined
/// with the old intent, it would delete its data and start again when the new intent arrives. So this pod must be
/// gone before the new member is added.
///
/// Kubernetes never has two pods with the same name. So if the record names a former pod, any other pod is newer and has
/// the new intent. The creation time alone is not precise enough: a new pod that is created a few seconds after the change
/// of the record would count as old, and the operator would delete it too.
fn former_pod<'a>(view: &ClusterView<'a>, ordinal: u32, member: &MemberRecord) -> Option<&'a Pod> {
    let pod = view.pod(ordinal)?;
    let former = member.former_pod.as_ref();
    let is_other = former.is_some_and(|former| *former != pod.uid);
    // The list of pods may be older than the record, so also compare the times.
    let follows_former = is_other && pod.created.is_some_and(|created| created > member.since);
    let is_new = follows_former || is_created_after(pod.created, member.since);
    (!is_new).then_some(pod)
}

/// The next step to get rid of a pod that cannot stop. Call it only if the member list has no member at this ordinal.
///
/// The server may still run, but it was removed, so it neither votes nor gets entries. It must not share its volume with the next
/// pod either. So the pod is deleted by force only when its claim is being deleted.
fn abandon_pod(view: &ClusterView<'_>, ordinal: u32, may_delete_volume: bool) -> Option<Step> {
    let (pod, volume) = (view.pod(ordinal)?, view.volume(ordinal)?);
    if !stranded::cannot_stop(view, pod) {
        return None;
    }
    if !volume.deleting {
        let uid = volume.uid.clone();
        return may_delete_volume.then_some(Step::DeleteVolume { ordinal, uid });
    }
    let (uid, force) = (pod.uid.clone(), true);
    Some(Step::DeletePod {
        ordinal,
        uid,
        force,
    })
}

/// Waits for a pod to stop. If its node does not answer, the pod stays until a person tells Kubernetes that the node is off.
/// If the node does not answer and another member has failed, the operator stops waiting and replaces that member first.
fn wait_until_stopped(
    view: &ClusterView<'_>,
    ordinal: u32,
    pod: &Pod,
    text: &str,
    activity_for: impl Fn(&str) -> Activity,
) -> Option<Decision> {
    if pod.silent_node.is_some() && failure::has_other_failure(view, ordinal) {
        return activity_for("it waits, because another member has failed and is replaced first")
            .with(set_phase(view, ordinal, MemberPhase::Held));
    }
    match pod.node_advice() {
        Some(advice) => activity_for(&format!("{text}: {advice}"))
            .stalled(Reason::MemberUnavailable)
            .wait(),
        None => activity_for(text).wait(),
    }
}

/// How many more entries a learner must apply before it can be promoted. As in etcd, a learner needs nine
/// tenths of the leader's entries; the server checks this too. `None` if the learner or the leader does not
/// answer, or if the learner knows no leader.
fn missing_entries(view: &ClusterView<'_>, id: MemberId) -> Option<u64> {
    let learner = view
        .status(id)
        .filter(|status| status.leader != MemberId::NONE)?;
    let leader = view.status(view.leader()?)?;
    let required_index = leader.applied - leader.applied / 10;
    Some(required_index.saturating_sub(learner.applied))
}

fn why_waiting(view: &ClusterView<'_>, ordinal: u32) -> String {
    let pod = view.pod(ordinal);
    let volume = view.volume(ordinal);
    if pod.is_none() && volume.is_some_and(|volume| volume.deleting) {
        return "its old volume is being deleted".to_owned();
    }
    if let Some(why) = stranded::explain(view, ordinal) {
        return why;
    }
    if let Some(reason) = pod.and_then(|pod| pod.waiting.as_deref()) {
        let is_pending = volume.is_some_and(Volume::is_pending);
        return match retained_volumes::advice(view, ordinal)
            .filter(|_| is_pending && !progress::is_starting(view, ordinal))
        {
            Some(advice) => format!("its pod waits: {reason}. Add a node for it. {advice}"),
            None => format!("its pod waits: {reason}"),
        };
    }
    let probe = view.observed.probes.get(&ordinal);
    match probe.and_then(|probe| probe.reason.as_deref()) {
        Some(reason) => format!("it says: {reason}"),
        None => "waiting for it to start".to_owned(),
    }
}

/// Starts a new incarnation of a member, which is then added as a learner.
pub(crate) fn begin_incarnation(view: &ClusterView<'_>, ordinal: u32) -> Step {
    view.update_record(|record| {
        let member = MemberRecord {
            incarnation: record.begin_incarnation(ordinal),
            origin: Origin::Join,
            is_replacement: record.members.contains_key(&ordinal),
            phase: MemberPhase::Adding,
            since: view.now(),
            // Kubernetes may replace the pod before the record is written, so `add` sets this afterwards.
            former_pod: None,
            member_id: None,
            volume_uid: None,
        };
        record.members.insert(ordinal, member);
    })
}

/// The next step to remove a member from the member list. `Ok(None)` if the member is no longer in the list. `Err` says what
/// the operator waits for.
fn next_removal_step(
    view: &ClusterView<'_>,
    member: &MemberRecord,
) -> Result<Option<Step>, &'static str> {
    if view.confirmed_members().is_none() {
        return Err("waiting for a quorum");
    }
    let Some(listed) = member.id().and_then(|id| view.member_by_id(id)) else {
        return Ok(None);
    };
    if !listed.learner && !view.can_remove(listed.id) {
        return Err("it will be removed when the others are a quorum without it");
    }
    if view.leader() == Some(listed.id) && view.serves(listed) {
        let step = leader::move_away_from(view, listed.id);
        return step
            .map(Some)
            .ok_or("it is the leader, and no other member can take over");
    }
    Ok(Some(Step::RemoveMember { id: listed.id }))
}

/// Cancels the removal of a voter that is needed again because another member has failed. The failed member is
/// replaced first.
fn cancel_removal(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Step> {
    let listed = member.id().and_then(|id| view.member_by_id(id))?;
    let is_needed = view.serves(listed) && !view.can_remove(listed.id);
    let has_others_down = !failure::others_down(view, ordinal).is_empty();
    (is_needed && has_others_down).then(|| set_phase(view, ordinal, MemberPhase::Voter))
}

/// Records the id of a learner that was added just before its removal began.
fn record_id(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Step> {
    let listed = view
        .member_at(ordinal)
        .filter(|_| member.member_id.is_none())?;
    let id = listed.id.to_string();
    listed.learner.then(|| {
        view.update_record(|record| {
            if let Some(member) = record.members.get_mut(&ordinal) {
                member.member_id = Some(id);
            }
        })
    })
}

fn leave(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Decision> {
    let activity_for = |text: &str| removal_activity(view, ordinal, member, text);
    if let Some(step) = record_id(view, ordinal, member) {
        return activity_for("recording its id").with(step);
    }
    match next_removal_step(view, member) {
        Err(why) => match cancel_removal(view, ordinal, member) {
            Some(step) => {
                activity_for("it stays for now because another member has failed").with(step)
            }
            None => activity_for(why).wait(),
        },
        Ok(Some(step @ Step::MoveLeader { .. })) => {
            activity_for("moving the leadership to another member").with(step)
        }
        Ok(Some(step)) => activity_for("removing it from the cluster").with(step),
        Ok(None) => {
            let step = set_phase(view, ordinal, MemberPhase::Removed);
            activity_for("it was removed from the cluster").with(step)
        }
    }
}

/// Waits until the pod of a removed member is gone (`objects::scale_workload` stops it). Then deletes the volume, if the
/// spec says so.
fn clean_up(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Decision> {
    let activity_for = |text: &str| removal_activity(view, ordinal, member, text);
    if view.member_at(ordinal).is_some() {
        let text = "the member list has a new member with its URL that the operator did not add";
        return activity_for(text).stalled(Reason::UnknownMember).wait();
    }
    let replicas = view
        .observed
        .workload
        .as_ref()
        .map_or(0, |workload| workload.replicas);
    if replicas > ordinal {
        return activity_for("its pod is stopped once the cluster has a quorum").wait();
    }
    let deletes_volume = view.observed.spec.storage.when_scaled == Retention::Delete;
    if let Some(step) = abandon_pod(view, ordinal, deletes_volume) {
        return activity_for("its pod does not stop; deleting the pod and its volume").with(step);
    }
    if let Some(pod) = view.pod(ordinal) {
        return wait_until_stopped(view, ordinal, pod, "its pod is stopping", activity_for);
    }
    if let Some(volume) = view.volume(ordinal)
        && deletes_volume
    {
        if volume.deleting {
            return activity_for("its volume is being deleted").wait();
        }
        let uid = volume.uid.clone();
        return activity_for("deleting its volume").with(Step::DeleteVolume { ordinal, uid });
    }
    let step = view.update_record(|record| {
        record.members.remove(&ordinal);
    });
    activity_for("its removal is complete").with(step)
}

/// Replaces a member: removes it from the cluster, deletes its pod and volume, and starts a new incarnation.
fn replace(view: &ClusterView<'_>, ordinal: u32, member: &MemberRecord) -> Option<Decision> {
    let activity_for = |text: &str| {
        let message = format!("{}: {text}", view.observed.cluster.member(ordinal));
        let replacing = activity(Phase::Repairing, Reason::Replacing, message);
        let is_late = view.time_since(member.since) > STALL_TIMEOUT;
        if is_late {
            replacing.stalled(Reason::MemberStalled)
        } else {
            replacing
        }
    };
    let volume_to_delete_early = view
        .volume(ordinal)
        .filter(|volume| planted(Fault::DeleteEarly) && !volume.deleting);
    if let Some(volume) = volume_to_delete_early {
        let uid = volume.uid.clone();
        return activity_for("deleting its volume").with(Step::DeleteVolume { ordinal, uid });
    }
    match next_removal_step(view, member) {
        Err(why) => {
            return match cancel_removal(view, ordinal, member) {
                Some(step) => {
                    activity_for("it stays for now because another member has failed").with(step)
                }
                None => activity_for(why).wait(),
            };
        }
        Ok(Some(step @ Step::MoveLeader { .. })) => {
            return activity_for("moving the leadership to another member").with(step);
        }
        Ok(Some(step)) => return activity_for("removing it from the cluster").with(step),
        Ok(None) => {}
    }
    if view.member_at(ordinal).is_some() {
        let text = "the member list has another member with its URL";
        return activity_for(text).stalled(Reason::UnknownMember).wait();
    }
    let old_volume = view
        .volume(ordinal)
        .filter(|volume| member.volume_uid.as_ref() == Some(&volume.uid) || volume.node_gone);
    if let Some(volume) = old_volume
        && let Some(deletion) = delete_volume_and_pod(view, ordinal, volume, activity_for)
    {
        return Some(deletion);
    }
    if failure::has_other_failure(view, ordinal) {
        let step = set_phase(view, ordinal, MemberPhase::Held);
        return activity_for("it will be added after the other failed members").with(step);
    }
    activity_for("adding it again, without its old data").with(begin_incarnation(view, ordinal))
}

/// Deletes the volume and the pod of a removed member. Returns `None` while the pod is still stopping, so that the caller
/// begins the next incarnation before Kubernetes creates the next pod. Otherwise that pod would start with the old intent,
/// and the operator would have to delete it too.
fn delete_volume_and_pod(
    view: &ClusterView<'_>,
    ordinal: u32,
    volume: &Volume,
    activity_for: impl Fn(&str) -> Activity,
) -> Option<Decision> {
    if !volume.deleting {
        let uid = volume.uid.clone();
        return activity_for("deleting its volume").with(Step::DeleteVolume { ordinal, uid });
    }
    // Kubernetes deletes the claim when no pod uses it.
    if let Some(step) = abandon_pod(view, ordinal, true) {
        return activity_for("deleting its pod, which cannot stop").with(step);
    }
    match view.pod(ordinal) {
        Some(pod) if !pod.deleting || pod.node_gone => {
            activity_for("stopping its pod").with(Step::DeletePod {
                ordinal,
                uid: pod.uid.clone(),
                force: pod.node_gone,
            })
        }
        Some(_) => None,
        None => activity_for("its volume is being deleted").wait(),
    }
}

/// A step that changes the phase of a member in the record.
pub(crate) fn set_phase(view: &ClusterView<'_>, ordinal: u32, phase: MemberPhase) -> Step {
    view.update_record(|record| {
        if let Some(member) = record.members.get_mut(&ordinal) {
            member.phase = phase;
            member.since = view.now();
        }
    })
}
