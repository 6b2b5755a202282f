//! State that the reconciles of all clusters share, and that no other controller needs.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use mainstay_operator_act::applied_objects::AppliedObjects;
use mainstay_operator_plan::StepResults;
use parking_lot::Mutex;

use super::roles::Roles;
use super::upgrade_lock::UpgradeLock;
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;

pub const KIND: &str = "MainstayCluster";

pub struct ClusterContext {
    /// The state that all controllers share.
    pub shared: Arc<Context>,
    pub applied_objects: AppliedObjects,
    /// Updates the role labels of pods.
    pub roles: Roles,
    /// After an upgrade of the operator, lets only one cluster at a time replace its pods.
    pub upgrade_lock: UpgradeLock,
    /// The results of the recent steps of each cluster.
    pub step_results: Mutex<HashMap<ObjectName, StepResults>>,
    /// When the status of a cluster was last written.
    pub status_written: Mutex<HashMap<ObjectName, Instant>>,
}

impl ClusterContext {
    pub fn new(shared: Arc<Context>) -> ClusterContext {
        ClusterContext {
            roles: Roles::new(shared.client.clone()),
            shared,
            applied_objects: AppliedObjects::default(),
            upgrade_lock: UpgradeLock::default(),
            step_results: Mutex::default(),
            status_written: Mutex::default(),
        }
    }

    /// For tests with a fake API server.
    #[cfg(test)]
    pub fn with_client(client: kube::Client) -> ClusterContext {
        ClusterContext::new(Arc::new(Context::with_client(client)))
    }

    /// Drops the state of a deleted cluster.
    pub fn forget(&self, cluster: &ObjectName) {
        self.shared.metrics.remove_cluster(cluster);
        self.upgrade_lock.release(cluster);
        self.step_results.lock().remove(cluster);
        self.status_written.lock().remove(cluster);
        self.shared
            .sessions
            .forget(&cluster.namespace, &cluster.name);
    }

    /// Calls `action` with the results of the recent steps of a cluster.
    pub fn with_step_results<T>(
        &self,
        cluster: &ObjectName,
        action: impl FnOnce(&mut StepResults) -> T,
    ) -> T {
        let mut results = self.step_results.lock();
        action(results.entry(cluster.clone()).or_default())
    }
}
