//! Reconciles a store.

mod settings;

use std::borrow::Cow;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use mainstay_client::Client;
use mainstay_client::stores::StoreSettings;
use mainstay_operator_api::MainstayStore;
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::store::{MainstayStoreStatus, StoresSpec};

use super::certificate::{self, Wanted};
use super::error::Error;
use super::ready_state::ReadyState;
use super::reason;
use super::reconciler::{AuthResource, CHECK_INTERVAL, RETRY_INTERVAL, Reconciler};
use crate::reconciler::sessions::{self, Session};

impl AuthResource for MainstayStore {
    const KIND: &'static str = "MainstayStore";
    const READ_FAILURE: &'static str = "the store cannot be read";
    const SECRET_LABEL: &'static str = "mainstay.dev/store";
    type Status = MainstayStoreStatus;

    fn cluster(&self) -> &str {
        &self.spec.cluster
    }

    fn cluster_namespace(&self) -> Option<&str> {
        self.spec.cluster_namespace.as_deref()
    }

    fn name_in_store(&self) -> Cow<'_, str> {
        self.store_name().into()
    }

    fn retention(&self) -> Retention {
        self.spec.when_deleted
    }

    fn status(&self) -> Option<&MainstayStoreStatus> {
        self.status.as_ref()
    }

    fn conditions(status: &MainstayStoreStatus) -> &[Condition] {
        &status.conditions
    }

    fn fill_status(&self, status: &mut MainstayStoreStatus, condition: Condition) {
        status.observed_generation = self.metadata.generation;
        status.name = Some(self.store_name());
        status.common_name = Some(self.common_name());
        status.conditions = vec![condition];
    }

    fn count_drift(status: &mut MainstayStoreStatus) {
        status.drifts = status.drifts.saturating_add(1);
    }

    async fn reconcile(
        reconciler: Reconciler<'_, MainstayStore>,
    ) -> Result<Option<Duration>, Error> {
        let store = reconciler.object;
        let mut status = store.status.clone().unwrap_or_default();
        let outcome = match reconciler.session().await {
            Ok(session) => run(&reconciler, &session, &mut status).await,
            Err(error) => Ok(error.into()),
        };
        let (state, outcome) = match outcome {
            Ok(state) => (state, Ok(())),
            Err(error) => (error.ready_state(), Err(error)),
        };
        reconciler.write_status(status, &state).await?;
        let wait = match state.is_reconciled() {
            true => CHECK_INTERVAL,
            false => RETRY_INTERVAL,
        };
        outcome.map(|()| Some(wait))
    }

    /// A namespace that is not allowed cannot delete a store.
    async fn delete_from_store(&self, session: &Session) -> Result<(), Error> {
        let stores = session.client.stores();
        if is_allowed(self, session) && stores.get(&self.store_name()).await?.is_some() {
            stores.delete(&self.store_name()).await?;
        }
        Ok(())
    }

    async fn retain_secrets(reconciler: &Reconciler<'_, MainstayStore>) -> Result<(), Error> {
        match &reconciler.object.spec.certificate {
            Some(certificate) => reconciler.remove_owner(&certificate.secret_name).await,
            None => Ok(()),
        }
    }
}

fn is_beside_cluster(store: &MainstayStore, session: &Session) -> bool {
    store.namespace() == session.cluster.namespace()
}

fn is_allowed(store: &MainstayStore, session: &Session) -> bool {
    let (rules, namespace) = (
        &session.cluster.spec.stores,
        store.namespace().unwrap_or_default(),
    );
    is_beside_cluster(store, session)
        || rules.as_ref().is_some_and(|rules| rules.allows(&namespace))
}

