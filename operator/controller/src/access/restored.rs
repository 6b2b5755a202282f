//! Gives restored data today's access rules. The cluster admits only root until this controller says that it is done
//! (`plan/src/restored_access.rs`).
//!
//! The controllers of the three kinds correct what has a resource. This one waits for them, and ends the access that was deleted
//! with its resource. What never had a resource stays as it is in the backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use jiff::{SignedDuration, Timestamp};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};
use mainstay_client::access::Access;
use mainstay_operator_api::condition::ConditionType;
use mainstay_operator_api::storage::Retention;
use mainstay_operator_api::{
    MainstayBackup, MainstayCluster, MainstayRole, MainstayStore, MainstayUser, annotation,
};

use super::error::Error;
use super::reconciler::{AuthResource, ControllerContext};
use super::{deleted, store};
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::sessions::Session;
use crate::reconciler::{begin, error_policy, events, finish, watches};

const KIND: &str = "MainstayClusterAccess";
const RETRY: Duration = Duration::from_secs(1);
/// Longer than the time between two reconciles of a resource. After it, one that fails no longer keeps all clients out.
const WAIT_MAX: SignedDuration = SignedDuration::from_secs(45);

pub struct Controllers {
    pub roles: Arc<ControllerContext<MainstayRole>>,
    pub users: Arc<ControllerContext<MainstayUser>>,
    pub stores: Arc<ControllerContext<MainstayStore>>,
}

/// The names of one kind.
struct Names {
    /// They have a resource.
    declared: BTreeSet<String>,
    /// They have a resource that was not reconciled since the restore.
    pending: BTreeSet<String>,
    deleted: BTreeSet<String>,
}

/// Runs the controller until `stop` resolves.
pub async fn run(
    controllers: Arc<Controllers>,
    namespace: Option<&str>,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    watches::controller::<MainstayCluster>(controllers.users.context.api(namespace))
        .graceful_shutdown_on(stop)
        .run(
            reconcile,
            |cluster, error, it| error_policy(KIND, &cluster, error, &it.users.context),
            controllers,
        )
        .for_each(|_| async {})
        .await;
}

async fn reconcile(
    cluster: Arc<DeserializeGuard<MainstayCluster>>,
    controllers: Arc<Controllers>,
) -> Result<Action, Error> {
    let context = &controllers.users.context;
    let awaits = cluster
        .0
        .as_ref()
        .is_ok_and(|it| it.status.as_ref().is_some_and(|it| it.awaits_access_rules));
    let Some(name) = begin(&cluster, context).filter(|_| awaits) else {
        return Ok(Action::await_change());
    };
    let started = Instant::now();
    let outcome = match context
        .sessions
        .open_as_host(&name.namespace, &name.name)
        .await
    {
        Ok(session) if awaits_rules(&session.cluster) => {
            let outcome = apply(&controllers, &session).await;
            if let Err(error) = &outcome {
                warn(context, &session, "RestoreFailed", &error.to_string()).await;
            }
            outcome
        }
        Ok(_) => Ok(None),
        Err(error) => {
            tracing::warn!(cluster = name.name, %error, "cannot reach the restored cluster");
            Ok(Some(RETRY))
        }
    };
    finish(context, KIND, name, started, outcome)
}

fn awaits_rules(cluster: &MainstayCluster) -> bool {
    let applied = cluster.annotations().get(annotation::ACCESS_APPLIED);
    cluster.status.as_ref().is_some_and(|status| {
        let restored_at = status.restored_at.as_ref().map(|time| time.0.to_string());
        status.awaits_access_rules && applied != restored_at.as_ref()
    })
}

