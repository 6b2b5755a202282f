//! The stores of one cluster. Only one reconcile at a time reads and changes them, so two cannot both take the last place
//! of a namespace.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::ResourceExt;
use mainstay_client::stores::{Store, StoreSettings};
use mainstay_operator_api::{MainstayCluster, annotation};
use tokio::sync::MutexGuard;

use super::hand_over::HandOver;
use super::namespace::Tenant;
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
#[derive(Debug)]
pub struct PendingDeletion {
    pub annotation: String,
    store: String,
    /// The namespace of the deleted resource.
    tenant: Tenant,
    noted: Timestamp,
}

impl PendingDeletion {
    pub fn value(store: &str, tenant: &Tenant, now: Timestamp) -> String {
        let created = tenant.created.unwrap_or(now);
        format!("{store}/{}/{now:.0}/{created:.0}", tenant.owner.0)
    }

    pub fn all(cluster: &MainstayCluster) -> Vec<PendingDeletion> {
        let parse = |(key, value): (&String, &String)| {
            key.strip_prefix(annotation::DELETE_STORE_PREFIX)?;
            let [store, owner, noted, created] = Vec::from_iter(value.split('/'))[..] else {
                return None;
            };
            Some(PendingDeletion {
                annotation: key.clone(),
                store: store.to_owned(),
                tenant: Tenant {
                    name: store.split_once('.')?.0.to_owned(),
                    owner: Owner(owner.to_owned()),
                    created: Some(created.parse().ok()?),
                    is_terminating: true,
                },
                noted: noted.parse().ok()?,
            })
        };
        cluster.annotations().iter().filter_map(parse).collect()
    }

    /// A store cannot be deleted during a move, which must not stop the reconciles of the others.
    pub fn must_wait(&self, listing: &Listing<'_>) -> bool {
        listing
            .get(&self.store)
            .is_some_and(|store| store.switching || moves_away(store))
    }

    /// The store must still be that of the deleted namespace, and the host must not have decided otherwise since.
    fn applies_to(&self, store: &StoreSettings, cluster: &MainstayCluster) -> bool {
        let hand_over = HandOver::of(cluster, Timestamp::now());
        let may_delete = |namespace: &str| {
            is_allowed(cluster, namespace)
                && !hand_over.is_some_and(|it| it.follows(namespace, self.noted))
        };
        let is_own = match Owner::of(store) {
            Some(owner) => owner == self.tenant.owner,
            None => self.tenant.may_adopt(store, cluster),
        };
        is_own && tenancy::namespace(store).is_some_and(may_delete)
    }
}

/// A resource cannot change its cluster, so a user or a tool may delete it to create it again.
fn moves_away(store: &Store) -> bool {
    store.followed && !store.standby
}

pub fn is_allowed(cluster: &MainstayCluster, namespace: &str) -> bool {
    let rules = cluster.spec.stores.as_ref();
    cluster.metadata.namespace.as_deref() == Some(namespace)
        || rules.is_some_and(|rules| rules.allows(namespace))
}

impl<'a> Listing<'a> {
    /// Also makes the pending deletions, and ends the access of namespaces that are not allowed.
    pub async fn open(session: &'a Session) -> Result<Listing<'a>, Error> {
        let mut list = session.stores.lock().await;
        if list.read_at.is_none_or(|at| at.elapsed() > AGE_MAX) {
            list.stores = session.client.stores().list().await?;
            list.read_at = Some(Instant::now());
        }
        let mut listing = Listing { session, list };
        listing.revoke().await?;
        for pending in PendingDeletion::all(&session.cluster) {
            let store = listing.get(&pending.store);
            if store.is_some_and(|store| {
                !pending.must_wait(&listing)
                    && pending.applies_to(&store.settings, &session.cluster)
            }) {
                listing.delete(&pending.store).await?;
            }
        }
        Ok(listing)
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
            // The shared list may be older than the move.
            let stores = self.session.client.stores().list().await?;
            if stores
                .iter()
                .any(|store| store.settings.name == name && moves_away(store))
            {
                return Err(Error::StoreMoves);
            }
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

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn applies(client: &str, allowed: &str, annotation: (&str, &str), is_restored: bool) -> bool {
        let time = |text: &str| text.parse().unwrap();
        let tenant = Tenant {
            name: "team".to_owned(),
            owner: Owner("1".to_owned()),
            created: Some(time("2019-06-01T00:00:00Z")),
            is_terminating: true,
        };
        let mut cluster = MainstayCluster::new("db", Default::default());
        cluster.spec.stores = from_value(json!({"namespaces": [allowed]})).unwrap();
        if is_restored {
            cluster.spec.bootstrap = from_value(json!({"restoreFrom": {"backup": "b"}})).unwrap();
        }
        cluster.annotations_mut().extend([
            (annotation.0.to_owned(), annotation.1.to_owned()),
            (
                format!("{}x", annotation::DELETE_STORE_PREFIX),
                PendingDeletion::value("team.a", &tenant, time("2020-01-01T00:00:00Z")),
            ),
        ]);
        let mut store = StoreSettings::named("team.a");
        store.clients = vec![client.to_owned()];
        PendingDeletion::all(&cluster)[0].applies_to(&store, &cluster)
    }

    #[test]
    fn a_pending_deletion_takes_only_the_store_that_its_namespace_could_delete() {
        for (client, allowed, hand_over, expected) in [
            ("owner:1:team.a", "team", "", true),
            ("owner:2:team.a", "team", "", false),
            ("by-hand", "team", "", false),
            ("owner:1:team.a", "other", "", false),
            ("owner:1:team.a", "team", "2020-01-02T00:00:00Z", false),
            ("owner:1:team.a", "team", "2020-01-02T00:00:00Z/other", true),
            ("owner:1:team.a", "team", "2019-01-01T00:00:00Z", true),
        ] {
            let annotation = (annotation::HAND_OVER_STORES, hand_over);
            let found = applies(client, allowed, annotation, false);
            assert_eq!(found, expected, "{client} {allowed} {hand_over}");
        }
    }

    #[test]
    fn a_pending_deletion_takes_a_store_without_an_owner_only_with_evidence() {
        let (before, after) = ("2019-01-01T00:00:00Z", "2019-12-01T00:00:00Z");
        for (client, owners_since, is_restored, expected) in [
            ("store:team.a", after, false, true),
            ("store:team.a", before, false, false),
            ("store:team.a", after, true, false),
            ("store:team.a:1", before, true, true),
            ("store:team.a:2", after, false, false),
        ] {
            let annotation = (annotation::STORE_OWNERS_SINCE, owners_since);
            let found = applies(client, "team", annotation, is_restored);
            assert_eq!(found, expected, "{client} {owners_since} {is_restored}");
        }
    }
}
