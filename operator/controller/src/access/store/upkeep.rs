//! Looks after the stores of a cluster, whether or not they still have resources. So access ends when the host ends it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Config};
use mainstay_operator_api::MainstayCluster;

use super::annotate;
use super::listing::{Listing, PendingDeletion};
use super::namespace::{self, Lookup};
use super::tenancy::{self, Owner};
use crate::access::error::Error;
use crate::access::reconciler::{CHECK_INTERVAL, RETRY_INTERVAL};
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::sessions::{HIBERNATED, Identity};
use crate::reconciler::{begin, error_policy, finish, watches};

const KIND: &str = "MainstayClusterStores";

/// Runs the controller until `stop` resolves.
pub async fn run(
    context: Arc<Context>,
    namespace: Option<&str>,
    concurrency: u16,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    watches::controller::<MainstayCluster>(context.api(namespace))
        .with_config(Config::default().concurrency(concurrency))
        .graceful_shutdown_on(stop)
        .run(
            reconcile,
            |cluster, error, context| error_policy(KIND, &cluster, error, &context),
            context,
        )
        .for_each(|_| async {})
        .await;
}

async fn reconcile(
    cluster: Arc<DeserializeGuard<MainstayCluster>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let Some(name) = begin(&cluster, &context) else {
        return Ok(Action::await_change());
    };
    let started = Instant::now();
    let outcome = keep_up(&context, &name).await.map(Some);
    finish(&context, KIND, name, started, outcome)
}

/// Returns the time until the next look.
async fn keep_up(context: &Context, name: &ObjectName) -> Result<Duration, Error> {
    let (namespace, sessions) = (&name.namespace, &context.sessions);
    let session = match sessions
        .open(namespace, &name.name, &Identity::Operator)
        .await
    {
        Ok(session) if session.auth.enabled => session,
        // The conditions of the cluster and of its stores say why.
        Err(error) if error.reason != HIBERNATED => return Ok(RETRY_INTERVAL),
        Ok(_) | Err(_) => return Ok(CHECK_INTERVAL),
    };
    let Some(mut listing) = Listing::open(&session).await? else {
        return Ok(CHECK_INTERVAL);
    };
    record_owners(context, &mut listing, namespace).await?;
    drop(listing);
    let clusters = context.api::<MainstayCluster>(Some(namespace));
    for pending in PendingDeletion::all(&session.cluster) {
        annotate(
            &clusters,
            &session.cluster.name_any(),
            &pending.annotation,
            None,
        )
        .await?;
    }
    Ok(CHECK_INTERVAL)
}

/// Gives each store of an earlier release to the namespace that has its name now, and to none that is created later.
async fn record_owners(
    context: &Context,
    listing: &mut Listing<'_>,
    own_namespace: &str,
) -> Result<(), Error> {
    let unowned = listing
        .serving()
        .filter(|store| Owner::of(&store.settings).is_none());
    let unowned = Vec::from_iter(unowned.cloned());
    let names = unowned
        .iter()
        .filter_map(|store| tenancy::namespace(&store.settings));
    for name in BTreeSet::from_iter(names.filter(|name| *name != own_namespace)) {
        let owner = match namespace::look_up(&context.client, name).await? {
            Lookup::Found(tenant) => tenant.owner,
            Lookup::Missing => Owner::gone(),
            Lookup::Forbidden => continue,
        };
        for store in &unowned {
            if tenancy::namespace(&store.settings) == Some(name) {
                let mut owned = store.settings.clone();
                owned.clients.push(owner.as_client(&owned.name));
                listing.update(store, &owned).await?;
            }
        }
    }
    Ok(())
}
