//! The common part of the reconciles of users, roles and stores. Each `MainstayUser` and `MainstayRole` declares a name in the store
//! of a cluster. If several resources declare the same name, the oldest owns it. If the user or role must be deleted with its
//! resource, a finalizer keeps the resource until that is done.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Resource, ResourceExt};
use mainstay_operator_act::finalizer;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::storage::Retention;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::deleted;
use super::error::Error;
use super::ready_state::ReadyState;
use super::reason;
use crate::reconciler::context::Context;
use crate::reconciler::metrics::{KindLabel, ObjectName};
use crate::reconciler::sessions::{Identity, Session, SessionError};
use crate::reconciler::{condition, events, prune_order, status};

/// The finalizer of users, roles and stores.
const FINALIZER: &str = "mainstay.dev/access";
/// The time until the next attempt if a resource could not be reconciled.
pub const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two checks for changes by others.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How long an unchanged auth revision is trusted. There is a limit because a cluster that was recovered from one member can
/// reach the same revision again with different users.
const IN_SYNC_MAX_AGE: Duration = Duration::from_secs(600);

/// A resource that declares a user, a role or a store in a cluster.
pub trait AuthResource:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    const KIND: &'static str;
    /// The start of the error message if the API server does not return the resource.
    const READ_FAILURE: &'static str;
    /// The label of the Secrets that the operator creates. Its value is the name of the resource.
    const SECRET_LABEL: &'static str;
    const IS_READY_IN_HIBERNATION: bool = true;
    type Status: Serialize + PartialEq + Clone + Default + Send + Sync;

    fn cluster(&self) -> &str;
    /// `None` for the namespace of the resource.
    fn cluster_namespace(&self) -> Option<&str> {
        None
    }
    fn name_in_store(&self) -> Cow<'_, str>;
    fn retention(&self) -> Retention;
    fn status(&self) -> Option<&Self::Status>;
    fn conditions(status: &Self::Status) -> &[Condition];
    /// Fills in the fields that the status of a user and the status of a role have in common.
    fn fill_status(&self, status: &mut Self::Status, condition: Condition);
    /// Counts a drift: a change that somebody else made and the operator corrected.
    fn count_drift(status: &mut Self::Status);
    /// Makes the cluster match a resource that is not being deleted. Returns the time until the next reconcile.
    fn reconcile(
        reconciler: Reconciler<'_, Self>,
    ) -> impl Future<Output = Result<Option<Duration>, Error>> + Send;
    /// Deletes the user or role in the store. Succeeds if it does not exist.
    fn delete_from_store(
        reconciler: &Reconciler<'_, Self>,
        session: &Session,
    ) -> impl Future<Output = Result<(), Error>> + Send;
    /// Called while the cluster is not available. True if the deletion is recorded elsewhere, so that the resource can go.
    fn delete_later(_: &Reconciler<'_, Self>) -> impl Future<Output = Result<bool, Error>> + Send {
        async { Ok(false) }
    }
    /// Removes the owner reference from the resource's Secrets, so that Kubernetes does not delete them with the resource.
    fn retain_secrets(
        reconciler: &Reconciler<'_, Self>,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// State that all reconciles of one kind share.
pub struct ControllerContext<K: AuthResource> {
    pub context: Arc<Context>,
    /// The cache with all resources of this kind.
    pub cache: Store<DeserializeGuard<K>>,
    /// For each resource, the last check that has left no difference.
    pub in_sync: Mutex<HashMap<ObjectName, InSyncCheck>>,
    /// The resources that have a metric.
    pub resources_with_metric: Mutex<HashSet<ObjectName>>,
}

/// A reconcile that has left no difference. If it had to correct one, the auth revision has changed since.
#[derive(Clone, Copy, Debug)]
pub struct InSyncCheck {
    /// The generation of the session. It changes when the session's client is replaced.
    generation: u64,
    /// The auth revision of the store.
    revision: u64,
    /// Restored data can have the same auth revision as the data that it replaces.
    restored_at: Option<Timestamp>,
    at: Instant,
}

impl InSyncCheck {
    pub fn now(session: &Session) -> InSyncCheck {
        InSyncCheck {
            generation: session.generation,
            revision: session.auth.revision,
            restored_at: session.restored_at(),
            at: Instant::now(),
        }
    }

    /// Whether the result of this check can still be trusted: the session is the same, no user or role has changed, and the
    /// check is younger than `IN_SYNC_MAX_AGE`.
    fn is_valid(&self, session: &Session, now: Instant) -> bool {
        self.is_same_state(session.generation, session.auth.revision)
            && self.is_after_restore(session)
            && now.saturating_duration_since(self.at) < IN_SYNC_MAX_AGE
    }

    /// Whether the check has seen the data that the cluster has now.
    pub fn is_after_restore(&self, session: &Session) -> bool {
        self.restored_at == session.restored_at()
    }

    /// Whether the check used the given session generation and auth revision.
    fn is_same_state(&self, generation: u64, revision: u64) -> bool {
        (self.generation, self.revision) == (generation, revision)
    }
}

impl<K: AuthResource> ControllerContext<K> {
    pub fn new(context: Arc<Context>, cache: Store<DeserializeGuard<K>>) -> ControllerContext<K> {
        ControllerContext {
            context,
            cache,
            in_sync: Mutex::default(),
            resources_with_metric: Mutex::default(),
        }
    }

    /// Reads a resource, then reconciles or finalizes it. Returns the time until the next reconcile.
    pub async fn reconcile(&self, object_name: &ObjectName) -> Result<Option<Duration>, Error> {
        let api = self.context.api::<K>(Some(&object_name.namespace));
        let found = api.get_opt(&object_name.name).await;
        let Some(object) = found.map_err(Error::api(K::READ_FAILURE))? else {
            self.in_sync.lock().remove(object_name);
            self.set_ready_metric(object_name, None);
            return Ok(None);
        };
        let reconciler = Reconciler {
            controller: self,
            object_name,
            object: &object,
        };
        if object.meta().deletion_timestamp.is_some() {
            return reconciler.finalize().await;
        }
        K::reconcile(reconciler).await
    }

    /// Sets the metric for the condition `Ready` of a resource. `None` removes it. Also removes the metrics of resources that no
    /// longer exist.
    pub fn set_ready_metric(&self, object_name: &ObjectName, ready: Option<bool>) {
        let mut resources = self.resources_with_metric.lock();
        resources.insert(object_name.clone());
        let metrics = &self.context.metrics;
        metrics.set_declared_ready(K::KIND, object_name, ready);
        resources.retain(|resource| {
            let reference = ObjectRef::new(&resource.name).within(&resource.namespace);
            let stays = match resource == object_name {
                true => ready.is_some(),
                false => self.cache.get(&reference).is_some(),
            };
            if !stays {
                metrics.set_declared_ready(K::KIND, resource, None);
            }
            stays
        });
    }

    pub fn last_check(&self, object: &ObjectName) -> Option<InSyncCheck> {
        self.in_sync.lock().get(object).copied()
    }
}

/// Reconciles one resource.
pub struct Reconciler<'a, K: AuthResource> {
    pub controller: &'a ControllerContext<K>,
    pub object_name: &'a ObjectName,
    pub object: &'a K,
}

