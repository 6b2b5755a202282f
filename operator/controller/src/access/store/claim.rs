//! Decides whether a resource gets the store with its name, and with which clients.

use jiff::Timestamp;
use kube::ResourceExt;
use mainstay_client::stores::{Store, StoreSettings};
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_api::{MainstayCluster, MainstayStore, annotation};

use super::hand_over::{Evidence, HandOver};
use super::namespace::Tenant;
use super::tenancy::{self, Owner};
use crate::access::ready_state::ReadyState;
use crate::access::reason;

/// What the store of a resource must have among its clients.
#[derive(Debug, PartialEq, Eq)]
pub struct Claim {
    pub common_name: String,
    pub owner: Option<Owner>,
}

pub struct Claimant<'a> {
    pub resource: &'a MainstayStore,
    pub cluster: &'a MainstayCluster,
    /// `None` if the operator may not read the namespace.
    pub tenant: Option<&'a Tenant>,
}

/// The value of [`annotation::STORE_CREATED`]. A copy of the resource with another name or cluster has another value.
pub fn created_mark(resource: &MainstayStore, owner: Option<&Owner>) -> String {
    let spec = &resource.spec;
    let namespace = spec.cluster_namespace.as_deref().unwrap_or_default();
    let owner = owner.map_or("", |owner| &owner.0);
    format!(
        "{namespace}/{}/{}/{owner}",
        spec.cluster,
        resource.store_name()
    )
}

/// Unlike an annotation, a tenant cannot write the status.
pub fn had_store_by_status(resource: &MainstayStore) -> bool {
    let status = resource.status.as_ref();
    status.is_some_and(|status| status.limits.is_some())
}

/// Backup tools restore the annotation, but not the status.
pub fn had_store(resource: &MainstayStore) -> bool {
    let mark = resource.annotations().get(annotation::STORE_CREATED);
    had_store_by_status(resource)
        || mark.is_some_and(|mark| mark.starts_with(&created_mark(resource, None)))
}

