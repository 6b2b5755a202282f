//! The namespace of a store, as its owner.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client, ResourceExt};
use mainstay_client::stores::StoreSettings;
use mainstay_operator_api::{MainstayCluster, annotation};

use super::tenancy::{self, Owner};
use crate::access::error::Error;

const FORBIDDEN: u16 = 403;

#[derive(Clone, Debug)]
pub struct Tenant {
    pub name: String,
    pub owner: Owner,
    pub created: Option<Timestamp>,
    pub is_terminating: bool,
}

impl Tenant {
    /// Whether a store without an owner is that of this namespace, even if no resource says so. A restored cluster can have
    /// the stores of any earlier time.
    pub fn may_adopt(&self, store: &StoreSettings, cluster: &MainstayCluster) -> bool {
        let is_restored = cluster
            .spec
            .bootstrap
            .as_ref()
            .is_some_and(|it| it.restore_from.is_some());
        match tenancy::has_plain_name(store) {
            true => self.is_older_than_owners(cluster) && !is_restored,
            false => tenancy::common_name(store) == Some(&self.owner.common_name(&store.name)),
        }
    }

    /// Whether the stores of an earlier release, which have no owner, can be those of this namespace.
    pub fn is_older_than_owners(&self, cluster: &MainstayCluster) -> bool {
        let Some(since) = cluster.annotations().get(annotation::STORE_OWNERS_SINCE) else {
            return true;
        };
        let times = self.created.zip(since.parse::<Timestamp>().ok());
        times.is_some_and(|(created, since)| created <= since)
    }
}

#[derive(Debug)]
pub enum Lookup {
    Found(Tenant),
    Missing,
    /// The operator does not watch the namespace, or may not read it.
    Forbidden,
}

pub async fn look_up(client: &Client, name: &str) -> Result<Lookup, Error> {
    let api: Api<Namespace> = Api::all(client.clone());
    match api.get_metadata_opt(name).await {
        Ok(Some(found)) => Ok(Lookup::Found(Tenant {
            name: name.to_owned(),
            owner: Owner(found.uid().unwrap_or_default()),
            created: found.creation_timestamp().map(|time| time.0),
            is_terminating: found.metadata.deletion_timestamp.is_some(),
        })),
        Ok(None) => Ok(Lookup::Missing),
        Err(kube::Error::Api(response)) if response.code == FORBIDDEN => Ok(Lookup::Forbidden),
        Err(error) => Err(Error::api("the namespace cannot be read")(error)),
    }
}

impl Lookup {
    pub fn found(self) -> Option<Tenant> {
        match self {
            Lookup::Found(tenant) => Some(tenant),
            Lookup::Missing | Lookup::Forbidden => None,
        }
    }
}
