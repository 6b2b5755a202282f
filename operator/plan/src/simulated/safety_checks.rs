//! Checks each step of the planner against the guarantees in `docs/internals/operator.md`. The checks use the real state of the
//! simulation, not the possibly outdated state that the planner has seen.

use std::ops::Range;

use mainstay_ids::MemberId;
use mainstay_intent::Mode;
use mainstay_operator_api::MainstayClusterStatus;
use mainstay_operator_api::storage::Retention;

use crate::Step;
use crate::observed::{MemberView, Observed, Plane};
use crate::record::{MemberPhase, Record};
use crate::simulated::world::World;

impl World {
    fn record_violation(&mut self, text: String) {
        self.violations.push(text);
    }

    /// Records a violation if the step breaks a guarantee.
    pub fn check_step(&mut self, step: &Step, observed: &Observed) {
        self.check_owners(step, observed);
        self.check_stranded(step, observed);
        if self.check_replacement(step) {
            return;
        }
        self.check_blind_change(step, observed);
        match step {
            Step::RemoveMember { id } => self.check_removal(*id),
            Step::AddLearner { .. }
                if self
                    .raft
                    .as_ref()
                    .is_some_and(|raft| raft.list.iter().any(|member| member.learner)) =>
            {
                self.record_violation("a second learner is added".to_owned());
            }
            Step::DeletePod { ordinal, uid, .. } | Step::EvictPod { ordinal, uid } => {
                self.check_stop(*ordinal, uid);
                self.check_claims(*ordinal..*ordinal + 1, observed);
            }
            Step::ScaleWorkload { replicas } => {
                self.check_replicas(*replicas);
                self.check_claims(*replicas..16, observed);
            }
            Step::DeleteVolume { ordinal, uid } => self.check_volume(*ordinal, uid),
            Step::WriteRecord(record) => self.check_record(record),
            _ => {}
        }
    }

    /// Checks a step that replaces the data by a backup. Returns false for other steps. The old members need no quorum.
    fn check_replacement(&mut self, step: &Step) -> bool {
        let written = match step {
            Step::WriteRecord(record) => Some(&**record),
            _ => None,
        };
        let mut records = self.record().into_iter().chain(written);
        let Some(record) =
            records.find(|record| record.old_data.is_some() && record.cluster_id.is_none())
        else {
            return false;
        };
        let is_usable = record
            .restoring()
            .is_some_and(|backup| !self.missing_backups.contains(backup));
        let stops_members = written.is_some() && self.has_quorum();
        self.stopped_by_operator.clear();
        if stops_members && !is_usable {
            self.record_violation("the members stop before the backup is verified".to_owned());
        }
        if let Step::DeleteVolume { ordinal, .. } = step {
            let volume = self.volumes.get(ordinal).filter(|volume| !volume.node_gone);
            let has_data = volume.is_some_and(|volume| volume.data.is_some());
            if has_data && !(self.may_replace_data && is_usable && *ordinal == 0) {
                self.record_violation(format!(
                    "the data at {ordinal} is deleted before a backup can replace it"
                ));
            }
        }
        true
    }

    /// A volume claim may hold the only copy of some data. So the status must never advise to delete a claim.
    pub fn check_advice(&mut self, status: &MainstayClusterStatus) {
        let conditions = status.conditions.iter();
        let mut messages = conditions.map(|condition| &condition.message);
        let bad_advice = messages.find(|message| {
            let phrases = [
                "delete pvc",
                "delete them",
                "delete the claim",
                "delete this claim",
            ];
            phrases.iter().any(|text| message.contains(text))
        });
        if let Some(message) = bad_advice {
            self.record_violation(format!("the status advises to delete a volume: {message}"));
        }
    }

    /// Records a violation if a running member has not loaded the CA that signed the certificate of another member.
    pub fn check_trust(&mut self) {
        let running = self.pods.iter().filter(|(_, pod)| pod.running);
        let running =
            running.filter_map(|(ordinal, pod)| Some((ordinal, pod.loaded.get(&Plane::Peer)?)));
        let running: Vec<_> = running.collect();
        let violation = running.iter().find_map(|(ordinal, certificate)| {
            let signer = self.signers.get(&certificate.fingerprint)?;
            let (other, _) = running
                .iter()
                .find(|(_, loaded)| !loaded.bundle.contains(signer))?;
            Some(format!(
                "the member at {other} does not trust the one at {ordinal}"
            ))
        });
        if let Some(violation) = violation {
            self.record_violation(violation);
        }
    }

