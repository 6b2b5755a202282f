//! Questions about the observed cluster that several rules of the planner ask.
//!
//! If something is unknown, the answer is the safe one: a member that does not answer does not serve, and a
//! member list that does not come from a linearizable read is ignored.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use mainstay_ids::MemberId;

use crate::fault::{Fault, planted};
use crate::observed::{
    Alarm, AlarmKind, Member, MemberStatus, MemberView, Members, Observed, Plane, Pod, PodPhase,
    Volume,
};
use crate::record::{MemberPhase, MemberRecord, Record};
use crate::step::{ObjectGroup, Part, Step};
use crate::stranded::silent_node_advice;

/// A pod or a member that needs longer than this to start is reported.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// The largest expected difference between the clocks of the operator and the API server.
const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(5);

/// Whether an object was certainly created after this time. False if its age is not known.
pub(crate) fn is_created_after(created: Option<Timestamp>, time: Timestamp) -> bool {
    created.is_some_and(|created| created.duration_since(time) > MAX_CLOCK_SKEW)
}

/// The number of votes that a quorum of `voters` needs.
pub fn quorum_size(voters: usize) -> usize {
    voters / 2 + 1
}

#[derive(Clone, Copy)]
pub(crate) struct ClusterView<'a> {
    pub observed: &'a Observed,
    /// The postponed objects that the planner now tries to write again.
    retried_objects: Option<ObjectGroup>,
}

impl<'a> ClusterView<'a> {
    pub fn new(observed: &'a Observed) -> ClusterView<'a> {
        ClusterView {
            observed,
            retried_objects: None,
        }
    }

    /// The same view, but these objects are not postponed.
    pub fn retrying(self, objects: ObjectGroup) -> ClusterView<'a> {
        ClusterView {
            retried_objects: Some(objects),
            ..self
        }
    }

    /// Whether the operator has failed to write these objects, and does its other work first.
    pub fn is_postponed(&self, objects: ObjectGroup) -> bool {
        // A new cluster needs all its objects, and the pods need their StatefulSet. So never postpone the objects of a new
        // cluster, or a StatefulSet that is missing.
        let is_needed = self.record().is_none()
            || objects == ObjectGroup::Part(Part::Workload) && self.observed.workload.is_none();
        let is_retried = self.retried_objects == Some(objects);
        self.observed.postponed.contains(&objects) && !is_retried && !is_needed
    }

    /// Whether the operator can change the CA and the certificates of a plane now.
    pub fn can_write_secrets(&self, plane: Plane) -> bool {
        let is_foreign = self.observed.tls.foreign.contains(&plane);
        !is_foreign && !self.is_postponed(ObjectGroup::Secrets(plane))
    }

    pub fn now(&self) -> Timestamp {
        self.observed.now
    }

