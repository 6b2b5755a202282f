//! State that all reconciles share.

use std::sync::Arc;

use k8s_openapi::NamespaceResourceScope;
use kube::runtime::events::{Recorder, Reporter};
use kube::{Api, Client, Resource};
use mainstay_operator_act::render::Settings;

use super::backoff::Backoff;
use super::labels;
use super::leadership::Leadership;
use super::metrics::{Metrics, ObjectName};
use super::sessions::Sessions;

pub struct Context {
    pub client: Client,
    pub settings: Settings,
    pub leadership: Leadership,
    pub metrics: Arc<Metrics>,
    pub recorder: Recorder,
    /// Clients for the keys and users of clusters.
    pub sessions: Sessions,
    pub backoff: Backoff<(&'static str, ObjectName)>,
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
            sessions: Sessions::new(client.clone(), settings.clone()),
            client,
            settings,
            leadership,
            metrics,
            backoff: Backoff::default(),
        }
    }

    /// For tests with a fake API server.
    #[cfg(test)]
    pub fn with_client(client: Client) -> Context {
        let identity = "test".to_owned();
        let (_, until) = tokio::sync::watch::channel(None);
        let leadership = Leadership::new(until);
        let settings = Settings::default();
        Context::new(client, settings, leadership, Arc::default(), identity)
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
