//! Members that are stranded: their pods cannot run because of their nodes or the places of their volumes.
//!
//! Kubernetes waits for ever in these cases. The node may come back with the data, so the operator waits too, but only for
//! `recovery.replaceAfterSeconds`. Then `failure.rs` replaces the member, and `retained_volumes.rs` keeps its old volume.
//!
//! The wait is shorter if a local disk is gone with its node, or after a drain, as in an upgrade of the nodes. The record has the
//! drained members for this purpose. A pod that lacks CPU or pulls its image is not stranded: a new volume would not help.

use std::time::Duration;

use jiff::Timestamp;
use mainstay_ids::MemberId;
use mainstay_operator_api::condition::ConditionType;
use mainstay_operator_api::recovery::Repair;

use crate::decision::{Decision, step_without_status};
use crate::observed::{Availability, Cluster, Place, Pod, PodPhase, Reclaim};
use crate::quorum::{self, Quorum};
use crate::record::MemberPhase;
use crate::view::ClusterView;

/// Attaching and mounting a volume usually takes less time. A longer wait is reported.
const MOUNT_TIME: Duration = Duration::from_secs(60);
/// A kubelet that works confirms the end of a pod at most this long after its grace period.
const STOP_TIME: Duration = Duration::from_secs(60);
/// A drained node that is back but cannot mount a local volume for this long has a new disk.
const LOCAL_MOUNT_TIME: Duration = Duration::from_secs(120);

/// Why a member is stranded.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cause<'a> {
    /// Its volume is on the disk of a node that no longer exists.
    NodeDeleted(Option<&'a Place>),
    /// No node that can mount its volume takes its pod.
    NoOpenNode(&'a Place),
    /// Its pod is on this node, which does not report.
    SilentNode(&'a str),
    /// Its pod was deleted but does not stop on this node. The operator may not be allowed to read the node.
    PodStays(&'a str),
    /// This node does not mount its volume.
    CannotMount(&'a str),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Stranded<'a> {
    pub cause: Cause<'a>,
    /// Whether the wait has ended, and the operator may replace the member.
    pub has_failed: bool,
}

impl Cause<'_> {
    pub fn describe(self) -> String {
        match self {
            Cause::NodeDeleted(None) => "its volume is on a node that no longer exists".to_owned(),
            Cause::NodeDeleted(Some(Place { name, .. })) => {
                format!("its volume is on node {name}, which no longer exists")
            }
            Cause::NoOpenNode(Place {
                name,
                is_local,
                nodes,
            }) => match (is_local, nodes) {
                (true, Availability::Closed) => format!(
                    "its volume is on node {name}, which is cordoned, tainted or excluded by spec.scheduling. To keep the data, run kubectl uncordon \
                     {name}, remove the taint, or correct the spec"
                ),
                (true, _) => format!(
                    "its volume is on node {name}, which is down. Start the node. If it is off permanently: kubectl \
                     delete node {name}"
                ),
                (false, _) => format!(
                    "its volume is in zone {name}, where no node takes pods. Start, uncordon or add a node there that spec.scheduling allows"
                ),
            },
            Cause::SilentNode(node) => silent_node_advice(node),
            Cause::PodStays(node) => {
                format!("its pod does not stop on node {node}. See kubectl describe node {node}")
            }
            Cause::CannotMount(node) => format!(
                "node {node} does not mount its volume. kubectl describe pod shows whether the disk is missing or is \
                 attached to another node"
            ),
        }
    }
}

/// Lists the commands that mark a node as off in Kubernetes.
pub(crate) fn silent_node_advice(node: &str) -> String {
    format!(
        "node {node} does not answer, and its pods may still run. If it is off permanently: kubectl \
         delete node {node}. If it is off and comes back later: kubectl taint nodes {node} \
         node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
    )
}

/// `None` for a member that takes part in the cluster, whatever Kubernetes says about its node: it still counts for the quorum.
pub(crate) fn find<'a>(view: &ClusterView<'a>, ordinal: u32) -> Option<Stranded<'a>> {
    let pod = view.pod(ordinal)?;
    if pod.ready || view.takes_part(ordinal) {
        return None;
    }
    let (cause, since) = cause(view, ordinal, pod)?;
    let has_failed = has_waited(view, since, time_limit(view, ordinal, cause))
        && why_not_automatic(view, ordinal, cause).is_none();
    Some(Stranded { cause, has_failed })
}

/// Also returns since when the member has been down.
fn cause<'a>(view: &ClusterView<'a>, ordinal: u32, pod: &'a Pod) -> Option<(Cause<'a>, Timestamp)> {
    let since = pod.unready_since?;
    let place = place(view, ordinal);
    if view.volume(ordinal).is_some_and(|volume| volume.node_gone) {
        return Some((Cause::NodeDeleted(place), since));
    }
    if let Some(node) = &pod.silent_node {
        return Some((Cause::SilentNode(node), since));
    }
    if pod.is_unschedulable() {
        let place = place.filter(|place| place.nodes != Availability::Open)?;
        return Some((Cause::NoOpenNode(place), since));
    }
    let node = pod.node.as_deref().filter(|_| !pod.node_gone)?;
    if pod.deleting {
        return cannot_stop(view, pod).then_some((Cause::PodStays(node), since));
    }
    let since = pod.mounting_since.filter(|_| is_slow_to_mount(view, pod))?;
    Some((Cause::CannotMount(node), since))
}

fn place<'a>(view: &ClusterView<'a>, ordinal: u32) -> Option<&'a Place> {
    view.volume(ordinal)?.backing.as_ref()?.place.as_ref()
}

