//! The controller of `MainstayCluster`: what triggers a reconcile, and when the next one follows.

pub mod context;
pub mod marks;
mod reconcile;
mod roles;
mod status;
mod unobserved;
mod upgrade_lock;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::runtime::controller::{Action, Config, Error as ControllerError};
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt};
use mainstay_operator_act::tls::{issued_secrets, leaf_secret};
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_plan::observed::Leaf;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::reconciler::metrics::{KindLabel, ObjectName};
use crate::reconciler::{labels, referencing, watches};
use context::{ClusterContext, KIND};
use reconcile::Error;

/// Changes within this time trigger only one reconcile.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// A reconcile that takes longer is cancelled, so that one cluster cannot block others forever.
const TIMEOUT: Duration = Duration::from_secs(180);

/// For at most this long, the steps of one cluster follow each other without a delay. Then other clusters get their turn, and
/// a shutdown of the operator can begin.
const CONSECUTIVE_STEPS_LIMIT: Duration = Duration::from_secs(2);

type GuardedCluster = DeserializeGuard<MainstayCluster>;

/// Runs until `stop` resolves and the running reconciles have finished.
pub async fn run(
    context: Arc<ClusterContext>,
    namespace: Option<String>,
    concurrency: u16,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let scope = namespace.as_deref();
    // The metadata of an object is enough to find its cluster.
    let watch_config = || watches::metadata_config().labels(&labels::selector());
    let settings = Config::default().debounce(DEBOUNCE);
    // kube's own limit takes waiting objects in the order of their hashes, so the same cluster would always lose.
    let slots = Arc::new(Semaphore::new(concurrency.into()));
    let slots_to_close = slots.clone();
    let stop = stop.map(move |()| slots_to_close.close());
    let clusters = watches::controller(context.shared.api::<GuardedCluster>(scope));
    let cache = clusters.store();
    clusters
        .with_config(settings)
        .owns(
            context.shared.api::<PartialObjectMeta<StatefulSet>>(scope),
            watch_config(),
        )
        .owns(
            context.shared.api::<PartialObjectMeta<Service>>(scope),
            watch_config(),
        )
        .owns(
            context.shared.api::<PartialObjectMeta<ConfigMap>>(scope),
            watch_config(),
        )
        .owns(
            context
                .shared
                .api::<PartialObjectMeta<PodDisruptionBudget>>(scope),
            watch_config(),
        )
        .owns(
            context.shared.api::<PartialObjectMeta<Secret>>(scope),
            watch_config(),
        )
        // `owns` does not work for pods and claims: the StatefulSet owns the pods, and claims have no owner. But pods and
        // claims have a label with the name of the cluster.
        .watches(
            context.shared.api::<PartialObjectMeta<Pod>>(scope),
            watch_config(),
            cluster_of,
        )
        .watches(
            context
                .shared
                .api::<PartialObjectMeta<PersistentVolumeClaim>>(scope),
            watch_config(),
            cluster_of,
        )
        // Secrets that cert-manager or a person has created do not have the labels of the operator. So watch the metadata
        // of all Secrets.
        .watches(
            context.shared.api::<PartialObjectMeta<Secret>>(scope),
            watches::metadata_config(),
            move |secret: PartialObjectMeta<Secret>| referencing(&cache, &secret, uses_secret),
        )
        .graceful_shutdown_on(stop)
        .run(
            |object, context| reconcile_in_turn(slots.clone(), object, context),
            error_policy,
            context.clone(),
        )
        .for_each(|outcome| {
            match outcome {
                Ok((object, _)) => tracing::debug!(object = object.name, "reconciled"),
                // An object of a deleted cluster has changed. Normally the last reconcile drops the state of the cluster.
                // But that reconcile does not run if somebody else has removed the finalizer.
                Err(ControllerError::ObjectNotFound(deleted)) => context.forget(&ObjectName {
                    namespace: deleted.namespace.unwrap_or_default(),
                    name: deleted.name,
                }),
                Err(error) => tracing::debug!(%error, "a reconcile failed"),
            }
            std::future::ready(())
        })
        .await;
}

fn cluster_of<K: ResourceExt>(object: K) -> Option<ObjectRef<GuardedCluster>> {
    let cluster = object.labels().get(labels::INSTANCE)?;
    let namespace = object.namespace()?;
    Some(ObjectRef::new(cluster).within(&namespace))
}

/// Whether the Secret contains the password of root or a certificate of the cluster.
fn uses_secret(cluster: &MainstayCluster, secret: &str) -> bool {
    let spec = &cluster.spec;
    let name = cluster.name_any();
    let leaf_secrets = Leaf::ALL.map(|leaf| leaf_secret(&name, leaf));
    let issued = issued_secrets(&name, &spec.tls).into_values();
    let mut certificates = issued.chain(leaf_secrets);
    let root = spec.auth.as_ref().map(|auth| &auth.root_secret.name);
    root.is_some_and(|root| root == secret) || certificates.any(|name| name == secret)
}

