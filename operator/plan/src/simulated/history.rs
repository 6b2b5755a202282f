//! A random history of the simulated cluster: applies events, and repairs all faults at the end.

use mainstay_ids::MemberId;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::annotation;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_api::tls::TlsSource;
use proptest::prelude::*;

use super::patch_version;
use crate::observed::{AlarmKind, Plane};
use crate::simulated::random_events::SimEvent;
use crate::simulated::world::{SimPod, World};

/// A random history: the current state and the states of the last ticks. The operator may get an earlier state as its cache.
pub struct History {
    pub world: World,
    past: Vec<World>,
    pub steps: Vec<String>,
}

impl History {
    pub fn new(replicas: u32) -> History {
        let world = World::new(MainstayClusterSpec {
            replicas,
            ..MainstayClusterSpec::default()
        });
        History {
            past: vec![world.clone()],
            world,
            steps: Vec::new(),
        }
    }

    /// Makes the cluster restore a backup. If `is_large` is true, the backup needs larger volumes than the spec requests.
    pub fn with_backup(mut self, is_large: bool) -> History {
        self.world.restore_from("nightly");
        self.world.restore_bytes = if is_large { 10 << 30 } else { 0 };
        self.past = vec![self.world.clone()];
        self
    }

    /// Reconciles once, with a cache that is `age` ticks old. If `acts` is false, the operator crashes before the step.
    fn reconcile(&mut self, age: usize, acts: bool) {
        let newest = self.past.len().saturating_sub(1);
        let cached = self.past[newest.saturating_sub(age)].clone();
        let cached = if age == 0 { self.world.clone() } else { cached };
        let plan = self.world.reconcile_with_cache(&cached, acts);
        if age == 0 {
            self.world.check_ready(&cached);
        }
        if let Some(step) = plan.step {
            let mark = if acts { "" } else { "crash before " };
            self.steps.push(format!("{mark}{step:?}"));
        }
    }

    fn tick(&mut self) {
        self.world.tick();
        self.past.push(self.world.clone());
        if self.past.len() > 8 {
            self.past.remove(0);
        }
    }

