//! The controller that keeps metadata on objects that the reconcile of a cluster writes seldom or never: the finalizers that protect
//! claims (`marks/protection.rs`), and `spec.commonLabels` on Secrets and on the record (`marks/common_labels.rs`).
//!
//! It needs neither the members nor the planner, so it also works for a cluster that is broken.

mod common_labels;
pub mod protection;

use std::sync::Arc;

use futures::StreamExt;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::runtime::controller::{Action, Config};
use kube::runtime::reflector::{self, ObjectRef, Store, reflector};
use kube::runtime::{Controller, WatchStreamExt, predicates};
use mainstay_operator_api::backup::Destination;
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule, MainstayCluster};

use crate::reconciler::context::Context;
use crate::reconciler::prune_order;
use crate::reconciler::{error_policy, object_name, watches};

/// The name of this controller in the log.
const KIND: &str = "marks";

type GuardedCluster = DeserializeGuard<MainstayCluster>;

struct State {
    context: Arc<Context>,
    backups: Store<DeserializeGuard<MainstayBackup>>,
    schedules: Store<DeserializeGuard<MainstayBackupSchedule>>,
}

/// Runs until `stop` resolves.
pub async fn run(
    context: Arc<Context>,
    namespace: Option<String>,
    concurrency: u16,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let scope = namespace.as_deref();
    let (clusters, writer) = reflector::store();
    let changes = reflector(
        writer,
        watches::cached(context.api::<GuardedCluster>(scope)),
    );
    let changes = changes.applied_objects();
    // The status changes often, and does not matter here.
    let changes = changes.predicate_filter(predicates::generation, Default::default());
    let (backups, writer) = reflector::store();
    let backup_changes = reflector(writer, watches::cached(context.api(scope))).applied_objects();
    let (schedules, writer) = reflector::store();
    let schedule_changes = reflector(writer, watches::cached(context.api(scope))).applied_objects();
    let state = Arc::new(State {
        context: context.clone(),
        backups,
        schedules,
    });
    let (for_backups, for_schedules) = (clusters.clone(), clusters.clone());
    Controller::for_stream(changes, clusters.clone())
        .with_config(Config::default().concurrency(concurrency))
        .watches_stream(backup_changes, move |backup| {
            affected(&for_backups, &backup)
        })
        .watches_stream(schedule_changes, move |schedule| {
            affected(&for_schedules, &schedule)
        })
        .watches(
            context.api::<PartialObjectMeta<PersistentVolumeClaim>>(scope),
            watches::metadata_config(),
            move |claim| affected(&clusters, &claim),
        )
        .graceful_shutdown_on(stop)
        .run(
            reconcile,
            |object, error, state| error_policy(KIND, &object, error, &state.context),
            state,
        )
        .for_each(|_| async {})
        .await;
}

/// The clusters in the namespace of `object` that are protected, or whose finalizer it has.
fn affected<K: ResourceExt>(
    clusters: &Store<GuardedCluster>,
    object: &K,
) -> Vec<ObjectRef<GuardedCluster>> {
    let (all, namespace) = (clusters.state(), &object.meta().namespace);
    let is_affected = |cluster: &MainstayCluster| {
        let has_finalizer = || {
            object
                .finalizers()
                .contains(&protection::claim_finalizer(cluster))
        };
        cluster.metadata.namespace == *namespace
            && (cluster.spec.deletion_protection || has_finalizer())
    };
    all.iter()
        .filter(|guarded| guarded.0.as_ref().is_ok_and(is_affected))
        .map(|guarded| ObjectRef::from_obj(&**guarded))
        .collect()
}

async fn reconcile(object: Arc<GuardedCluster>, state: Arc<State>) -> kube::Result<Action> {
    let (context, name) = (&state.context, object_name(&object));
    if object.0.is_err() || !context.leadership.holds() {
        return Ok(Action::await_change());
    }
    let api = context.api::<MainstayCluster>(Some(&name.namespace));
    if let Some(cluster) = api.get_opt(&name.name).await? {
        protection::update(context, &cluster, &state.backup_claims(&cluster)).await?;
        prune_order::put_first(&api, &cluster).await?;
        common_labels::update(context, &cluster).await?;
    }
    context.backoff.record_success(&(KIND, name));
    Ok(Action::await_change())
}

impl State {
    /// The names of the claims to which backups and schedules of this cluster write.
    fn backup_claims(&self, cluster: &MainstayCluster) -> Vec<String> {
        let mut claims = Vec::new();
        let mut add = |namespace: &Option<String>, name: &str, destination: &Destination| {
            if *namespace == cluster.metadata.namespace && name == cluster.name_any() {
                claims.extend(
                    destination
                        .volume
                        .iter()
                        .map(|volume| volume.claim_name.clone()),
                );
            }
        };
        for one in self.backups.state().iter().flat_map(|one| &one.0) {
            add(
                &one.metadata.namespace,
                &one.spec.cluster,
                &one.spec.destination,
            );
        }
        for one in self.schedules.state().iter().flat_map(|one| &one.0) {
            add(
                &one.metadata.namespace,
                &one.spec.cluster,
                &one.spec.destination,
            );
        }
        claims
    }
}
