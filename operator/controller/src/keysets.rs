//! The controller of `MainstayKeySet`: it makes keys in a cluster match their declaration in Kubernetes.
//!
//! - `triggers`: starts a reconcile when a Kubernetes object or a key in the cluster changes.
//! - `reconcile`: one reconcile of one key set. Start reading there.
//! - `desired`: renders the desired keys from the spec, ConfigMaps and Secrets, with a memory limit.
//! - `ownership`: decides which key set owns a key that several sets declare.
//! - `compare`: computes the changes from the desired and the stored keys.
//! - `contested`: pauses the correction of a key that another client always reverts.
//! - `store`: reads and writes the keys in the cluster.
//! - `set_state`: what is cached for each key set between two reconciles. With this cache, the correction of a drift needs
//!   no request to the API server.

mod compare;
mod contested;
mod desired;
mod error;
mod ownership;
mod reconcile;
mod set_state;
mod store;
mod triggers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::channel::mpsc;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::runtime::controller::{Action, Config};
use tokio::time::timeout;

use crate::reconciler;
use crate::reconciler::context::Context;
use crate::reconciler::watches;
use desired::Kind;
use error::Error;
use set_state::{GuardedKeySet, KIND, SetStates};
use triggers::object_watch;

/// A reconcile that takes longer is aborted, so that one set cannot block others.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs until `stop` resolves and the running reconciles have ended.
pub async fn run(
    context: Arc<Context>,
    namespace: Option<String>,
    concurrency: u16,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let (trigger, triggers) = mpsc::unbounded();
    let states = Arc::new(SetStates::new(context.clone(), trigger));
    let scope = namespace.as_deref();
    let maps =
        object_watch::sources::<ConfigMap>(states.clone(), context.api(scope), Kind::ConfigMap);
    let secrets = object_watch::sources::<Secret>(states.clone(), context.api(scope), Kind::Secret);
    watches::controller(context.api::<GuardedKeySet>(scope))
        .with_config(Config::default().concurrency(concurrency))
        .reconcile_on(triggers)
        .reconcile_on(object_watch::sets(states.clone(), context.api(scope)))
        .reconcile_on(object_watch::clusters(states.clone(), context.api(scope)))
        .reconcile_on(object_watch::users(states.clone(), context.api(scope)))
        .reconcile_on(maps)
        .reconcile_on(secrets)
        .graceful_shutdown_on(stop)
        .run(
            reconcile,
            |object, error, states| reconciler::error_policy(KIND, &object, error, &states.context),
            states.clone(),
        )
        .for_each(|_| async {})
        .await;
    states.close().await;
}

async fn reconcile(object: Arc<GuardedKeySet>, states: Arc<SetStates>) -> Result<Action, Error> {
    let context = &states.context;
    let (Some(object_name), Ok(set)) = (reconciler::begin(&object, context), &object.0) else {
        return Ok(Action::await_change());
    };
    let started = Instant::now();
    let outcome = match timeout(TIMEOUT, reconcile::run(&states, set, &object_name)).await {
        Ok(outcome) => outcome,
        Err(_) => {
            states.get(&object_name).mark_changed();
            Err(Error::Slow(TIMEOUT))
        }
    };
    reconciler::finish(context, KIND, object_name, started, outcome)
}
