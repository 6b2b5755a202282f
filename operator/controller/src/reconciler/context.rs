//! State that all reconciles share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use k8s_openapi::NamespaceResourceScope;
use kube::runtime::events::{Recorder, Reporter};
use kube::{Api, Client, Resource};
use mainstay_operator_act::applied_objects::AppliedObjects;
use mainstay_operator_act::render::Settings;
use mainstay_operator_plan::StepResults;
use parking_lot::Mutex;

use super::backoff::Backoff;
use super::labels;
use super::metrics::{Metrics, ObjectName};
use super::sessions::Sessions;
use crate::clusters::roles::Roles;
use crate::clusters::upgrade_lock::UpgradeLock;
use crate::process::lease::Leadership;

pub struct Context {
    pub client: Client,
    pub settings: Settings,
    pub leadership: Leadership,
    pub applied_objects: AppliedObjects,
    pub metrics: Arc<Metrics>,
    pub recorder: Recorder,
    /// Updates the role labels of pods.
    pub roles: Roles,
    /// Clients for the keys and users of clusters.
    pub sessions: Sessions,
    pub backoff: Backoff<(&'static str, ObjectName)>,
    /// After an upgrade of the operator, lets only one cluster at a time replace its pods.
    pub upgrade_lock: UpgradeLock,
    /// The results of the recent steps of each cluster.
    pub step_results: Mutex<HashMap<ObjectName, StepResults>>,
    /// When the status of a cluster was last written.
    pub status_written: Mutex<HashMap<ObjectName, Instant>>,
}

impl Context {
    pub fn new(
        client: Client,
        settings: Settings,
        leadership: Leadership,
        metrics: Arc<Metrics>,
        identity: String,
    ) -> Context {
        let reporter = Reporter {
            controller: labels::OPERATOR.to_owned(),
            instance: Some(identity),
        };
        Context {
            recorder: Recorder::new(client.clone(), reporter),
            roles: Roles::new(client.clone()),
            sessions: Sessions::new(client.clone(), settings.clone()),
            client,
            settings,
            leadership,
            applied_objects: AppliedObjects::default(),
            metrics,
            backoff: Backoff::default(),
            upgrade_lock: UpgradeLock::default(),
            step_results: Mutex::default(),
            status_written: Mutex::default(),
        }
    }

    /// For tests with a fake API server.
    #[cfg(test)]
    pub fn with_client(client: Client) -> Context {
        let identity = "test".to_owned();
        let (_, leadership) = crate::process::lease::LeaderElector::new(
            client.clone(),
            "n",
            "lease",
            identity.clone(),
        );
        let settings = Settings::default();
        Context::new(client, settings, leadership, Arc::default(), identity)
    }

    /// Drops the state of a deleted cluster.
    pub fn forget(&self, cluster: &ObjectName) {
        self.metrics.remove_cluster(cluster);
        self.upgrade_lock.release(cluster);
        self.step_results.lock().remove(cluster);
        self.status_written.lock().remove(cluster);
        self.sessions.forget(&cluster.namespace, &cluster.name);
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

    /// An API client for one namespace, or for all.
    pub fn api<K>(&self, namespace: Option<&str>) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        match namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }
}