impl<K: AuthResource> Reconciler<'_, K> {
    pub fn api<O>(&self) -> Api<O>
    where
        O: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        self.controller
            .context
            .api(Some(&self.object_name.namespace))
    }

    pub fn cluster_namespace(&self) -> &str {
        self.object
            .cluster_namespace()
            .unwrap_or(&self.object_name.namespace)
    }

    pub async fn session(&self) -> Result<Session, SessionError> {
        let (namespace, cluster) = (self.cluster_namespace(), self.object.cluster());
        let sessions = &self.controller.context.sessions;
        let session = sessions
            .open(namespace, cluster, &Identity::Operator)
            .await?;
        if let Err(error) = prune_order::put_after(&self.api(), self.object, &session.cluster).await
        {
            tracing::warn!(object = self.object_name.name, %error, "cannot write an annotation");
        }
        Ok(session)
    }

    /// The name of an older resource that declares the same user or role.
    pub fn older_resource(&self) -> Option<String> {
        let others = self.competing_resources();
        let older = others.iter().filter(|other| is_older(*other, self.object));
        older.map(ResourceExt::name_any).min()
    }

    /// Other resources that declare the same user or role and are not being deleted.
    fn competing_resources(&self) -> Vec<K> {
        let all = self.controller.cache.state();
        let all = all.iter().filter_map(|guarded| guarded.0.as_ref().ok());
        let competing = all.filter(|other| {
            other.namespace().as_deref() == Some(self.object_name.namespace.as_str())
                && other.cluster() == self.object.cluster()
                && other.name_in_store() == self.object.name_in_store()
                && other.uid() != self.object.uid()
                && other.meta().deletion_timestamp.is_none()
        });
        competing.cloned().collect()
    }

    /// Whether the last reconcile succeeded with the current spec. Then any difference is a change by somebody else.
    pub fn was_reconciled(&self) -> bool {
        self.has_reason(reason::RECONCILED)
    }

    /// Whether the last reconcile ended with this reason, and had the current spec.
    pub fn has_reason(&self, reason: &str) -> bool {
        let conditions = self.object.status().map(K::conditions).unwrap_or_default();
        conditions.iter().any(|condition| {
            condition.reason == reason
                && condition.observed_generation == self.object.meta().generation
        })
    }

    /// Whether the last check found no difference, and no user or role has changed since.
    pub fn is_still_in_sync(&self, session: &Session) -> bool {
        let check = self.controller.last_check(self.object_name);
        check.is_some_and(|check| check.is_valid(session, Instant::now()))
    }

    /// Whether the cluster has restored data that no reconcile of this resource has seen. The status describes other data then.
    pub fn meets_restored_data(&self, session: &Session) -> bool {
        let check = self.controller.last_check(self.object_name);
        let status = session.cluster.status.as_ref();
        status.is_some_and(|status| status.awaits_access_rules)
            && !check.is_some_and(|check| check.is_after_restore(session))
    }

    pub fn record_in_sync(&self, session: &Session) {
        let check = InSyncCheck::now(session);
        self.controller
            .in_sync
            .lock()
            .insert(self.object_name.clone(), check);
    }

    /// Reports a drift that the operator has corrected. The report goes to the log, an event, the metrics and the status.
    pub async fn report_drift(&self, status: &mut K::Status, what: &str) {
        K::count_drift(status);
        let context = &self.controller.context;
        let kind = KindLabel {
            kind: K::KIND.to_owned(),
        };
        context.metrics.drifts.get_or_create(&kind).inc();
        let name = self.object.name_in_store();
        tracing::info!(
            kind = K::KIND,
            object = self.object_name.name,
            namespace = self.object_name.namespace,
            what,
            "corrected a change by somebody else"
        );
        let note = format!(
            "somebody else has changed {name}; the operator has corrected the change: {what}"
        );
        let reference = self.object.object_ref(&());
        events::publish_one(&context.recorder, &reference, true, reason::DRIFTED, &note).await;
    }

    /// Writes the status if it has changed, and publishes an event if the condition has changed.
    pub async fn write_status(
        &self,
        mut status: K::Status,
        state: &ReadyState,
    ) -> Result<(), Error> {
        let is_ready = state.is_reconciled() || state.is_ready() && K::IS_READY_IN_HIBERNATION;
        let condition_status = if is_ready { "True" } else { "False" };
        let old_conditions = self.object.status().map(K::conditions).unwrap_or_default();
        let new_condition = condition(
            old_conditions,
            self.object,
            "Ready",
            (condition_status, state.reason),
            state.message.clone(),
        );
        let condition_changed = old_conditions
            .iter()
            .all(|old| old.status != new_condition.status || old.reason != new_condition.reason);
        self.controller
            .set_ready_metric(self.object_name, Some(is_ready));
        self.object.fill_status(&mut status, new_condition);
        if self.object.status() == Some(&status) {
            return Ok(());
        }
        let written = status::apply(&self.api(), self.object, &status).await;
        written.map_err(Error::api("the status cannot be written"))?;
        if condition_changed {
            let reference = self.object.object_ref(&());
            let (recorder, warning) = (&self.controller.context.recorder, !state.is_ready());
            let (reason, note) = (state.reason, &state.message);
            events::publish_one(recorder, &reference, warning, reason, note).await;
        }
        Ok(())
    }

    /// Deletes the user or role, then removes the finalizer. Keeps the user or role if the spec says so, or if another resource
    /// declares it. Returns the time until the next attempt if no session with the cluster can be opened.
    pub async fn finalize(&self) -> Result<Option<Duration>, Error> {
        self.controller.in_sync.lock().remove(self.object_name);
        if !self.has_finalizer() {
            return Ok(None);
        }
        let cluster = self.cluster().await?;
        let is_deleting = |it: &MainstayCluster| it.metadata.deletion_timestamp.is_some();
        // Without the admission policy, a protected cluster outlives its deletion. Its clients keep their credentials.
        let outlives = |it: &MainstayCluster| is_deleting(it) && it.spec.deletion_protection;
        let is_retained =
            self.object.retention() == Retention::Retain || cluster.as_ref().is_some_and(outlives);
        // The Secrets may still have an owner, if `whenDeleted` was changed just before the deletion or while the cluster was
        // not available.
        if is_retained && let Err(error) = K::retain_secrets(self).await {
            let status = self.object.status().cloned().unwrap_or_default();
            self.write_status(status, &error.ready_state()).await?;
            return Err(error);
        }
        let stays = is_retained || !self.competing_resources().is_empty();
        // The users and roles of a cluster that is gone or going need no deletion.
        if !stays && cluster.as_ref().is_some_and(|it| !is_deleting(it)) {
            match self.session().await {
                Ok(session) => {
                    if let Err(error) = K::delete_from_store(self, &session).await {
                        let status = self.object.status().cloned().unwrap_or_default();
                        self.write_status(status, &error.ready_state()).await?;
                        return Err(error);
                    }
                }
                Err(_) if K::delete_later(self).await? => {}
                Err(error) => {
                    let mut state = ReadyState::from(error);
                    state.message = format!(
                        "{}; the operator deletes {} from the store later. To keep it there, remove the \
                         finalizer {FINALIZER}",
                        state.message,
                        self.object.name_in_store()
                    );
                    let status = self.object.status().cloned().unwrap_or_default();
                    self.write_status(status, &state).await?;
                    return Ok(Some(RETRY_INTERVAL));
                }
            }
        }
        if let Err(error) = deleted::record(self, cluster.as_ref(), !stays).await {
            let status = self.object.status().cloned().unwrap_or_default();
            self.write_status(status, &error.ready_state()).await?;
            return Err(error);
        }
        self.set_finalizer(false).await?;
        self.controller.set_ready_metric(self.object_name, None);
        Ok(None)
    }

    async fn cluster(&self) -> Result<Option<MainstayCluster>, Error> {
        let api: Api<MainstayCluster> = self.controller.context.api(Some(self.cluster_namespace()));
        let found = api.get_opt(self.object.cluster()).await;
        found.map_err(Error::api("the cluster cannot be read"))
    }

    fn has_finalizer(&self) -> bool {
        let finalizers = self.object.finalizers();
        finalizers.iter().any(|finalizer| finalizer == FINALIZER)
    }

    pub async fn set_finalizer(&self, present: bool) -> Result<(), Error> {
        match finalizer::set(&self.api(), self.object, FINALIZER, present).await {
            Err(kube::Error::Api(response)) if !present && response.code == 404 => Ok(()),
            other => other.map_err(Error::api("the finalizer cannot be written")),
        }
    }
}

