//! The stores of one cluster. Only one reconcile at a time reads and changes them, so two cannot both take the last place
//! of a namespace.

use std::time::{Duration, Instant};

use kube::ResourceExt;
use mainstay_client::stores::{Store, StoreSettings};
use mainstay_operator_api::{MainstayCluster, annotation};
use tokio::sync::MutexGuard;

use super::tenancy::{self, Owner};
use crate::access::error::Error;
use crate::reconciler::sessions::{Session, StoreList};

/// The reconciles of all stores share one list for this time.
const AGE_MAX: Duration = Duration::from_secs(5);

pub struct Listing<'a> {
    session: &'a Session,
    list: MutexGuard<'a, StoreList>,
}

/// A store that the operator deletes when its cluster is available again.
#[derive(Debug, PartialEq, Eq)]
pub struct PendingDeletion {
    pub annotation: String,
    store: String,
    owner: Owner,
}

impl PendingDeletion {
    pub fn value(store: &str, owner: &Owner) -> String {
        format!("{store}/{}", owner.0)
    }

    pub fn all(cluster: &MainstayCluster) -> Vec<PendingDeletion> {
        let parse = |(key, value): (&String, &String)| {
            key.strip_prefix(annotation::DELETE_STORE_PREFIX)?;
            let (store, owner) = value.split_once('/')?;
            Some(PendingDeletion {
                annotation: key.clone(),
                store: store.to_owned(),
                owner: Owner(owner.to_owned()),
            })
        };
        cluster.annotations().iter().filter_map(parse).collect()
    }
}

pub fn is_allowed(cluster: &MainstayCluster, namespace: &str) -> bool {
    let rules = cluster.spec.stores.as_ref();
    cluster.metadata.namespace.as_deref() == Some(namespace)
        || rules.is_some_and(|rules| rules.allows(namespace))
}

impl<'a> Listing<'a> {
    /// Also makes the pending deletions, and ends the access of namespaces that are not allowed. `None` if the members are
    /// too old for stores.
    pub async fn open(session: &'a Session) -> Result<Option<Listing<'a>>, Error> {
        let mut list = session.stores.lock().await;
        if list.read_at.is_none_or(|at| at.elapsed() > AGE_MAX) {
            list.stores = match session.client.stores().list().await {
                Err(error) if error.is_unimplemented() => return Ok(None),
                other => other?,
            };
            list.read_at = Some(Instant::now());
        }
        let mut listing = Listing { session, list };
        listing.revoke().await?;
        for pending in PendingDeletion::all(&session.cluster) {
            let store = listing.get(&pending.store);
            let owner = store.and_then(|store| Owner::of(&store.settings));
            if owner.is_none_or(|owner| owner == pending.owner) {
                listing.delete(&pending.store).await?;
            }
        }
        Ok(Some(listing))
    }

    async fn revoke(&mut self) -> Result<(), Error> {
        let is_refused = |store: &&Store| {
            let namespace = tenancy::namespace(&store.settings);
            namespace.is_some_and(|namespace| !is_allowed(&self.session.cluster, namespace))
        };
        for store in Vec::from_iter(self.serving().filter(is_refused).cloned()) {
            let revoked = tenancy::revoked(&store.settings);
            if revoked != store.settings {
                self.update(&store, &revoked).await?;
                let store = &store.settings.name;
                tracing::info!(
                    store,
                    "revoked the clients of a store, because its namespace is not allowed"
                );
            }
        }
        Ok(())
    }

    /// With those that are being restored.
    pub fn all(&self) -> &[Store] {
        &self.list.stores
    }

    pub fn serving(&self) -> impl Iterator<Item = &Store> {
        self.all().iter().filter(|store| !store.loading)
    }

    pub fn get(&self, name: &str) -> Option<&Store> {
        self.serving().find(|store| store.settings.name == name)
    }

    pub async fn create(&mut self, wanted: &StoreSettings) -> Result<Store, Error> {
        let read_at = self.list.read_at.take();
        let created = self.session.client.stores().create(wanted).await?;
        self.record(&wanted.name, Some(&created), read_at);
        Ok(created)
    }

    pub async fn update(&mut self, store: &Store, wanted: &StoreSettings) -> Result<Store, Error> {
        let (read_at, stores) = (self.list.read_at.take(), self.session.client.stores());
        let updated = stores.update(wanted, Some(store.version)).await?;
        self.record(&wanted.name, Some(&updated), read_at);
        Ok(updated)
    }

    pub async fn delete(&mut self, name: &str) -> Result<(), Error> {
        if self.get(name).is_some() {
            let read_at = self.list.read_at.take();
            self.session.client.stores().delete(name).await?;
            self.record(name, None, read_at);
        }
        Ok(())
    }

    /// Each change takes `read_at` away first. So if it fails or is cancelled, the next reconcile reads the list again.
    fn record(&mut self, name: &str, changed: Option<&Store>, read_at: Option<Instant>) {
        let stores = &mut self.list.stores;
        stores.retain(|store| store.loading || store.settings.name != name);
        stores.extend(changed.cloned());
        self.list.read_at = read_at;
    }
}
