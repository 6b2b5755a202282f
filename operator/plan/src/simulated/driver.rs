//! Runs the operator on the simulated cluster, and writes a readable transcript of its steps.

use crate::observed::{Alarm, AlarmKind, TlsView};
use crate::step::{Part, TlsStep};
use crate::{Plan, Step, StepResults, plan};
use mainstay_ids::MemberId;
use mainstay_operator_api::MainstayClusterSpec;

use crate::simulated::nodes::NodeName;
use crate::simulated::placement::Storage;
use crate::simulated::world::World;

/// The maximum number of reconciles in one call of `settle`. Each of them is followed by at most one tick.
const MAX_RECONCILES: usize = 3000;

impl World {
    /// Reconciles once, with caches that are up to date.
    pub fn reconcile(&mut self) -> Plan {
        let cached = self.clone();
        self.reconcile_with_cache(&cached, true)
    }

    /// Reconciles once, with caches that show the state `cached`, which may be old. If `acts` is false, the operator crashes
    /// before it carries out the step.
    pub fn reconcile_with_cache(&mut self, cached: &World, acts: bool) -> Plan {
        let mut observed = self.observe(cached);
        self.update_budget(&observed);
        // A drain can evict a pod between the observation and the step.
        self.continue_drain();
        self.results.add_to(&mut observed);
        let plan = plan(&observed);
        self.check_advice(&plan.status);
        self.status = Some(plan.status.clone());
        match &plan.step {
            None => self.results.record_idle(),
            Some(step) if acts => {
                let outcome = self.act(step, &observed);
                self.results.record(step, outcome);
            }
            // When the operator crashes, it forgets the results of earlier steps.
            Some(_) => self.results = StepResults::default(),
        }
        plan
    }

    /// Reconciles until there is nothing left to do. Returns a line for each step.
    pub fn settle(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut idle_reconciles = 0;
        for _ in 0..MAX_RECONCILES {
            let plan = self.reconcile();
            self.assert_no_violations(&lines);
            if self.is_deleted {
                lines.extend(plan.step.iter().map(|step| self.describe(step)));
                return lines;
            }
            match &plan.step {
                Some(step) => {
                    let line = self.describe(step);
                    if lines.last() == Some(&line) {
                        self.tick();
                    }
                    lines.push(line);
                    idle_reconciles = 0;
                }
                None => {
                    idle_reconciles += 1;
                    self.tick();
                }
            }
            if idle_reconciles > 60 {
                return lines;
            }
        }
        panic!("the cluster does not settle:\n{}", lines.join("\n"));
    }

    /// Reconciles repeatedly, for `seconds` of simulated time. Returns a line for each step.
    pub fn run_for(&mut self, seconds: i64) -> Vec<String> {
        let end = self.later(seconds);
        let mut lines = Vec::new();
        while self.now < end {
            let plan = self.reconcile();
            self.assert_no_violations(&lines);
            lines.extend(plan.step.iter().map(|step| self.describe(step)));
            self.tick();
        }
        lines
    }

    /// Deletes a volume and its pod.
    pub fn lose_volume(&mut self, ordinal: u32) {
        self.pods.remove(&ordinal);
        self.volumes.remove(&ordinal);
        self.elect();
    }

    /// Deletes the `MainstayCluster` and creates it again. Only the volumes remain, and the new cluster must adopt them.
    pub fn create_again(&mut self) {
        let number = self.next_number();
        self.cluster.uid = format!("cluster-{number}");
        self.cluster.finalizer = false;
        self.cluster.annotations.clear();
        (self.status, self.stored_record, self.workload) = (None, None, None);
        self.template.clear();
        self.parts.clear();
        self.pods.clear();
        self.stopped_by_operator.clear();
        self.volumes.retain(|_, volume| !volume.deleting);
        // Externally issued certificates are kept.
        self.tls = TlsView {
            issued: std::mem::take(&mut self.tls.issued),
            ..TlsView::default()
        };
        self.spec.bootstrap.get_or_insert_default().adopt_volumes = true;
        self.elect();
    }

