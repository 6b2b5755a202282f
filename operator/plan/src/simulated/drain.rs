//! Evictions: the PodDisruptionBudget as the API server enforces it, and a drain that tries again at every moment.

use crate::disruption;
use crate::observed::Observed;
use crate::simulated::world::World;
use crate::step::Part;

#[derive(Clone, Debug, Default)]
pub struct Drain {
    /// The pods that the drain still has to evict.
    pub waiting: Vec<u32>,
    /// `minAvailable` of the budget.
    min_available: Option<u32>,
    /// Whether the budget has the policy `AlwaysAllow`.
    evicts_unready: bool,
}

impl World {
    /// The operator writes the budget before it takes any step that needs it. Transcripts do not show this write.
    pub fn update_budget(&mut self, observed: &Observed) {
        if let Some(record) = self.record() {
            self.drain.min_available =
                disruption::min_available(&observed.spec.disruption_budget, record);
            self.drain.evicts_unready = disruption::may_evict_unready(observed);
        }
    }

    pub fn budget_allows(&self, ordinal: u32) -> bool {
        let (Some(needed), Some(pod)) = (self.drain.min_available, self.pods.get(&ordinal)) else {
            return true;
        };
        let others = self
            .pods
            .iter()
            .filter(|(other, pod)| **other != ordinal && pod.ready);
        let is_pending = !self.seems_to_run(pod) && !pod.crashing;
        others.count() >= needed as usize || is_pending || !pod.ready && self.drain.evicts_unready
    }

    /// In a world with nodes, the drain evicts the pods of the nodes that are being drained.
    pub fn find_pods_to_drain(&mut self) {
        if self.site.nodes.is_empty() {
            return;
        }
        let is_draining = |node| self.site.nodes[node].is_draining;
        let pods = self.pods.iter();
        let pods =
            pods.filter(|(_, pod)| pod.stopping.is_none() && pod.node.is_some_and(is_draining));
        self.drain.waiting = pods.map(|(ordinal, _)| *ordinal).collect();
    }

    /// Records a violation if an eviction stops the cluster although it has a budget.
    pub fn continue_drain(&mut self) {
        let Some(ordinal) = self.drain.waiting.first().copied() else {
            return;
        };
        if !self.parts.contains(&Part::DisruptionBudget) || !self.budget_allows(ordinal) {
            return;
        }
        self.drain.waiting.remove(0);
        let Some(pod) = self.pods.get(&ordinal) else {
            return;
        };
        let (uid, is_ready) = (pod.uid.clone(), pod.ready);
        let list = self.raft.iter().flat_map(|raft| &raft.list);
        let voters = list.filter(|member| !member.learner).count();
        // No budget can account for a failed node that Kubernetes has not noticed yet.
        let mut pods = self.pods.values();
        let is_misled = pods.any(|pod| pod.ready && self.site.is_unattended(pod.node));
        let id = self
            .active_member(ordinal)
            .filter(|_| is_ready && !is_misled && self.drain.min_available.is_some());
        if id.is_some_and(|id| !self.others_are_quorum(id, voters)) {
            self.violations.push(format!(
                "a drain evicts the pod at {ordinal}, and the others are not a quorum"
            ));
        }
        self.delete_pod(ordinal, &uid, false);
    }
}