    pub fn apply(&mut self, event: &SimEvent) {
        let spec = self.world.spec.clone();
        let world = &mut self.world;
        match *event {
            SimEvent::Reconcile {
                times,
                age,
                step_mask,
            } => {
                for index in 0..times {
                    let acts = step_mask >> (index % 8) & 1 == 1;
                    self.reconcile(age.into(), acts);
                    self.tick();
                }
            }
            SimEvent::Wait(length) => (0..length / 4).for_each(|_| self.tick()),
            SimEvent::Replicas(replicas) => world.spec.replicas = replicas,
            SimEvent::KillPod(ordinal) => {
                world.pods.remove(&ordinal);
            }
            SimEvent::LoseVolume(ordinal) => {
                world.pods.remove(&ordinal);
                world.volumes.remove(&ordinal);
            }
            SimEvent::EmptyVolume(ordinal) => {
                world.pods.remove(&ordinal);
                if let Some(volume) = world.volumes.get_mut(&ordinal) {
                    volume.data = None;
                }
            }
            SimEvent::DeleteClaim(ordinal) => {
                if let Some(volume) = world.volumes.get_mut(&ordinal) {
                    volume.deleting = true;
                }
            }
            SimEvent::MakeUnschedulable(ordinal) => {
                world.unschedulable.insert(ordinal);
            }
            SimEvent::MakeSchedulable => world.unschedulable.clear(),
            SimEvent::Crash(ordinal) => stop(world, ordinal, |pod| pod.crashing = true),
            SimEvent::LoseNode(ordinal) => stop(world, ordinal, |pod| pod.node_gone = true),
            SimEvent::LoseDisk(ordinal) => {
                stop(world, ordinal, |pod| pod.node_gone = true);
                if let Some(volume) = world.volumes.get_mut(&ordinal) {
                    volume.node_gone = true;
                }
            }
            SimEvent::Blind(blind) => world.reachable = !blind,
            SimEvent::Silence(ordinal) => _ = world.silent_members.insert(ordinal),
            SimEvent::Version(patch) => world.spec.version = patch_version(patch),
            SimEvent::BreakVersion(patch, crashes) => {
                let versions = match crashes {
                    true => &mut world.crashing_versions,
                    false => &mut world.missing_images,
                };
                versions.insert(patch_version(patch));
            }
            SimEvent::Size(size) => {
                let size = u64::from(size).max(world.spec.storage.bytes() >> 30);
                world.spec.storage.size = format!("{size}Gi");
            }
            SimEvent::Hibernated(hibernated) => world.spec.hibernated = hibernated,
            SimEvent::Paused(paused) => world.spec.paused = paused,
            SimEvent::RotateCa(text) => world.annotate(annotation::ROTATE_CA, &text.to_string()),
            SimEvent::ExpireCa(is_peer) => {
                world.expire_ca(if is_peer { Plane::Peer } else { Plane::Client })
            }
            SimEvent::ChangeTlsSource(source, ca) => {
                world.spec.tls.source = source;
                match source {
                    TlsSource::Operator => world.tls.issued.clear(),
                    _ => world.issue_by(&format!("{source:?}-{ca}")),
                }
            }
            SimEvent::Corrupt(ordinal) => _ = world.raise_alarm(ordinal, AlarmKind::Corrupt),
            SimEvent::ReachQuota => {
                world.spec.recovery.no_space =
                    Some(mainstay_operator_api::recovery::Repair::Automatic);
                world.raise_alarm(0, AlarmKind::NoSpace);
                let quota = world.spec.quota_bytes();
                world
                    .raft
                    .iter_mut()
                    .for_each(|raft| raft.bytes_in_use = quota);
            }
            SimEvent::Slow(slow) => world.slow_learners = slow,
            SimEvent::Replace(ordinal) => {
                world.annotate(annotation::REPLACE_MEMBER, &format!("{ordinal}:1"))
            }
            SimEvent::MoveLeader(ordinal) => {
                world.annotate(annotation::MOVE_LEADER, &format!("db-{ordinal}"))
            }
            SimEvent::Recover => {
                let number = world
                    .stored_record
                    .as_ref()
                    .map_or(0, |stored| stored.record.recoveries);
                world.annotate(annotation::RECOVER_QUORUM, &number.to_string());
            }
            SimEvent::FillDisk(ordinal, can_grow) => {
                world.spec.storage.max_size = can_grow.then(|| "20Gi".to_owned());
                if let Some(volume) = world.volumes.get_mut(&ordinal) {
                    volume.used_bytes = volume.request;
                }
            }
            SimEvent::LoseRecord => world.stored_record = None,
            SimEvent::CreateAgain => {
                world.create_again();
                self.past = vec![self.world.clone()];
            }
            SimEvent::Disturb(disturbance) => world.disturb(disturbance),
        }
        self.world.cluster.generation += i64::from(self.world.spec != spec);
        self.world.elect();
        self.world.update_readiness();
    }

