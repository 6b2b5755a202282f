//! Looks after the stores of a cluster, whether or not they still have resources. So access ends when the host ends it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use jiff::Timestamp;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Config};
use mainstay_operator_api::{MainstayCluster, annotation};

use super::annotate;
use super::listing::{Listing, PendingDeletion};
use super::namespace::{self, Lookup};
use super::tenancy::{self, Owner};
use crate::access::error::Error;
use crate::access::reconciler::{CHECK_INTERVAL, RETRY_INTERVAL};
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::sessions::HIBERNATED;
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
    let allows_tenants = cluster.0.as_ref().is_ok_and(|it| it.spec.stores.is_some());
    let outcome = keep_up(&context, &name, allows_tenants).await.map(Some);
    finish(&context, KIND, name, started, outcome)
}

/// Returns the time until the next look.
async fn keep_up(
    context: &Context,
    name: &ObjectName,
    allows_tenants: bool,
) -> Result<Duration, Error> {
    let (namespace, sessions) = (&name.namespace, &context.sessions);
    let clusters = context.api::<MainstayCluster>(Some(namespace));
    // Also while the cluster is not available, because namespaces can change meanwhile.
    if allows_tenants {
        let cluster = clusters.get_opt(&name.name).await;
        if let Some(cluster) = cluster.map_err(Error::api("the cluster cannot be read"))? {
            record_first_sight(context, &cluster).await?;
        }
    }
    let session = match sessions.open_as_host(namespace, &name.name).await {
        Ok(session) if session.auth.enabled => session,
        // The conditions of the cluster and of its stores say why.
        Err(error) if error.reason != HIBERNATED => return Ok(RETRY_INTERVAL),
        Ok(_) | Err(_) => return Ok(CHECK_INTERVAL),
    };
    let mut listing = Listing::open(&session).await?;
    record_owners(context, &mut listing, &session.cluster).await?;
    let mut done = PendingDeletion::all(&session.cluster);
    done.retain(|pending| !pending.must_wait(&listing));
    drop(listing);
    for pending in done {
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

async fn record_first_sight(context: &Context, cluster: &MainstayCluster) -> Result<(), Error> {
    let key = annotation::STORE_OWNERS_SINCE;
    if cluster.annotations().contains_key(key) {
        return Ok(());
    }
    let clusters = context.api::<MainstayCluster>(cluster.namespace().as_deref());
    let now = format!("{:.0}", Timestamp::now());
    annotate(&clusters, &cluster.name_any(), key, Some(&now)).await
}

/// Gives each store of an earlier release to the namespace that had its name when the operator first saw the cluster.
async fn record_owners(
    context: &Context,
    listing: &mut Listing<'_>,
    cluster: &MainstayCluster,
) -> Result<(), Error> {
    let unowned = listing
        .serving()
        .filter(|store| Owner::of(&store.settings).is_none());
    let unowned = Vec::from_iter(unowned.cloned());
    let names = unowned
        .iter()
        .filter_map(|store| tenancy::namespace(&store.settings));
    let own_namespace = cluster.namespace().unwrap_or_default();
    let names = BTreeSet::from_iter(names.filter(|name| *name != own_namespace));
    if !names.is_empty() {
        record_first_sight(context, cluster).await?;
    }
    for name in names {
        let lookup = namespace::look_up(&context.client, name).await?;
        for store in unowned
            .iter()
            .filter(|it| tenancy::namespace(&it.settings) == Some(name))
        {
            let owner = match &lookup {
                Lookup::Found(tenant) if tenant.may_adopt(&store.settings, cluster) => {
                    tenant.owner.clone()
                }
                Lookup::Missing if tenancy::has_plain_name(&store.settings) => Owner::gone(),
                Lookup::Found(_) | Lookup::Missing | Lookup::Forbidden => continue,
            };
            let mut owned = store.settings.clone();
            owned.clients.push(owner.as_client(&owned.name));
            listing.update(store, &owned).await?;
        }
    }
    Ok(())
}