async fn run(
    reconciler: &Reconciler<'_, MainstayStore>,
    session: &Session,
    status: &mut MainstayStoreStatus,
) -> Result<ReadyState, Error> {
    let (store, cluster) = (reconciler.object, &reconciler.object.spec.cluster);
    if !is_allowed(store, session) {
        if status.limits.is_some() && !reconciler.has_reason(reason::NOT_ALLOWED) {
            remove_clients(&session.client, &store.store_name()).await?;
        }
        let message = format!(
            "MainstayCluster {cluster} does not have this namespace in spec.stores.namespaces"
        );
        return Ok(ReadyState::new(reason::NOT_ALLOWED, message));
    }
    if !session.auth.enabled {
        let message = format!(
            "MainstayCluster {cluster} has authentication disabled: enable it in spec.auth"
        );
        return Ok(ReadyState::new(reason::AUTH_DISABLED, message));
    }
    reconciler.set_finalizer(true).await?;
    let rules = session.cluster.spec.stores.clone().unwrap_or_default();
    let (limits, excess) = settings::limits(&store.spec.limits, &rules.limits);
    let is_unchanged = reconciler.was_reconciled() && status.limits.as_ref() == Some(&limits);
    // Each comparison lists all stores of the cluster.
    if !(is_unchanged && reconciler.is_still_in_sync(session)) {
        let wanted = settings::of(store, &limits);
        match apply(store, session, &rules, &wanted).await? {
            Ok(true) if is_unchanged => {
                reconciler
                    .report_drift(status, "its settings were set again")
                    .await
            }
            Ok(_) => {}
            Err(problem) => return Ok(problem),
        }
        reconciler.record_in_sync(session);
        status.limits = Some(limits);
    }
    status.certificate_until = None;
    if let Some(spec) = &store.spec.certificate {
        let wanted = Wanted {
            secret_name: &spec.secret_name,
            common_name: &store.common_name(),
            endpoints: Some(sessions::endpoint(reconciler.cluster_namespace(), cluster)),
        };
        match certificate::issue_if_needed(reconciler, &session.cluster, &wanted).await? {
            Ok(until) => status.certificate_until = Some(until),
            Err(problem) => return Ok(problem),
        }
    }
    Ok(match excess.is_empty() {
        true => ReadyState::new(reason::RECONCILED, "the store matches its spec"),
        false => {
            let fields = excess.join(" and ");
            let message = format!(
                "the cluster allows less than spec.limits wants for {fields}; the store serves with status.limits"
            );
            ReadyState::new(reason::LIMIT_TOO_HIGH, message)
        }
    })
}

/// Creates the store or corrects its settings. Returns whether it has corrected them.
async fn apply(
    store: &MainstayStore,
    session: &Session,
    rules: &StoresSpec,
    wanted: &StoreSettings,
) -> Result<Result<bool, ReadyState>, Error> {
    let (stores, name) = (session.client.stores(), &wanted.name);
    let all = match stores.list().await {
        Err(error) if error.is_unimplemented() => {
            let message = "this version of the cluster has no stores: upgrade it";
            return Ok(Err(ReadyState::new(reason::REFUSED, message)));
        }
        other => other?,
    };
    let named = || all.iter().filter(|found| found.settings.name == *name);
    if let Some(found) = named().find(|found| !found.loading) {
        let differs = found.settings != *wanted;
        if differs {
            stores.update(wanted, Some(found.version)).await?;
        }
        return Ok(Ok(differs));
    }
    // An API server would take an empty store for a cluster without objects.
    if named().next().is_some()
        || store
            .status
            .as_ref()
            .is_some_and(|status| status.limits.is_some())
    {
        let message = format!(
            "the cluster no longer has the store {name}, or is restoring it. For an empty store, delete this resource and create it again"
        );
        return Ok(Err(ReadyState::new(reason::STORE_MISSING, message)));
    }
    let prefix = format!("{}.", store.namespace().unwrap_or_default());
    let count = all
        .iter()
        .filter(|found| found.settings.name.starts_with(&prefix))
        .count();
    if !is_beside_cluster(store, session) && count >= rules.per_namespace as usize {
        let message = format!(
            "this namespace has {count} stores in the cluster, which is its spec.stores.perNamespace"
        );
        return Ok(Err(ReadyState::new(reason::TOO_MANY_STORES, message)));
    }
    stores.create(wanted).await?;
    Ok(Ok(false))
}

async fn remove_clients(client: &Client, name: &str) -> Result<(), Error> {
    if let Some(mut found) = client.stores().get(name).await? {
        found.settings.clients.clear();
        client
            .stores()
            .update(&found.settings, Some(found.version))
            .await?;
    }
    Ok(())
}