/// Compares the creation times, which have only whole seconds. If they are equal, compares the names.
fn is_older<K: Resource<DynamicType = ()>>(one: &K, other: &K) -> bool {
    let sort_key = |object: &K| {
        let meta = object.meta();
        let created = meta.creation_timestamp.as_ref().map(|time| time.0);
        // An object without a creation time is the youngest.
        (created.is_none(), created, meta.name.clone())
    };
    sort_key(one) < sort_key(other)
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use mainstay_operator_api::MainstayRole;
    use mainstay_operator_api::access::MainstayRoleSpec;

    use serde_json::json;

    use super::*;

    fn role(name: &str, created: i64) -> MainstayRole {
        let spec = serde_json::from_value::<MainstayRoleSpec>(json!({"cluster": "db"}));
        let mut role = MainstayRole::new(name, spec.unwrap());
        let created = Timestamp::from_second(created).unwrap();
        role.metadata.creation_timestamp = Some(Time(created));
        role
    }

    #[test]
    fn resources_are_ordered_by_creation_time_and_then_by_name() {
        assert!(is_older(&role("z", 1), &role("a", 2)));
        assert!(!is_older(&role("a", 2), &role("z", 1)));
        assert!(is_older(&role("a", 1), &role("b", 1)));
        assert!(!is_older(&role("a", 1), &role("a", 1)));
        let mut without_time = role("a", 1);
        without_time.metadata.creation_timestamp = None;
        assert!(is_older(&role("b", 1), &without_time));
    }

    #[test]
    fn a_check_is_valid_for_one_session_and_auth_revision() {
        let check = InSyncCheck {
            generation: 1,
            revision: 7,
            restored_at: None,
            at: Instant::now(),
        };
        assert!(check.is_same_state(1, 7));
        assert!(!check.is_same_state(1, 8) && !check.is_same_state(2, 7));
    }
}