    /// Deletes the node of a member.
    pub fn lose_node(&mut self, ordinal: u32) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            (pod.node_gone, pod.running, pod.ready) = (true, false, false);
        }
        self.elect();
    }

    /// Raises an alarm for the member at `ordinal`. Returns false if no member runs there.
    pub fn raise_alarm(&mut self, ordinal: u32, kind: AlarmKind) -> bool {
        let id = self.active_member(ordinal);
        let (Some(member), Some(raft)) = (id, self.raft.as_mut()) else {
            return false;
        };
        raft.alarms.insert(Alarm { member, kind });
        true
    }

    pub fn annotate(&mut self, key: &str, text: &str) {
        self.cluster
            .annotations
            .insert(key.to_owned(), text.to_owned());
    }

    pub fn assert_no_violations(&self, lines: &[String]) {
        assert!(
            self.violations.is_empty(),
            "{:?} after\n{}",
            self.violations,
            lines.join("\n")
        );
    }

    pub fn condition(&self, kind: &str) -> String {
        let conditions = self.status.iter().flat_map(|status| &status.conditions);
        let found = conditions
            .into_iter()
            .find(|condition| condition.type_ == kind);
        found.map_or_else(String::new, |condition| {
            format!("{} {}", condition.status, condition.reason)
        })
    }

    pub fn message(&self, kind: &str) -> String {
        let conditions = self.status.iter().flat_map(|status| &status.conditions);
        let found = conditions
            .into_iter()
            .find(|condition| condition.type_ == kind);
        found.map_or_else(String::new, |condition| condition.message.clone())
    }

    fn member_name(&self, id: MemberId) -> String {
        let list = self.raft.iter().flat_map(|raft| &raft.list);
        let member = list.into_iter().find(|member| member.id == id);
        let ordinal = member.and_then(|member| self.ordinal(member));
        ordinal.map_or_else(|| "a member".to_owned(), |ordinal| format!("db-{ordinal}"))
    }

    /// Describes a step for the transcript. Call it after the step was carried out.
    fn describe(&self, step: &Step) -> String {
        match step {
            Step::AddFinalizer => "add the finalizer".to_owned(),
            Step::Apply(parts) if parts == &[Part::Workload] => "apply the StatefulSet".to_owned(),
            Step::Apply(parts) => format!("apply {} objects", parts.len()),
            Step::WriteRecord(record) => {
                let rows = record
                    .members
                    .iter()
                    .map(|(ordinal, member)| format!("{ordinal}:{:?}", member.phase));
                let mut rows: Vec<String> = rows.collect();
                if let Some((phase, survivor)) = record
                    .recovery
                    .as_ref()
                    .map(|recovery| (recovery.phase, recovery.survivor))
                {
                    rows.push(format!("recovery {phase:?} {survivor:?}"));
                }
                if record.hibernated {
                    rows.push("hibernated".to_owned());
                }
                for (plane, rotation) in &record.rotation {
                    rows.push(format!("{plane:?} CA {:?}", rotation.phase));
                }
                format!("record {}", rows.join(" ")).replace(":Voter", "")
            }
            Step::ScaleWorkload { replicas } => format!("scale to {replicas} pods"),
            Step::RecreateWorkload { .. } => "recreate the StatefulSet".to_owned(),
            Step::AddLearner { ordinal, .. } => format!("add learner db-{ordinal}"),
            Step::Promote { id } => format!("promote {}", self.member_name(*id)),
            Step::RemoveMember { .. } => "remove the member".to_owned(),
            Step::MoveLeader { from, to } => format!(
                "move the leader from {} to {}",
                self.member_name(*from),
                self.member_name(*to)
            ),
            Step::DeletePod { ordinal, .. } | Step::EvictPod { ordinal, .. } => {
                format!("delete pod db-{ordinal}")
            }
            Step::DeleteVolume { ordinal, .. } => format!("delete volume {ordinal}"),
            Step::RetainVolume { .. } => "retain a volume".to_owned(),
            Step::ReleaseVolume { .. } => "release a volume".to_owned(),
            Step::GrowVolume { ordinal, .. } => format!("grow volume {ordinal}"),
            Step::AnnotatePods { ordinals, .. } => format!("refresh pods {ordinals:?}"),
            Step::CreateCertificates => "create the certificates".to_owned(),
            Step::ChangeTls(TlsStep::CreateCa(plane)) => format!("create the {plane:?} CA"),
            Step::ChangeTls(step) => format!("{step:?}"),
            Step::Compact { .. } => "compact".to_owned(),
            Step::Disarm(_) => "disarm".to_owned(),
            Step::EnableAuth => "enable authentication".to_owned(),
            Step::LabelVolume { ordinal, .. } => format!("label volume {ordinal}"),
            Step::DisableAuth => "disable authentication".to_owned(),
            Step::SetRootPassword => "set the password of root".to_owned(),
            Step::StopWorkload { .. } => "stop all pods".to_owned(),
            Step::DeleteWorkload { .. } => "delete the StatefulSet".to_owned(),
            Step::RemoveFinalizer => "remove the finalizer".to_owned(),
        }
    }
}

/// Creates a cluster with this number of members, and runs the operator until the cluster is ready.
pub fn running_cluster(replicas: u32) -> World {
    cluster_on(replicas, Storage::default(), &[])
}

/// A world with these nodes, in which the operator has not run yet.
pub fn world_on(replicas: u32, storage: Storage, nodes: &[NodeName]) -> World {
    let mut world = World::new(MainstayClusterSpec {
        replicas,
        ..MainstayClusterSpec::default()
    });
    world.site.storage = storage;
    nodes.iter().for_each(|node| world.switch_on(node));
    world
}

/// Like [`running_cluster`], on these nodes.
pub fn cluster_on(replicas: u32, storage: Storage, nodes: &[NodeName]) -> World {
    let mut world = world_on(replicas, storage, nodes);
    world.settle();
    assert_eq!(
        world.condition("Ready"),
        "True Reconciled",
        "{}",
        world.message("Ready")
    );
    world
}

/// Fills the store to its quota multiplied by `factor`, and raises the NOSPACE alarm. The operator may compact the store,
/// which halves its size.
pub fn fill_store(world: &mut World, factor: u64) {
    world.spec.recovery.no_space = Some(mainstay_operator_api::recovery::Repair::Automatic);
    let member = world.active_member(0).unwrap();
    let raft = world.raft.as_mut().unwrap();
    raft.bytes_in_use = factor * world.spec.quota_bytes();
    raft.alarms.insert(Alarm {
        member,
        kind: AlarmKind::NoSpace,
    });
}