    /// Whether the voter serves, according to the real state of the simulation.
    fn really_serves(&self, id: MemberId) -> bool {
        let active = self.active_members();
        let ordinal = active.get(&id);
        self.has_quorum() && ordinal.is_some_and(|ordinal| self.pods[ordinal].stopping.is_none())
    }

    pub fn others_are_quorum(&self, id: MemberId, voter_count: usize) -> bool {
        let Some(raft) = &self.raft else {
            return false;
        };
        let others = raft
            .list
            .iter()
            .filter(|member| !member.learner && member.id != id);
        others
            .filter(|member| self.really_serves(member.id))
            .count()
            > voter_count / 2
    }

    fn check_removal(&mut self, id: MemberId) {
        let Some(raft) = &self.raft else {
            return;
        };
        let voters = raft.list.iter().filter(|member| !member.learner);
        let is_voter = voters.clone().any(|member| member.id == id);
        let remaining = voters.filter(|member| member.id != id).count();
        if is_voter && !self.others_are_quorum(id, remaining) {
            self.record_violation(format!(
                "voter {id} is removed, and the {remaining} others are not a quorum"
            ));
        }
    }

    fn check_stop(&mut self, ordinal: u32, uid: &str) {
        let is_running = self
            .pods
            .get(&ordinal)
            .is_some_and(|pod| pod.uid == uid && pod.stopping.is_none());
        let raft = self.raft.clone().unwrap_or_default();
        let id = self.active_member(ordinal).filter(|id| {
            raft.list
                .iter()
                .any(|member| member.id == *id && !member.learner)
        });
        let Some(id) = id.filter(|_| is_running && raft.leader != MemberId::NONE) else {
            return;
        };
        let down: Vec<u32> = self
            .stopped_by_operator
            .iter()
            .copied()
            .filter(|other| *other != ordinal)
            .collect();
        if !down.is_empty() {
            self.record_violation(format!(
                "the pod at {ordinal} is stopped while {down:?} are still stopped by the operator"
            ));
        }
        let voter_count = raft.list.iter().filter(|member| !member.learner).count();
        if voter_count > 2 && !self.others_are_quorum(id, voter_count) {
            self.record_violation(format!(
                "the pod at {ordinal} is stopped, and the others are not a quorum"
            ));
        }
        self.stopped_by_operator.insert(ordinal);
    }

    /// Records a violation if the step stops the pod of a voter whose claim is marked for deletion: Kubernetes would then
    /// delete the data.
    fn check_claims(&mut self, stopped: Range<u32>, observed: &Observed) {
        let Some(raft) = self.raft.as_ref().filter(|_| !self.cluster.deleting) else {
            return;
        };
        let is_lost = |ordinal: &u32| {
            let claim = observed.volumes.get(ordinal);
            let volume = self.volumes.get(ordinal).filter(|volume| {
                claim.is_some_and(|claim| claim.deleting && claim.uid == volume.uid)
            });
            let data = volume.and_then(|volume| volume.data.as_ref());
            let mut voters = raft.list.iter().filter(|member| !member.learner);
            self.pods.contains_key(ordinal)
                && data.is_some_and(|data| voters.any(|member| member.id == data.id))
        };
        if let Some(ordinal) = stopped.into_iter().find(is_lost) {
            self.record_violation(format!(
                "the pod at {ordinal} is stopped, and the only data of a voter is deleted with it"
            ));
        }
    }

    fn check_replicas(&mut self, replicas: u32) {
        let record = self
            .stored_record
            .as_ref()
            .map(|stored| stored.record.clone())
            .unwrap_or_default();
        let raft = self.raft.clone().unwrap_or_default();
        let stops_member = raft
            .list
            .iter()
            .filter_map(|member| self.ordinal(member))
            .any(|ordinal| ordinal >= replicas);
        let scales_down = self
            .workload
            .as_ref()
            .is_some_and(|workload| workload.replicas > replicas);
        // A member that cannot restore its backup has no data yet.
        let is_restoring = record.restoring().is_some()
            && self.volumes.values().all(|volume| volume.data.is_none());
        if scales_down && stops_member && !record.hibernated && !is_restoring {
            self.record_violation(format!(
                "scaling to {replicas} pods stops a member that is still in the member list"
            ));
        }
    }