/// Returns the time until the next attempt, if there is more to do.
async fn apply(controllers: &Controllers, session: &Session) -> Result<Option<Duration>, Error> {
    let (context, cluster) = (&controllers.users.context, &session.cluster);
    let origins = origins(context, cluster).await?;
    let roles = names(&controllers.roles, session, &origins).await?;
    let users = names(&controllers.users, session, &origins).await?;
    let stores = names(&controllers.stores, session, &origins).await?;
    let has_auth = session.auth.enabled;
    let lacks_auth = !has_auth && cluster.spec.auth.as_ref().is_some_and(|auth| auth.enabled);
    let is_pending = !users.pending.is_empty() || has_auth && !stores.pending.is_empty();
    // A role cannot be deleted and created again, because users without a resource would lose it.
    if lacks_auth || !roles.pending.is_empty() || is_pending && !has_waited(cluster) {
        return Ok(Some(RETRY));
    }
    let (access, mut ended, mut kept) = (session.client.access(), Vec::new(), Vec::new());
    for name in access.users().await? {
        if users.deleted.contains(&name) || users.pending.contains(&name) {
            access.delete_user(&name).await?;
            ended.push(format!("the user {name}"));
        } else if name != "root" && !users.declared.contains(&name) {
            kept.push(name);
        }
    }
    for name in access.roles().await? {
        if roles.deleted.contains(&name) {
            end_role(&access, &name, &kept).await?;
            ended.push(format!("the role {name}"));
        }
    }
    if has_auth {
        let revoked = store::revoke(session, &stores.deleted).await?;
        ended.extend(revoked.iter().map(|name| format!("the store {name}")));
    }
    for (reason, what, names) in [
        (
            "AccessEnded",
            "no working resource grants this access of the backup any more, so it has ended",
            ended,
        ),
        (
            "AccessRestored",
            "these users have no resource, and are as they were in the backup",
            kept,
        ),
    ] {
        if !names.is_empty() {
            warn(
                context,
                session,
                reason,
                &format!("{what}: {}", names.join(", ")),
            )
            .await;
        }
    }
    let api = context.api::<MainstayCluster>(cluster.namespace().as_deref());
    let time = session.restored_at().map(|time| time.to_string());
    let key = annotation::ACCESS_APPLIED;
    store::annotate(&api, &cluster.name_any(), key, time.as_deref()).await?;
    Ok(None)
}

/// If one of `users` has the role, it stays without permissions. Its resource may come back, but nothing would grant it to them again.
async fn end_role(access: &Access, role: &str, users: &[String]) -> Result<(), Error> {
    for user in users {
        if access
            .user(user)
            .await?
            .iter()
            .flatten()
            .any(|it| it == role)
        {
            for permission in access.role(role).await?.iter().flatten() {
                access.revoke_permission(role, permission).await?;
            }
            return Ok(());
        }
    }
    Ok(access.delete_role(role).await?)
}

async fn warn(context: &Context, session: &Session, reason: &str, note: &str) {
    let about = session.cluster.object_ref(&());
    events::publish_one(&context.recorder, &about, true, reason, note).await;
}

/// The clusters whose deletions count: this one, and the one of which the backup was taken.
async fn origins(context: &Context, cluster: &MainstayCluster) -> Result<Vec<String>, Error> {
    let mut origins = vec![cluster.name_any()];
    let bootstrap = cluster.spec.bootstrap.as_ref();
    if let Some(name) = bootstrap.and_then(|it| it.restore_from.as_ref()?.backup.as_ref()) {
        let api = context.api::<MainstayBackup>(cluster.namespace().as_deref());
        let backup = api.get_opt(name).await;
        let backup = backup.map_err(Error::api("the backup cannot be read"))?;
        origins.extend(backup.map(|backup| backup.spec.cluster));
    }
    Ok(origins)
}

async fn names<K: AuthResource>(
    controller: &ControllerContext<K>,
    session: &Session,
    origins: &[String],
) -> Result<Names, Error> {
    let (cluster, namespace) = (session.cluster.name_any(), session.cluster.namespace());
    let mut deleted = BTreeSet::new();
    for origin in origins {
        let api = controller.context.api(namespace.as_deref());
        deleted.extend(deleted::read::<K>(&api, origin).await?);
    }
    if controller.cache.wait_until_ready().await.is_err() {
        return Err(Error::Stopping);
    }
    // Several resources can declare one name, and only the oldest is reconciled.
    let mut declared = BTreeMap::<String, bool>::new();
    let resources = controller.cache.state();
    for resource in resources.iter().filter_map(|it| it.0.as_ref().ok()) {
        let own = ObjectName {
            namespace: resource.namespace().unwrap_or_default(),
            name: resource.name_any(),
        };
        let home = resource.cluster_namespace().unwrap_or(&own.namespace);
        if !origins.iter().any(|it| it == resource.cluster()) || namespace.as_deref() != Some(home)
        {
            continue;
        }
        let name = resource.name_in_store().into_owned();
        let is_deleting = resource.meta().deletion_timestamp.is_some();
        if is_deleting && resource.retention() == Retention::Delete {
            deleted.insert(name);
        } else if !is_deleting && resource.cluster() == cluster {
            let check = controller.last_check(&own);
            *declared.entry(name).or_default() |=
                check.is_some_and(|it| it.is_after_restore(session));
        }
    }
    deleted.retain(|name| !declared.contains_key(name));
    let pending = declared.iter().filter(|(_, is_applied)| !**is_applied);
    Ok(Names {
        pending: pending.map(|(name, _)| name.clone()).collect(),
        declared: declared.into_keys().collect(),
        deleted,
    })
}

fn has_waited(cluster: &MainstayCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let available = conditions.find(|it| it.type_ == ConditionType::Available.to_string());
    available
        .is_some_and(|it| Timestamp::now().duration_since(it.last_transition_time.0) > WAIT_MAX)
}