    /// Repairs all faults. Changes to the spec stay.
    pub fn repair(&mut self) {
        if self.world.stored_record.is_none() {
            // If the record cannot be written again, the status asks a person to create the cluster again.
            self.apply(&SimEvent::CreateAgain);
        }
        let world = &mut self.world;
        world.cluster.generation += 1;
        world.end_disturbances();
        // If the status names volumes of other clusters, a person binds them to claims with other names.
        let record = world.stored_record.as_ref().map(|stored| &stored.record);
        if record.is_none_or(|record| record.adopting && record.cluster_id.is_none()) {
            let own_cluster = world.raft.as_ref().map(|raft| raft.cluster);
            world.volumes.retain(|_, volume| {
                let data = volume.data.as_ref();
                data.is_none_or(|data| Some(data.cluster) == own_cluster)
            });
        }
        // A person raises the volume size in the spec, because the status says which size the restore needs.
        if world.spec.storage.bytes() < world.restore_bytes {
            world.spec.storage.size = world.restore_bytes.to_string();
        }
        world.unschedulable.clear();
        world.missing_images.clear();
        world.crashing_versions.clear();
        world.reachable = true;
        world.silent_members.clear();
        world.slow_learners = false;
        world.spec.paused = false;
        world.spec.hibernated = false;
        world.spec.recovery.quorum_loss = Repair::Manual;
        // A person disarms the alarms of current members. The operator handles the alarms of removed members.
        if let Some(raft) = &mut world.raft {
            let ids: Vec<MemberId> = raft.list.iter().map(|member| member.id).collect();
            raft.alarms.retain(|alarm| !ids.contains(&alarm.member));
        }
        world
            .volumes
            .values_mut()
            .for_each(|volume| volume.used_bytes = 0);
        for pod in world.pods.values_mut() {
            pod.node_gone = false;
            pod.crashing = false;
        }
    }

    /// Reconciles until the cluster has been healthy for a while, at most for four hours. Time passes faster while nothing
    /// happens.
    pub fn run_until_healthy(&mut self) {
        let (mut healthy_ticks, mut idle_ticks) = (0, 0);
        let end = self.world.later(4 * 3600);
        while self.world.now < end && healthy_ticks < 20 {
            let steps_before = self.steps.len();
            self.reconcile(0, true);
            idle_ticks = if self.steps.len() == steps_before {
                idle_ticks + 1
            } else {
                0
            };
            healthy_ticks = if self.is_healthy() && idle_ticks > 0 {
                healthy_ticks + 1
            } else {
                0
            };
            if idle_ticks > 0 {
                self.follow_advice();
            }
            if idle_ticks > 40 {
                self.world.now = self.world.later(60);
            }
            if idle_ticks > 0 || steps_before.is_multiple_of(3) {
                self.tick();
            }
        }
    }

    /// Acts as a person who sets `replicas` to 3 if the status advises it. The operator cannot replace the only member of a
    /// cluster. So the status gives this advice when somebody has deleted the claim of that member.
    fn follow_advice(&mut self) {
        let world = &mut self.world;
        let is_advised = world.message("Degraded").contains("set replicas to 3");
        if is_advised && world.spec.replicas == 1 && world.has_quorum() {
            world.spec.replicas = 3;
        }
    }

    /// True if the cluster matches its spec. Also true if the cluster has lost too much data and its status reports the loss.
    pub fn is_healthy(&self) -> bool {
        let reports_lost_volumes = self.world.condition("QuorumLost") == "True VolumesLost";
        // These reasons report volumes that were lost before the operator first saw the cluster, or during a recovery.
        let reasons = [
            "False MemberStalled",
            "False RecoveryRefused",
            "False VolumeLost",
        ];
        let is_reported = reasons.contains(&self.world.condition("Reconciling").as_str());
        let is_lost = (reports_lost_volumes || is_reported) && !self.world.majority_has_data();
        let raft = self.world.raft.as_ref();
        let accepts_writes = raft.is_some_and(|raft| raft.alarms.is_empty());
        self.world.condition("Ready") == "True Reconciled" && accepts_writes || is_lost
    }

    pub fn check(&self) -> Result<(), TestCaseError> {
        prop_assert!(
            self.world.violations.is_empty(),
            "{:?} after\n{}",
            self.world.violations,
            self.steps.join("\n")
        );
        Ok(())
    }
}

fn stop(world: &mut World, ordinal: u32, set_cause: impl FnOnce(&mut SimPod)) {
    if let Some(pod) = world.pods.get_mut(&ordinal) {
        (pod.running, pod.ready) = (false, false);
        set_cause(pod);
    }
}