    fn check_volume(&mut self, ordinal: u32, uid: &str) {
        let Some(volume) = self
            .volumes
            .get(&ordinal)
            .filter(|volume| volume.uid == uid)
        else {
            return;
        };
        let raft = self.raft.clone().unwrap_or_default();
        let url = self.cluster.peer_url(ordinal);
        let is_listed = raft
            .list
            .iter()
            .any(|member| member.peer_urls.contains(&url));
        let has_member_data = volume
            .data
            .as_ref()
            .is_some_and(|data| raft.list.iter().any(|member| member.id == data.id));
        let is_requested = self.cluster.deleting
            && !self.spec.deletion_protection
            && self.spec.storage.when_deleted == Retention::Delete;
        if (is_listed && self.is_bound(volume) || has_member_data) && !is_requested {
            self.record_violation(format!(
                "the volume at {ordinal} is deleted, and its member is listed"
            ));
        }
    }

    fn check_record(&mut self, record: &Record) {
        let changing = record.members.values().filter(|member| {
            matches!(
                member.phase,
                MemberPhase::Adding
                    | MemberPhase::Joining
                    | MemberPhase::Leaving
                    | MemberPhase::Removed
                    | MemberPhase::Replacing
            )
        });
        if changing.count() > 1 {
            self.record_violation("two membership changes are in progress".to_owned());
        }
        let ordinals: Vec<u32> = record.members.keys().copied().collect();
        let without_gaps: Vec<u32> = (0..u32::try_from(ordinals.len()).unwrap()).collect();
        if ordinals != without_gaps {
            self.record_violation(format!("ordinals have gaps: {ordinals:?}"));
        }
        // `readable_record` omits the restored record of a former cluster, which the operator is allowed to replace.
        let old_record = self.readable_record().map(|stored| &stored.record);
        let bootstrap_changed = old_record.is_some_and(|old| old.bootstrap != record.bootstrap);
        let has_no_data = self.volumes.values().all(|volume| volume.data.is_none());
        if bootstrap_changed && !has_no_data {
            self.record_violation("the bootstrap in the record has changed".to_owned());
        }
        self.check_intents(record);
    }

    /// A running server restarts when its intent gets another incarnation or cluster id. This must only happen on purpose.
    /// So the cluster id of an active member must not change within one incarnation.
    fn check_intents(&mut self, record: &Record) {
        let Some(old_intents) = self
            .stored_record
            .as_ref()
            .map(|stored| stored.record.intents(&self.cluster))
        else {
            return;
        };
        for (ordinal, intent) in record.intents(&self.cluster) {
            let Some(before) = old_intents.get(&ordinal) else {
                continue;
            };
            let is_held = intent.mode == Mode::Hold || before.mode == Mode::Hold;
            let same_incarnation = before.incarnation == intent.incarnation && !is_held;
            if same_incarnation
                && before.cluster_id != intent.cluster_id
                && self.active_member(ordinal).is_some()
            {
                self.record_violation(format!(
                    "the intent of {ordinal} gets another cluster id in the same incarnation"
                ));
            }
        }
    }

    /// Records a violation if the planner changes members while the member list is unknown to it.
    fn check_blind_change(&mut self, step: &Step, observed: &Observed) {
        let record = observed.record.as_ref().map(|stored| &stored.record);
        let is_formed = record.is_some_and(|record| {
            record.cluster_id.is_some() && record.recovery.is_none() && !record.hibernated
        });
        let is_blind = matches!(observed.members, MemberView::Unknown(_));
        if !is_formed || !is_blind || observed.cluster.deleting {
            return;
        }
        // Members in phase `Identifying` report their data, so the planner may act on them.
        let is_identifying = |ordinal: &u32| {
            let member = record.and_then(|record| record.members.get(ordinal));
            member.is_some_and(|member| member.phase == MemberPhase::Identifying)
        };
        let phases = |record: &Record| {
            let rows = record.members.iter();
            let rows = rows.filter(|(ordinal, _)| !is_identifying(ordinal));
            rows.map(|(ordinal, member)| (*ordinal, member.phase, member.incarnation))
                .collect::<Vec<_>>()
        };
        let changes_members = match step {
            Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::RemoveMember { .. }
            | Step::MoveLeader { .. } => true,
            Step::DeleteVolume { .. }
            | Step::DeleteWorkload { .. }
            | Step::RecreateWorkload { .. } => true,
            Step::DeletePod { ordinal, .. } | Step::EvictPod { ordinal, .. } => observed
                .pods
                .get(ordinal)
                .is_none_or(|pod| pod.waiting.is_none()),
            Step::ScaleWorkload { replicas } => observed
                .workload
                .as_ref()
                .is_some_and(|workload| workload.replicas > *replicas),
            Step::WriteRecord(written) => {
                let is_recovering = written.recovery.is_some();
                !is_recovering && record.is_some_and(|record| phases(record) != phases(written))
            }
            _ => false,
        };
        if changes_members {
            self.record_violation(format!(
                "the members are unknown, but the planner wants {step:?}"
            ));
        }
    }
}
