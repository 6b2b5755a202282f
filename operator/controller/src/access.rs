//! The controllers of `MainstayUser`, `MainstayRole` and `MainstayStore`. They make the users, roles and stores in a cluster match these resources.
//!
//! A reconcile reads the current user or role, and `steps.rs` computes the changes. Each resource is reconciled every thirty
//! seconds to detect changes by others. Read `reconciler.rs` for the common part, then `user.rs`.

mod certificate;
mod deleted;
mod error;
mod password;
mod ready_state;
mod reason;
mod reconciler;
mod restored;
mod role;
mod secrets;
mod steps;
mod store;
mod user;

use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt;
use k8s_openapi::api::core::v1::Secret;
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::runtime::controller::{Action, Config, Controller, Error as ControllerError};
use mainstay_operator_act::tls;
use mainstay_operator_api::{MainstayRole, MainstayStore, MainstayUser};
use mainstay_operator_plan::observed::Plane;

use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::{begin, error_policy, finish, referencing, watches};
use error::Error;
use reconciler::{AuthResource, ControllerContext};

/// Runs the controllers until `stop` resolves.
pub async fn run(
    context: Arc<Context>,
    namespace: Option<String>,
    concurrency: u16,
    stop: impl Future<Output = ()> + Clone + Send + Sync + 'static,
) {
    let scope = namespace.as_deref();
    let roles = watches::controller::<MainstayRole>(context.api(scope));
    let stores = watches::controller::<MainstayStore>(context.api(scope));
    let users = watches::controller::<MainstayUser>(context.api(scope));
    let users_for_secrets = users.store();
    let users_for_roles = users.store();
    let users = users
        // Watch the metadata of all Secrets, because a `MainstayUser` may refer to any Secret.
        .watches(
            context.api::<PartialObjectMeta<Secret>>(scope),
            watches::metadata_config(),
            move |secret: PartialObjectMeta<Secret>| {
                referencing(&users_for_secrets, &secret, uses_secret)
            },
        )
        .watches(
            context.api::<DeserializeGuard<MainstayRole>>(scope),
            watches::object_config(),
            move |role: DeserializeGuard<MainstayRole>| {
                let cluster_and_name = role
                    .0
                    .as_ref()
                    .ok()
                    .map(|role| (role.spec.cluster.clone(), role.role_name().to_owned()));
                referencing(&users_for_roles, &role, |user, _| {
                    cluster_and_name.as_ref().is_some_and(|(cluster, name)| {
                        user.spec.cluster == *cluster && user.spec.roles.contains(name)
                    })
                })
            },
        );
    let states = Arc::new(restored::Controllers {
        roles: Arc::new(ControllerContext::new(context.clone(), roles.store())),
        users: Arc::new(ControllerContext::new(context.clone(), users.store())),
        stores: Arc::new(ControllerContext::new(context.clone(), stores.store())),
    });
    tokio::join!(
        run_controller(roles, states.roles.clone(), concurrency, stop.clone()),
        run_controller(users, states.users.clone(), concurrency, stop.clone()),
        run_controller(stores, states.stores.clone(), concurrency, stop.clone()),
        restored::run(states.clone(), scope, stop.clone()),
        store::upkeep::run(context, scope, concurrency, stop),
    );
}

/// Runs the controller of one kind.
async fn run_controller<K: AuthResource>(
    controller: Controller<DeserializeGuard<K>>,
    state: Arc<ControllerContext<K>>,
    concurrency: u16,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    controller
        .with_config(Config::default().concurrency(concurrency))
        .graceful_shutdown_on(stop)
        .run(
            reconcile,
            |object, error, state| error_policy(K::KIND, &object, error, &state.context),
            state.clone(),
        )
        .for_each(|outcome| {
            remove_metric_if_deleted(&state, &outcome);
            async {}
        })
        .await;
}

/// Removes the metric of a resource that was deleted without a finalizer. Such a resource has no last reconcile that could
/// remove the metric.
fn remove_metric_if_deleted<K: AuthResource, T, E>(
    controller: &ControllerContext<K>,
    outcome: &Result<T, ControllerError<Error, E>>,
) where
    E: std::error::Error + 'static,
{
    if let Err(ControllerError::ObjectNotFound(deleted)) = outcome {
        let object_name = ObjectName {
            namespace: deleted.namespace.clone().unwrap_or_default(),
            name: deleted.name.clone(),
        };
        controller.set_ready_metric(&object_name, None);
    }
}

/// Whether the Secret contains the password or the certificate of the user, or the CA that signs the certificate.
fn uses_secret(user: &MainstayUser, secret: &str) -> bool {
    let spec = &user.spec;
    let password = spec.password.as_ref();
    let certificate = spec.certificate.as_ref();
    password.is_some_and(|password| password.secret.name == secret)
        || certificate.is_some_and(|certificate| {
            certificate.secret_name == secret
                || tls::ca_secret(&spec.cluster, Plane::Client) == secret
        })
}

async fn reconcile<K: AuthResource>(
    object: Arc<DeserializeGuard<K>>,
    controller: Arc<ControllerContext<K>>,
) -> Result<Action, Error> {
    let Some(object_name) = begin(&object, &controller.context) else {
        return Ok(Action::await_change());
    };
    let started = Instant::now();
    let outcome = controller.reconcile(&object_name).await;
    finish(&controller.context, K::KIND, object_name, started, outcome)
}