impl Claimant<'_> {
    /// `stores` are all stores of the cluster.
    pub fn claim(&self, stores: &[Store], now: Timestamp) -> Result<Claim, ReadyState> {
        let name = self.resource.store_name();
        let named = || stores.iter().filter(|store| store.settings.name == name);
        match named().find(|store| !store.loading) {
            Some(store) => self.existing(store, now),
            // An API server would take an empty store for a cluster without objects.
            None if named().next().is_some() || had_store(self.resource) => {
                let message = format!(
                    "the cluster no longer has the store {name}, or is restoring it. For an empty store, delete this resource and create it again"
                );
                Err(ReadyState::new(reason::STORE_MISSING, message))
            }
            None => self.new_store(stores),
        }
    }

    fn is_beside_cluster(&self) -> bool {
        self.resource.namespace() == self.cluster.namespace()
    }

    fn existing(&self, store: &Store, now: Timestamp) -> Result<Claim, ReadyState> {
        let (settings, had_store) = (&store.settings, had_store_by_status(self.resource));
        let recorded = Owner::of(settings);
        let owner = match self.tenant {
            _ if self.is_beside_cluster() => None,
            Some(tenant) => {
                let is_own = match &recorded {
                    Some(owner) => *owner == tenant.owner,
                    None => self.owns_unowned(tenant, settings),
                };
                if !is_own {
                    return self.take_over(tenant, settings, now);
                }
                Some(tenant.owner.clone())
            }
            None if had_store => recorded,
            None => return Err(unknown_owner()),
        };
        // A store of an earlier release has lost its name when it was revoked, and a restored one may have none.
        let status = self.resource.status.as_ref().filter(|_| had_store);
        let common_name = tenancy::common_name(settings)
            .map(str::to_owned)
            .or_else(|| status?.common_name.clone())
            .unwrap_or_else(|| self.new_common_name(owner.as_ref()));
        Ok(Claim { common_name, owner })
    }

    /// A store has no owner if it comes from an earlier release, or from a backup of this store alone.
    fn owns_unowned(&self, tenant: &Tenant, store: &StoreSettings) -> bool {
        let status = self
            .resource
            .status
            .as_ref()
            .filter(|_| had_store_by_status(self.resource));
        let Some(own_name) = status.and_then(|status| status.common_name.as_deref()) else {
            return tenancy::is_in_use(store) && tenant.may_adopt(store, self.cluster);
        };
        let found = tenancy::common_name(store);
        // All owners of a name share the plain common name. An earlier release has removed it to revoke a store.
        match own_name == self.resource.common_name() {
            true => {
                found.is_none_or(|name| name == own_name)
                    && tenant.is_older_than_owners(self.cluster)
            }
            false => found == Some(own_name),
        }
    }

    fn evidence(&self, store: &StoreSettings) -> Evidence {
        let (owner, status) = (Owner::of(store), self.resource.status.as_ref());
        let has_mark = |owner: &Owner| {
            self.resource.annotations().get(annotation::STORE_CREATED)
                == Some(&created_mark(self.resource, Some(owner)))
        };
        // A hand-over changes the mark, but keeps the common name. A restore can bring back the owner from before it.
        let has_name = |owner: &Owner| {
            status.is_some_and(|it| it.common_name == Some(owner.common_name(&store.name)))
        };
        // A tenant can write the mark, but does not know the UID of an earlier namespace.
        match owner.filter(|owner| *owner != Owner::gone()) {
            Some(owner) if has_mark(&owner) || has_name(&owner) => Evidence::Resource,
            _ if tenancy::is_in_use(store) => Evidence::Name,
            _ => Evidence::None,
        }
    }

    fn take_over(
        &self,
        tenant: &Tenant,
        store: &StoreSettings,
        now: Timestamp,
    ) -> Result<Claim, ReadyState> {
        let evidence = self.evidence(store);
        if !HandOver::of(self.cluster, now).is_some_and(|it| it.covers(tenant, evidence)) {
            let message = format!(
                "the store {} belongs to an earlier namespace with this name. The owner of the \
                 cluster can delete it, or hand it over with the annotation {}={}",
                store.name,
                annotation::HAND_OVER_STORES,
                HandOver::example(&tenant.name, evidence)
            );
            return Err(ReadyState::new(reason::OTHER_OWNER, message));
        }
        // The certificates of a former customer do not get their access back.
        let kept = tenancy::common_name(store).filter(|_| evidence != Evidence::None);
        Ok(Claim {
            common_name: kept
                .map_or_else(|| self.new_common_name(Some(&tenant.owner)), str::to_owned),
            owner: Some(tenant.owner.clone()),
        })
    }

    fn new_store(&self, stores: &[Store]) -> Result<Claim, ReadyState> {
        if self.is_beside_cluster() {
            let common_name = self.new_common_name(None);
            return Ok(Claim {
                common_name,
                owner: None,
            });
        }
        let tenant = self.tenant.ok_or_else(unknown_owner)?;
        let prefix = format!("{}.", tenant.name);
        let is_of_tenant = |store: &&Store| store.settings.name.starts_with(&prefix);
        let count = stores.iter().filter(is_of_tenant).count();
        let rules = self.cluster.spec.stores.clone().unwrap_or_default();
        if count >= rules.per_namespace as usize {
            let message = format!(
                "this namespace has {count} stores in the cluster, which is its spec.stores.perNamespace"
            );
            return Err(ReadyState::new(reason::TOO_MANY_STORES, message));
        }
        Ok(Claim {
            common_name: self.new_common_name(Some(&tenant.owner)),
            owner: Some(tenant.owner.clone()),
        })
    }

    /// Another issuer needs a name that is known beforehand.
    fn new_common_name(&self, owner: Option<&Owner>) -> String {
        match owner.filter(|_| self.cluster.spec.tls.source == TlsSource::Operator) {
            Some(owner) => owner.common_name(&self.resource.store_name()),
            None => self.resource.common_name(),
        }
    }
}

fn unknown_owner() -> ReadyState {
    let message = "the operator may not read this namespace, whose UID is the owner of the store: give it `get` on `namespaces`";
    ReadyState::new(reason::API_SERVER, message)
}

#[cfg(test)]
mod tests;
