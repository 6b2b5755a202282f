//! Reconciles a store.

mod claim;
mod hand_over;
mod listing;
mod namespace;
mod settings;
mod state;
mod tenancy;
pub mod upkeep;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use mainstay_client::stores::Store;
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::store::{MainstayStoreStatus, StoreLimits};
use mainstay_operator_api::{MainstayCluster, MainstayStore, annotation};
use serde::de::DeserializeOwned;
use serde_json::json;

use self::claim::Claimant;
use self::listing::{Listing, PendingDeletion, is_allowed};
use self::namespace::Tenant;
use super::certificate::{self, Wanted};
use super::error::Error;
use super::ready_state::ReadyState;
use super::reason;
use super::reconciler::{AuthResource, CHECK_INTERVAL, RETRY_INTERVAL, Reconciler};
use crate::reconciler::sessions::{self, Session};

type StoreReconciler<'a> = Reconciler<'a, MainstayStore>;

impl AuthResource for MainstayStore {
    const KIND: &'static str = "MainstayStore";
    const READ_FAILURE: &'static str = "the store cannot be read";
    const SECRET_LABEL: &'static str = "mainstay.dev/store";
    const IS_READY_IN_HIBERNATION: bool = false;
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
        let wait = match state.is_reconciled() || state.reason == reason::CLUSTER_FULL {
            true => CHECK_INTERVAL,
            false => RETRY_INTERVAL,
        };
        outcome.map(|()| Some(wait))
    }

    /// A namespace cannot delete a store if it is not allowed, or not the owner.
    async fn delete_from_store(
        reconciler: &StoreReconciler<'_>,
        session: &Session,
    ) -> Result<(), Error> {
        if !is_allowed(&session.cluster, &reconciler.object_name.namespace) {
            return Ok(());
        }
        let tenant = tenant(reconciler).await?;
        let mut listing = Listing::open(session).await?;
        let claimant = claimant(reconciler, session, tenant.as_ref());
        match claimant.claim(listing.all(), Timestamp::now()) {
            Ok(_) => listing.delete(&reconciler.object.store_name()).await,
            Err(_) => Ok(()),
        }
    }

    /// A tenant's namespace must not wait for the host's cluster.
    async fn delete_later(reconciler: &StoreReconciler<'_>) -> Result<bool, Error> {
        let (resource, context) = (reconciler.object, &reconciler.controller.context);
        let tenant = tenant(reconciler).await?;
        let Some(tenant) = tenant.filter(|tenant| tenant.is_terminating) else {
            return Ok(false);
        };
        let clusters = context.api::<MainstayCluster>(Some(reconciler.cluster_namespace()));
        let cluster = clusters.get(resource.cluster()).await;
        let cluster = cluster.map_err(Error::api("the cluster cannot be read"))?;
        if is_allowed(&cluster, &tenant.name) && claim::had_store_by_status(resource) {
            let uid = resource.uid().unwrap_or_default();
            let key = format!("{}{uid}", annotation::DELETE_STORE_PREFIX);
            let value = PendingDeletion::value(&resource.store_name(), &tenant, Timestamp::now());
            annotate(&clusters, resource.cluster(), &key, Some(&value)).await?;
        }
        Ok(true)
    }

    async fn retain_secrets(reconciler: &Reconciler<'_, MainstayStore>) -> Result<(), Error> {
        match &reconciler.object.spec.certificate {
            Some(certificate) => reconciler.remove_owner(&certificate.secret_name).await,
            None => Ok(()),
        }
    }
}

async fn run(
    reconciler: &StoreReconciler<'_>,
    session: &Session,
    status: &mut MainstayStoreStatus,
) -> Result<ReadyState, Error> {
    let (resource, cluster) = (reconciler.object, &reconciler.object.spec.cluster);
    if !is_allowed(&session.cluster, &reconciler.object_name.namespace) {
        // The resource says that its clients have no access only when that is true.
        if session.auth.enabled {
            Listing::open(session).await?;
        }
        let message = format!(
            "MainstayCluster {cluster} does not have this namespace in spec.stores.namespaces"
        );
        return Ok(ReadyState::new(reason::NOT_ALLOWED, message));
    }
    if !certificate::is_auth_enforced(&session.cluster, session.auth) {
        return Ok(sessions::without_auth(&session.cluster).into());
    }
    reconciler.set_finalizer(true).await?;
    let rules = session.cluster.spec.stores.clone().unwrap_or_default();
    let (limits, excess) = settings::limits(&resource.spec.limits, &rules.limits);
    let store = match apply(reconciler, session, limits, status).await? {
        Ok(store) => store,
        Err(problem) => return Ok(problem),
    };
    status.quota_used_percent = state::quota_used_percent(&store);
    let owner = tenancy::Owner::of(&store.settings);
    let (key, mark) = (
        annotation::STORE_CREATED,
        claim::created_mark(resource, owner.as_ref()),
    );
    if resource.annotations().get(key) != Some(&mark) {
        let api = reconciler.api::<MainstayStore>();
        annotate(&api, &reconciler.object_name.name, key, Some(&mark)).await?;
    }
    let problem = issue_certificate(reconciler, session, status).await?;
    Ok(problem.unwrap_or_else(|| state::of(&store, &excess)))
}