/// Whether no kubelet will confirm that the pod has stopped.
pub(crate) fn cannot_stop(view: &ClusterView<'_>, pod: &Pod) -> bool {
    let has_ended = matches!(pod.phase, PodPhase::Succeeded | PodPhase::Failed);
    let is_late = pod
        .stop_deadline
        .is_some_and(|due| view.time_since(due) >= STOP_TIME);
    pod.silent_node.is_some() || is_late && !has_ended
}

/// Whether the pod has waited for its volumes for longer than usual.
pub(crate) fn is_slow_to_mount(view: &ClusterView<'_>, pod: &Pod) -> bool {
    let since = pod.mounting_since;
    since.is_some_and(|since| view.time_since(since) >= MOUNT_TIME)
}

/// Whether the pod has waited for its volumes for so long that its member counts as failed. No server runs in it.
pub(crate) fn has_failed_to_mount(view: &ClusterView<'_>, pod: &Pod) -> bool {
    let since = pod.mounting_since.filter(|_| pod.silent_node.is_none());
    since.is_some_and(|since| view.time_since(since) >= replace_after(view))
}

pub(crate) fn replace_after(view: &ClusterView<'_>) -> Duration {
    Duration::from_secs(view.observed.spec.recovery.replace_after_seconds.into())
}

fn time_limit(view: &ClusterView<'_>, ordinal: u32, cause: Cause<'_>) -> Duration {
    let is_local = place(view, ordinal).is_some_and(|place| place.is_local);
    let is_drained = was_drained(view, ordinal);
    match cause {
        // Without a free node, the new member would share a node, although the successor of the deleted node is about to join.
        // The operator can miss a quick drain, so it is enough that the old volume stays.
        Cause::NodeDeleted(_)
            if why_no_place(view, ordinal, has_free_node(view)).is_none()
                && (is_drained || can_keep_volume(view, ordinal)) =>
        {
            Duration::ZERO
        }
        _ if !is_drained => replace_after(view),
        Cause::CannotMount(_) if is_local => replace_after(view).min(LOCAL_MOUNT_TIME),
        _ => replace_after(view),
    }
}

/// Only time with a quorum counts. After a long outage of all nodes, the last node gets the full time to come back.
fn has_waited(view: &ClusterView<'_>, since: Timestamp, limit: Duration) -> bool {
    let kind = ConditionType::Available.to_string();
    let mut conditions = view.observed.status.iter().flat_map(|it| &it.conditions);
    let available = conditions.find(|it| it.type_ == kind && it.status == "True");
    available.is_some_and(|it| view.time_since(since.max(it.last_transition_time.0)) >= limit)
}

fn why_not_automatic(
    view: &ClusterView<'_>,
    ordinal: u32,
    cause: Cause<'_>,
) -> Option<&'static str> {
    if view.observed.spec.recovery.failed_member == Repair::Manual {
        return Some("recovery.failedMember is Manual");
    }
    if matches!(cause, Cause::NodeDeleted(_)) {
        return None;
    }
    let member = view.member_records().get(&ordinal).copied();
    if !member.is_some_and(|member| member.is_voter()) {
        return None;
    }
    if !can_keep_volume(view, ordinal) {
        return Some(
            "keeping its old volume needs permission to get, list and patch PersistentVolumes",
        );
    }
    // A node that may come back with the data is given up only if a new member has a place.
    let has_node = match cause {
        Cause::SilentNode(_) | Cause::PodStays(_) => has_free_node(view),
        Cause::NoOpenNode(place) if place.nodes != Availability::Missing => {
            has_free_node(view) || blocks_drain(view, place)
        }
        _ => return None,
    };
    why_no_place(view, ordinal, has_node)
}