/// Clusters get the slots in the order of their arrival. Those that wait when the operator stops are not reconciled.
async fn reconcile_in_turn(
    slots: Arc<Semaphore>,
    object: Arc<GuardedCluster>,
    context: Arc<ClusterContext>,
) -> Result<Action, Error> {
    match slots.acquire().await {
        Ok(_slot) => run_reconcile(object, context).await,
        Err(_closed) => Ok(Action::await_change()),
    }
}

async fn run_reconcile(
    object: Arc<GuardedCluster>,
    context: Arc<ClusterContext>,
) -> Result<Action, Error> {
    let object_name = name(&object);
    // If the resource is invalid, no reconcile ever succeeds. The alert for stale clusters must report that. The alert
    // needs the metric with the time of the last success, so create this metric now.
    context.shared.metrics.init_last_success(&object_name);
    if let Err(invalid) = &object.0 {
        tracing::warn!(
            object = object_name.name,
            namespace = object_name.namespace,
            error = invalid.error,
            "the resource is invalid and is ignored"
        );
        context
            .shared
            .metrics
            .record_reconcile(KIND, Duration::ZERO, true);
        return Ok(Action::await_change());
    }
    if !context.shared.leadership.holds() {
        // The new holder of the Lease reconciles the cluster.
        return Ok(Action::await_change());
    }
    let begin = Instant::now();
    let delay = loop {
        let delay = reconcile_once(&context, &object_name).await?;
        context
            .shared
            .backoff
            .record_success(&(KIND, object_name.clone()));
        let continues = delay == Some(Duration::ZERO) && begin.elapsed() < CONSECUTIVE_STEPS_LIMIT;
        if !continues || !context.shared.leadership.holds() {
            break delay;
        }
    };
    Ok(match delay {
        Some(delay) => Action::requeue(delay),
        None => Action::await_change(),
    })
}

/// Runs one reconcile with a time limit, and records its metrics.
async fn reconcile_once(
    context: &ClusterContext,
    object_name: &ObjectName,
) -> Result<Option<Duration>, Error> {
    let kind = KindLabel {
        kind: KIND.to_owned(),
    };
    let running = context.shared.metrics.running.get_or_create(&kind).clone();
    running.inc();
    let started = Instant::now();
    let outcome = match timeout(TIMEOUT, reconcile::run(context, object_name)).await {
        Ok(outcome) => outcome,
        Err(_) => Err(Error::Slow(TIMEOUT)),
    };
    running.dec();
    let failed = outcome.is_err();
    context
        .shared
        .metrics
        .record_reconcile(KIND, started.elapsed(), failed);
    outcome
}

/// Runs after a failed reconcile.
fn error_policy(
    object: Arc<GuardedCluster>,
    error: &Error,
    context: Arc<ClusterContext>,
) -> Action {
    let object_name = name(&object);
    let delay = context
        .shared
        .backoff
        .record_failure((KIND, object_name.clone()));
    tracing::warn!(
        cluster = object_name.name,
        namespace = object_name.namespace,
        %error,
        retry_in_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
        "the reconcile failed"
    );
    Action::requeue(delay)
}

fn name(object: &GuardedCluster) -> ObjectName {
    let meta = object.meta();
    ObjectName {
        namespace: meta.namespace.clone().unwrap_or_default(),
        name: meta.name.clone().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::reconciler::fake_api;

    fn cluster(name: &str, spec: Value) -> MainstayCluster {
        serde_json::from_value(json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster",
            "metadata": {"name": name, "namespace": "n"}, "spec": spec,
        }))
        .unwrap()
    }

    /// After a downgrade of the operator, a resource can contain a value that only the newer version knows.
    #[tokio::test]
    async fn an_unreadable_resource_can_trigger_the_alert_for_stale_clusters() {
        let (client, _) = fake_api::client(|_, _| fake_api::failure(404, "NotFound", ""));
        let context = Arc::new(ClusterContext::with_client(client));
        let resource = json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayCluster",
            "metadata": {"name": "db", "namespace": "n"}, "spec": {}, "status": {"phase": "New"},
        });
        let resource: GuardedCluster = serde_json::from_value(resource).unwrap();
        let outcome = run_reconcile(Arc::new(resource), context.clone()).await;
        assert_eq!(outcome.unwrap(), Action::await_change());
        let row = "cluster_last_success_timestamp_seconds{namespace=\"n\",name=\"db\"}";
        let metrics = context.shared.metrics.text();
        assert!(metrics.contains(row), "{metrics}");
    }

    #[test]
    fn a_cluster_uses_the_secrets_in_its_spec_and_those_of_its_certificates() {
        let external = json!({"server": "a", "peer": "b", "operator": "c"});
        let external = cluster(
            "given",
            json!({"tls": {"source": "Secrets", "secrets": external}, "auth": {"rootSecret": {"name": "root"}}}),
        );
        // The operator copies the certificates from `a`, `b` and `c` into Secrets of the cluster, such as `given-server-tls`.
        for name in ["a", "b", "c", "root", "given-server-tls"] {
            assert!(uses_secret(&external, name), "{name}");
        }
        assert!(!uses_secret(&external, "other"));
        let default = cluster("db", json!({}));
        assert!(
            uses_secret(&default, "db-server-tls")
                && !uses_secret(&default, "a")
                && !uses_secret(&default, "root")
        );
    }
}