    /// The record, unless it belongs to an earlier resource of the same name.
    pub fn record(&self) -> Option<&'a Record> {
        let record = self.observed.record.as_ref().map(|stored| &stored.record);
        record.filter(|record| record.uid == self.observed.cluster.uid)
    }

    /// A step that writes the record after `change` has modified it.
    pub fn update_record(&self, change: impl FnOnce(&mut Record)) -> Step {
        let mut record = self.record().cloned().unwrap_or_default();
        change(&mut record);
        Step::WriteRecord(Box::new(record))
    }

    /// Zero if `then` is in the future.
    pub fn time_since(&self, then: Timestamp) -> Duration {
        Duration::try_from(self.now().duration_since(then)).unwrap_or_default()
    }

    /// Zero if `then` is in the past.
    pub fn time_until(&self, then: Timestamp) -> Duration {
        Duration::try_from(then.duration_since(self.now())).unwrap_or_default()
    }

    /// What the members report, unless their cluster id differs from the one in the record.
    pub fn members(&self) -> Option<&'a Members> {
        let MemberView::Known(members) = &self.observed.members else {
            return None;
        };
        let recorded = self
            .record()
            .and_then(|record| record.cluster_id.as_deref());
        let is_ours = recorded.is_none_or(|id| id == members.cluster_id.to_string());
        is_ours.then_some(members)
    }

    /// The members according to a linearizable read. `None` means that the cluster has no quorum, or that no
    /// member could be asked.
    pub fn confirmed_members(&self) -> Option<&'a Members> {
        self.members().filter(|members| members.linearizable)
    }

    pub fn voters(&self) -> Vec<&'a Member> {
        let list = self
            .confirmed_members()
            .map(|members| members.list.as_slice());
        let voters = list.unwrap_or_default().iter();
        voters.filter(|member| !member.learner).collect()
    }

    pub fn learners(&self) -> Vec<&'a Member> {
        let list = self
            .confirmed_members()
            .map(|members| members.list.as_slice());
        let learners = list.unwrap_or_default().iter();
        learners.filter(|member| member.learner).collect()
    }

    pub fn member_by_id(&self, id: MemberId) -> Option<&'a Member> {
        self.confirmed_members()?
            .list
            .iter()
            .find(|member| member.id == id)
    }

    /// The listed member that has the peer URL of this ordinal.
    pub fn member_at(&self, ordinal: u32) -> Option<&'a Member> {
        let url = self.observed.cluster.peer_url(ordinal);
        let list = &self.confirmed_members()?.list;
        list.iter().find(|member| member.peer_urls.contains(&url))
    }

    /// The ordinal to which a member's peer URL belongs.
    pub fn ordinal(&self, member: &Member) -> Option<u32> {
        let record = self.record()?;
        let ordinals = record.members.keys().chain(record.last_incarnations.keys());
        let mut ordinals = ordinals.chain(self.observed.pods.keys());
        let matches_peer_url = |ordinal: &&u32| {
            let url = self.observed.cluster.peer_url(**ordinal);
            member.peer_urls.contains(&url)
        };
        ordinals.find(matches_peer_url).copied()
    }

    pub fn status(&self, id: MemberId) -> Option<&'a MemberStatus> {
        self.members()?.status.get(&id)
    }

    /// Whether a voter answers, has a leader, is not corrupt, and runs in a ready pod.
    pub fn serves(&self, member: &Member) -> bool {
        let status = self.status(member.id);
        let answers =
            status.is_some_and(|status| status.leader != MemberId::NONE && !status.learner);
        let has_ready_pod = match self.ordinal(member) {
            None => true,
            Some(ordinal) => {
                let pod = self.observed.pods.get(&ordinal);
                // An alarm CORRUPT makes the pods of all members unready.
                let ignores_readiness = self.has_corrupt_member();
                pod.is_some_and(|pod| (pod.ready || ignores_readiness) && !pod.deleting)
            }
        };
        !member.learner && answers && has_ready_pod && !self.is_corrupt(member.id)
    }

    /// Whether the member at this ordinal has reported in the current reconcile that it has a leader. This can be true while
    /// Kubernetes still reports its pod as down.
    pub fn takes_part(&self, ordinal: u32) -> bool {
        let records = self.member_records();
        let recorded_id = records.get(&ordinal).and_then(|member| member.id());
        let id = recorded_id.or_else(|| self.member_at(ordinal).map(|member| member.id));
        let status = id.and_then(|id| self.status(id));
        status.is_some_and(|status| status.leader != MemberId::NONE)
    }

    /// Whether the member at this ordinal serves, and is a voter in the record too.
    pub fn is_serving_voter(&self, ordinal: u32) -> bool {
        let member = self
            .record()
            .and_then(|record| record.members.get(&ordinal));
        member.is_some_and(MemberRecord::is_voter)
            && self.member_at(ordinal).is_some_and(|it| self.serves(it))
    }

    /// The number of voters that serve.
    pub fn serving_count(&self) -> usize {
        let voters = self.voters();
        voters.iter().filter(|member| self.serves(member)).count()
    }

    pub fn all_serve(&self) -> bool {
        let voters = self.voters();
        !voters.is_empty() && self.serving_count() == voters.len()
    }

    /// Whether the cluster keeps a quorum if this voter is removed.
    pub fn can_remove(&self, id: MemberId) -> bool {
        let voters = self.voters();
        let others: Vec<&&Member> = voters.iter().filter(|member| member.id != id).collect();
        let serving = others.iter().filter(|member| self.serves(member)).count();
        planted(Fault::RemoveUnguarded)
            || !others.is_empty() && serving >= quorum_size(others.len())
    }

    /// Whether this voter may stop for a while: the others are a quorum. A cluster of one or two voters cannot
    /// keep its quorum; there it is enough that all others serve.
    pub fn can_stop(&self, id: MemberId) -> bool {
        let voters = self.voters();
        let others = voters.iter().filter(|member| member.id != id);
        let serving = others.filter(|member| self.serves(member)).count();
        let is_quorum = serving >= quorum_size(voters.len());
        let is_small_and_others_serve = voters.len() <= 2 && serving + 1 == voters.len();
        is_quorum || is_small_and_others_serve || planted(Fault::StopUnguarded)
    }

    /// The active alarms, as reported by the member that has applied the most entries. The others may not know yet
    /// that an alarm was disarmed.
    pub fn alarms(&self) -> &'a [Alarm] {
        let members = self.members().into_iter();
        let statuses = members.flat_map(|members| members.status.values());
        let newest = statuses.max_by_key(|status| status.applied);
        let alarms = newest.map(|status| status.alarms.as_slice());
        alarms.unwrap_or_default()
    }

    /// Whether an alarm CORRUPT is active. Then the cluster refuses writes.
    pub fn has_corrupt_member(&self) -> bool {
        let mut alarms = self.alarms().iter();
        alarms.any(|alarm| alarm.kind == AlarmKind::Corrupt)
    }

    /// Whether the data of this member differs from that of the others. False for the only member of a cluster.
    pub fn is_corrupt(&self, id: MemberId) -> bool {
        let is_alone = self
            .members()
            .is_some_and(|members| members.list.len() == 1);
        let (member, kind) = (id, AlarmKind::Corrupt);
        !is_alone && self.alarms().contains(&Alarm { member, kind })
    }

    /// The id of the leader, as reported by the member with the highest term.
    pub fn leader(&self) -> Option<MemberId> {
        let statuses = self.members()?.status.values();
        let with_leader = statuses.filter(|status| status.leader != MemberId::NONE);
        with_leader
            .max_by_key(|status| status.term)
            .map(|status| status.leader)
    }

    /// Whether the pod was created from an older template. False if that is not known.
    pub fn is_outdated(&self, pod: &Pod) -> bool {
        let revision = self.observed.workload.as_ref();
        let revision = revision.map(|workload| workload.update_revision.as_str());
        revision.is_some_and(|revision| !revision.is_empty() && revision != pod.revision)
    }

    /// Whether the server in this pod exits again and again. Between two starts, Kubernetes does not always report
    /// `CrashLoopBackOff`.
    pub fn is_crashing(&self, ordinal: u32) -> bool {
        let pod = self.pod(ordinal).filter(|pod| !pod.ready && !pod.deleting);
        let answers = self.observed.probes.contains_key(&ordinal);
        pod.is_some_and(|pod| {
            pod.waiting.as_deref() == Some("CrashLoopBackOff") || pod.has_failed && !answers
        })
    }

    pub fn pod(&self, ordinal: u32) -> Option<&'a Pod> {
        self.observed.pods.get(&ordinal)
    }

    pub fn volume(&self, ordinal: u32) -> Option<&'a Volume> {
        self.observed.volumes.get(&ordinal)
    }

    /// The members in the record, by ordinal. Empty without a record.
    pub fn member_records(&self) -> BTreeMap<u32, &'a MemberRecord> {
        let members = self.record().map(|record| &record.members);
        let members = members.into_iter().flatten();
        members
            .map(|(ordinal, member)| (*ordinal, member))
            .collect()
    }

    /// Whether the member list equals the record: all members are voters, and no membership change is in progress. A stuck
    /// learner is ignored.
    pub fn is_settled(&self) -> bool {
        let (Some(record), Some(members)) = (self.record(), self.confirmed_members()) else {
            return false;
        };
        let stuck_id = self.stuck_learner().and_then(|(_, member)| member.id());
        let ids: Vec<Option<MemberId>> = record.members.values().map(MemberRecord::id).collect();
        let matches_record = |member: &Member| {
            let is_voter_or_stuck = !member.learner || Some(member.id) == stuck_id;
            is_voter_or_stuck && ids.contains(&Some(member.id))
        };
        (record.in_flight().is_none() || stuck_id.is_some())
            && record.recovery.is_none()
            && members.list.len() == ids.len()
            && members.list.iter().all(matches_record)
    }

    /// The learner that has been down for longer than [`STALL_TIMEOUT`]. The planner's rules do not wait for it. A running
    /// learner may need hours to catch up, so it never counts as stuck.
    pub fn stuck_learner(&self) -> Option<(u32, &'a MemberRecord)> {
        let (ordinal, member) = self.record()?.in_flight()?;
        let is_late = |since: Timestamp| self.time_since(since) > STALL_TIMEOUT;
        let is_down = self.pod(ordinal).is_none_or(|pod| {
            let is_old = pod.created.is_none_or(is_late);
            let does_not_run = pod.is_down() || pod.silent_node.is_some();
            pod.is_unschedulable() || is_old && does_not_run
        });
        let is_stuck = member.phase == MemberPhase::Joining && is_late(member.since) && is_down;
        (is_stuck && !self.takes_part(ordinal)).then_some((ordinal, member))
    }
}

/// If a pod is waiting with one of these reasons, its container has never started.
const NEVER_STARTED: &[&str] = &[
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "CreateContainerConfigError",
    "CreateContainerError",
    "Unschedulable",
];

impl Pod {
    /// Whether no process has run in this pod since it was created.
    pub(crate) fn has_never_started(&self) -> bool {
        let reason = self.waiting.as_deref();
        !self.ready && reason.is_some_and(|reason| NEVER_STARTED.contains(&reason))
    }

    /// Whether the scheduler finds no node for the pod. So it runs nowhere.
    pub fn is_unschedulable(&self) -> bool {
        !self.ready && self.waiting.as_deref() == Some("Unschedulable")
    }

    /// Advice for a person if the pod's node does not answer. It lists the commands that mark the node as off in Kubernetes.
    pub(crate) fn node_advice(&self) -> Option<String> {
        self.silent_node.as_deref().map(silent_node_advice)
    }

    /// Whether no process runs in the pod now.
    pub(crate) fn is_down(&self) -> bool {
        let ended = matches!(self.phase, PodPhase::Failed | PodPhase::Succeeded);
        !self.ready && (ended || self.waiting.is_some())
    }
}