/// `None` if a new member would get a node and a volume.
fn why_no_place(view: &ClusterView<'_>, ordinal: u32, has_node: bool) -> Option<&'static str> {
    let backing = view.volume(ordinal)?.backing.as_ref()?;
    match has_node {
        false => Some("no node is free for a new member, so add a node"),
        true => (!backing.has_successor)
            .then_some("its storage class has no volume for a new member, so add one"),
    }
}

fn can_keep_volume(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let backing = view.volume(ordinal).and_then(|it| it.backing.as_ref());
    backing.is_some_and(|backing| backing.reclaim != Reclaim::AlwaysDeleted)
}

/// Whether a node could take a new member, and has none yet.
fn has_free_node(view: &ClusterView<'_>) -> bool {
    let is_used = |node| {
        view.observed
            .pods
            .values()
            .any(|pod| pod.node.as_ref() == Some(node))
    };
    !view.observed.open_nodes.iter().all(is_used)
}

/// Whether another member is still in the closed place. The budget lets that member leave only when this one runs elsewhere.
fn blocks_drain(view: &ClusterView<'_>, place: &Place) -> bool {
    let mut names = view
        .observed
        .pods
        .values()
        .flat_map(|pod| [&pod.node, &pod.zone]);
    place.nodes == Availability::Closed
        && !view.observed.open_nodes.is_empty()
        && names.any(|name| name.as_ref() == Some(&place.name))
}

/// Why the member is stranded, what a person can do, and what the operator will do.
pub(crate) fn explain(view: &ClusterView<'_>, ordinal: u32) -> Option<String> {
    let Stranded { cause, has_failed } = find(view, ordinal)?;
    let (cluster, spec) = (&view.observed.cluster, &view.observed.spec);
    let what = cause.describe();
    if has_failed || spec.paused || spec.hibernated || cluster.deleting {
        return Some(what);
    }
    if view.confirmed_members().is_none() {
        return Some(what + &advice_without_quorum(view));
    }
    Some(match why_not_automatic(view, ordinal, cause) {
        Some(why) => format!(
            "{what}. The operator does not replace the member: {why}{}",
            replace_advice(view, ordinal)
        ),
        None => format!(
            "{what}. If this lasts for {} s, the operator replaces the member",
            time_limit(view, ordinal, cause).as_secs()
        ),
    })
}

/// A sentence to append. Empty unless a restore or a formed cluster waits for its pods: the other states have their own advice.
fn advice_without_quorum(view: &ClusterView<'_>) -> String {
    let Cluster {
        namespace, name, ..
    } = &view.observed.cluster;
    let restore = format!("kubectl mainstay -n {namespace} restore {name} --replace-data");
    if view.record().is_some_and(|it| it.restoring().is_some()) {
        return format!(". If the volume cannot come back, restore a backup again with {restore}");
    }
    if !matches!(quorum::state(view), Quorum::PodsDown(_)) {
        return String::new();
    }
    match view
        .observed
        .probes
        .values()
        .any(|probe| probe.id != MemberId::NONE)
    {
        true => format!(
            ". If a majority cannot come back: kubectl mainstay -n {namespace} recover {name}"
        ),
        false => format!(". If no member can come back, restore a backup with {restore}"),
    }
}

/// Advice for a pod that the nodes beside its volume are open for, but that fits on none of them.
pub(crate) fn lack_of_room(view: &ClusterView<'_>, ordinal: u32) -> Option<String> {
    view.pod(ordinal).filter(|pod| pod.is_unschedulable())?;
    let Place { name, is_local, .. } = place(view, ordinal)?;
    let advice = match is_local {
        true => format!("on node {name}, where its pod does not fit. Make room there"),
        false => format!("in zone {name}, where its pod fits on no node. Add a node there"),
    };
    Some(format!(
        "its volume is {advice}{}",
        replace_advice(view, ordinal)
    ))
}

/// A sentence to append, with the command that replaces the member. Empty if the operator would not carry it out.
pub(crate) fn replace_advice(view: &ClusterView<'_>, ordinal: u32) -> String {
    let member = view
        .member_at(ordinal)
        .filter(|_| !view.observed.spec.paused);
    if !member.is_some_and(|member| member.learner || view.can_remove(member.id)) {
        return String::new();
    }
    let Cluster {
        namespace, name, ..
    } = &view.observed.cluster;
    let member = view.observed.cluster.member(ordinal);
    format!(
        ". To replace the member now: kubectl mainstay -n {namespace} member replace {name} {member}"
    )
}

pub(crate) fn was_drained(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let record = view.record();
    record.is_some_and(|record| record.drained.contains(&ordinal))
}

/// Updates [`Record::drained`](crate::Record::drained).
pub(crate) fn record_drains(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    let drained = record.members.iter().filter(|(ordinal, member)| {
        let is_closed = place(view, **ordinal).is_some_and(|it| it.nodes == Availability::Closed);
        let pod = view.pod(**ordinal);
        let has_left = pod.is_none_or(|pod| pod.deleting || pod.is_unschedulable());
        let begins = member.phase == MemberPhase::Voter && is_closed && has_left;
        (begins || record.drained.contains(ordinal)) && !view.is_serving_voter(**ordinal)
    });
    let drained = drained.map(|(ordinal, _)| *ordinal).collect();
    if drained == record.drained {
        return None;
    }
    step_without_status(view.update_record(|record| record.drained = drained))
}