/// Creates the store or corrects its settings.
async fn apply(
    reconciler: &StoreReconciler<'_>,
    session: &Session,
    limits: StoreLimits,
    status: &mut MainstayStoreStatus,
) -> Result<Result<Store, ReadyState>, Error> {
    let tenant = tenant(reconciler).await?;
    let mut listing = Listing::open(session).await?;
    let claimant = claimant(reconciler, session, tenant.as_ref());
    let claim = match claimant.claim(listing.all(), Timestamp::now()) {
        Ok(claim) => claim,
        Err(problem) => return Ok(Err(problem)),
    };
    let wanted = settings::of(reconciler.object, &limits, &claim);
    let store = match listing.get(&wanted.name).cloned() {
        Some(found) if found.settings == wanted => found,
        Some(found) => {
            let updated = listing.update(&found, &wanted).await?;
            let had_owner = tenancy::Owner::of(&found.settings) == claim.owner;
            if had_owner && reconciler.was_reconciled() && status.limits.as_ref() == Some(&limits) {
                let what = "its settings were set again";
                reconciler.report_drift(status, what).await;
            }
            updated
        }
        None => listing.create(&wanted).await?,
    };
    reconciler.record_in_sync(session);
    (status.limits, status.common_name) = (Some(limits), Some(claim.common_name));
    Ok(Ok(store))
}

/// Returns the reason if there is no certificate although the spec wants one.
async fn issue_certificate(
    reconciler: &StoreReconciler<'_>,
    session: &Session,
    status: &mut MainstayStoreStatus,
) -> Result<Option<ReadyState>, Error> {
    let (spec, of_cluster) = (&reconciler.object.spec, session.cluster.status.as_ref());
    status.certificate_until = None;
    status.reload_clients_before = of_cluster.and_then(|it| it.reload_clients_before.clone());
    let Some((certificate, common_name)) =
        spec.certificate.as_ref().zip(status.common_name.as_ref())
    else {
        return Ok(None);
    };
    let wanted = Wanted {
        secret_name: &certificate.secret_name,
        common_name,
        endpoints: Some(sessions::endpoint(
            reconciler.cluster_namespace(),
            &spec.cluster,
        )),
        may_issue: certificate::is_auth_enforced(&session.cluster, session.auth),
    };
    match certificate::issue_if_needed(reconciler, &session.cluster, &wanted).await? {
        Ok(until) => status.certificate_until = until,
        Err(problem) => return Ok(Some(problem)),
    }
    let earlier = status.secret_name.as_deref();
    if let Some(earlier) = earlier.filter(|name| *name != certificate.secret_name) {
        reconciler.delete_own_secret(earlier).await?;
    }
    status.secret_name = Some(certificate.secret_name.clone());
    Ok(None)
}

/// `None` beside the cluster, where everything is the host's.
async fn tenant(reconciler: &StoreReconciler<'_>) -> Result<Option<Tenant>, Error> {
    let name = &reconciler.object_name.namespace;
    if name == reconciler.cluster_namespace() {
        return Ok(None);
    }
    let lookup = namespace::look_up(&reconciler.controller.context.client, name).await?;
    Ok(lookup.found())
}

fn claimant<'a>(
    reconciler: &StoreReconciler<'a>,
    session: &'a Session,
    tenant: Option<&'a Tenant>,
) -> Claimant<'a> {
    Claimant {
        resource: reconciler.object,
        cluster: &session.cluster,
        tenant,
    }
}

/// Ends the access of the stores whose resources were deleted, and of namespaces that are not allowed. Their data stays.
/// Returns the deleted ones that had clients.
pub async fn revoke(session: &Session, deleted: &BTreeSet<String>) -> Result<Vec<String>, Error> {
    // The list may be from before a restore.
    session.stores.lock().await.read_at = None;
    let mut listing = Listing::open(session).await?;
    let stores = Vec::from_iter(deleted.iter().filter_map(|name| listing.get(name)).cloned());
    let mut revoked = Vec::new();
    for store in stores {
        let settings = tenancy::revoked(&store.settings);
        if settings != store.settings {
            listing.update(&store, &settings).await?;
            revoked.push(settings.name);
        }
    }
    Ok(revoked)
}

/// Sets or removes an annotation.
pub async fn annotate<K>(
    api: &Api<K>,
    name: &str,
    key: &str,
    value: Option<&str>,
) -> Result<(), Error>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    let patch = Patch::Merge(json!({"metadata": {"annotations": {key: value}}}));
    let patched = api.patch(name, &PatchParams::default(), &patch).await;
    patched
        .map(drop)
        .map_err(Error::api("an annotation cannot be written"))
}
