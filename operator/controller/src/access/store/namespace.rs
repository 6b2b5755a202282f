//! The namespace of a store, as its owner.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client, ResourceExt};
use mainstay_operator_api::{MainstayCluster, annotation};

use super::tenancy::Owner;
use crate::access::error::Error;

const FORBIDDEN: u16 = 403;

#[derive(Clone, Debug)]
pub struct Tenant {
    pub name: String,
    pub owner: Owner,
    pub created: Option<Timestamp>,
    pub is_terminating: bool,
}

#[derive(Debug)]
pub enum Lookup {
    Found(Tenant),
    Missing,
    /// The operator does not watch the namespace, or has the rights of an earlier release.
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

impl Tenant {
    /// Whether the host gives this namespace the stores of an earlier one with its name.
    pub fn may_take_over(&self, cluster: &MainstayCluster, now: Timestamp) -> bool {
        let Some(value) = cluster.annotations().get(annotation::HAND_OVER_STORES) else {
            return false;
        };
        let (time, names) = match value.split_once('/') {
            Some((time, names)) => (time, Some(names)),
            None => (value.as_str(), None),
        };
        let covers = |time: Timestamp| time <= now && self.created.is_some_and(|it| it <= time);
        time.trim().parse().is_ok_and(covers)
            && names.is_none_or(|names| names.split(',').any(|name| name.trim() == self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hand_over_covers_only_the_namespaces_that_existed() {
        let tenant = Tenant {
            name: "team".to_owned(),
            owner: Owner("1".to_owned()),
            created: "2027-01-01T10:00:00Z".parse().ok(),
            is_terminating: false,
        };
        let now = "2027-01-02T00:00:00Z".parse().unwrap();
        for (value, expected) in [
            ("2027-01-01T10:00:00Z", true),
            ("2027-01-01T12:30:00+02:00/other, team", true),
            ("2027-01-01T09:59:59Z", false),
            ("2027-01-01T11:00:00Z/team-b", false),
            ("2027-01-01T11:00:00Z/", false),
            ("2099-01-01T00:00:00Z", false),
            ("true", false),
        ] {
            let mut cluster = MainstayCluster::new("db", Default::default());
            let key = annotation::HAND_OVER_STORES.to_owned();
            cluster.annotations_mut().insert(key, value.to_owned());
            assert_eq!(tenant.may_take_over(&cluster, now), expected, "{value}");
        }
    }
}
