//! Events for random histories: nodes stop responding, and people or other controllers change the objects of the cluster.

use proptest::prelude::*;

use crate::Step;
use crate::observed::{Observed, Plane, Workload};
use crate::simulated::interference::Interference;
use crate::simulated::world::World;
use crate::step::{ObjectGroup, Part};

const OBJECTS: &[ObjectGroup] = &[
    ObjectGroup::Part(Part::ClientService),
    ObjectGroup::Part(Part::DisruptionBudget),
    ObjectGroup::Part(Part::Workload),
    ObjectGroup::Secrets(Plane::Client),
    ObjectGroup::Secrets(Plane::Peer),
];

#[derive(Clone, Copy, Debug)]
pub enum Disturbance {
    /// The node of a member stops responding. Kubernetes does not know whether its pod still runs.
    SilenceNode(u32),
    /// A policy refuses these objects.
    Refuse(ObjectGroup),
    /// Another controller changes these objects back.
    Revert(ObjectGroup),
    /// Somebody replaces these objects by others with the same names.
    TakeName(ObjectGroup),
    /// Somebody creates a claim with the name that a future member needs for its own claim.
    TakeVolume(u32),
}

pub fn disturbance() -> impl Strategy<Value = Disturbance> {
    use Disturbance::*;
    let objects = prop::sample::select(OBJECTS);
    prop_oneof![
        3 => (0..6_u32).prop_map(SilenceNode),
        1 => objects.clone().prop_map(Refuse),
        1 => objects.clone().prop_map(Revert),
        1 => objects.prop_map(TakeName),
        1 => (0..6_u32).prop_map(TakeVolume),
    ]
}

impl World {
    pub fn disturb(&mut self, disturbance: Disturbance) {
        match disturbance {
            Disturbance::SilenceNode(ordinal) => {
                // Only running pods are affected: a pod that has not started might have no node yet.
                let pod = self.pods.get_mut(&ordinal).filter(|pod| pod.running);
                if let Some(pod) = pod {
                    (pod.silent, pod.running, pod.ready) = (true, false, false);
                }
            }
            Disturbance::Refuse(objects) => _ = self.interference.refused.insert(objects),
            Disturbance::Revert(objects) => _ = self.interference.reverted.insert(objects),
            Disturbance::TakeName(ObjectGroup::Secrets(plane)) => {
                self.tls.foreign.insert(plane);
            }
            Disturbance::TakeName(ObjectGroup::Part(Part::Workload)) => {
                self.workload = Some(Workload {
                    uid: "theirs".to_owned(),
                    foreign: true,
                    ..Workload::default()
                });
            }
            Disturbance::TakeName(ObjectGroup::Part(part)) => {
                self.parts.remove(&part);
                self.interference.foreign.insert(part);
            }
            Disturbance::TakeVolume(ordinal) => {
                let record = self.stored_record.as_ref().map(|stored| &stored.record);
                let has_member = record.is_some_and(|record| record.members.contains_key(&ordinal));
                if !has_member && !self.volumes.contains_key(&ordinal) {
                    self.foreign_volumes.insert(ordinal);
                }
            }
        }
    }

    /// The nodes respond again, and nobody interferes any more.
    pub fn end_disturbances(&mut self) {
        for pod in self.pods.values_mut() {
            pod.silent = false;
        }
        self.interference = Interference::default();
        self.tls.foreign.clear();
        self.workload.take_if(|workload| workload.foreign);
        self.foreign_volumes.clear();
    }

    /// Records a violation if the planner changes or uses an object although it knows that the object belongs to others.
    pub fn check_owners(&mut self, step: &Step, observed: &Observed) {
        let workload = observed.workload.as_ref();
        let has_foreign_workload = workload.is_some_and(|workload| workload.foreign);
        let is_foreign = match step {
            Step::Apply(parts) => {
                // A foreign part is not in `drift`. The StatefulSet is the only exception, so it has its own check.
                let is_foreign_part = |part: &Part| !observed.drift.contains(part);
                parts.iter().any(is_foreign_part)
                    || has_foreign_workload && parts.contains(&Part::Workload)
            }
            Step::ScaleWorkload { .. }
            | Step::RecreateWorkload { .. }
            | Step::StopWorkload { .. }
            | Step::DeleteWorkload { .. } => has_foreign_workload,
            Step::CreateCertificates => !observed.tls.foreign.is_empty(),
            Step::ChangeTls(step) => observed.tls.foreign.contains(&step.plane()),
            Step::WriteRecord(written) => {
                let record = observed.record.as_ref().map(|stored| &stored.record);
                let formed_record =
                    record.filter(|record| record.cluster_id.is_some() && !record.adopting);
                let is_new = |ordinal: &&u32| {
                    formed_record.is_some_and(|record| !record.members.contains_key(*ordinal))
                };
                let mut added = written.members.keys().filter(is_new);
                added.any(|ordinal| observed.foreign_volumes.contains(ordinal))
            }
            _ => false,
        };
        if is_foreign {
            self.violations
                .push(format!("{step:?} changes or uses a foreign object"));
        }
    }
}
