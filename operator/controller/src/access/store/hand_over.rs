//! The annotation with which a host gives namespaces the stores of earlier namespaces with the same names.

use jiff::Timestamp;
use kube::ResourceExt;
use mainstay_operator_api::{MainstayCluster, annotation};

use super::namespace::Tenant;

const ALL_NAMESPACES: &str = "*";

pub struct HandOver<'a> {
    time: Timestamp,
    names: Option<&'a str>,
}

/// What speaks for giving a store to a namespace. Each kind needs less of the host than the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// The store is revoked or has no client of the operator, so it is probably that of a former customer.
    None,
    /// The store was in use under this name.
    Name,
    /// The resource is a restored copy of one that had the store.
    Resource,
}

impl HandOver<'_> {
    /// `None` also for a time in the future, which would cover namespaces that the host has not seen.
    pub fn of(cluster: &MainstayCluster, now: Timestamp) -> Option<HandOver<'_>> {
        let value = cluster.annotations().get(annotation::HAND_OVER_STORES)?;
        let (time, names) = match value.split_once('/') {
            Some((time, names)) => (time, Some(names)),
            None => (value.as_str(), None),
        };
        let time = time.trim().parse().ok().filter(|time| *time <= now)?;
        Some(HandOver { time, names })
    }

    /// The narrowest value that covers a store with this evidence.
    pub fn example(namespace: &str, evidence: Evidence) -> String {
        match evidence {
            Evidence::Resource => "<current time>".to_owned(),
            Evidence::Name | Evidence::None => format!("<current time>/{namespace}"),
        }
    }

    /// `None` if the hand-over is not for this namespace.
    fn needs(&self, namespace: &str) -> Option<Evidence> {
        let Some(names) = self.names else {
            return Some(Evidence::Resource);
        };
        let has = |wanted: &str| names.split(',').any(|name| name.trim() == wanted);
        let by_name = has(namespace).then_some(Evidence::None);
        by_name.or(has(ALL_NAMESPACES).then_some(Evidence::Name))
    }

    pub fn covers(&self, tenant: &Tenant, evidence: Evidence) -> bool {
        tenant.created.is_some_and(|created| created <= self.time)
            && self
                .needs(&tenant.name)
                .is_some_and(|needed| evidence >= needed)
    }

    /// Whether the host may want a store back whose namespace was deleted at this time.
    pub fn follows(&self, namespace: &str, deleted: Timestamp) -> bool {
        deleted <= self.time && self.needs(namespace).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tenancy::Owner;
    use super::*;

    #[test]
    fn a_hand_over_covers_only_the_namespaces_that_existed_and_have_the_evidence() {
        let tenant = Tenant {
            name: "team".to_owned(),
            owner: Owner("1".to_owned()),
            created: "2027-01-01T10:00:00Z".parse().ok(),
            is_terminating: false,
        };
        let now = "2027-01-02T00:00:00Z".parse().unwrap();
        for (value, expected) in [
            ("2027-01-01T10:00:00Z", [false, false, true]),
            ("2027-01-01T10:00:00Z/*", [false, true, true]),
            ("2027-01-01T12:30:00+02:00/*, team", [true; 3]),
            ("2027-01-01T09:59:59Z/team", [false; 3]),
            ("2027-01-01T11:00:00Z/team-b", [false; 3]),
            ("2027-01-01T11:00:00Z/", [false; 3]),
            ("2099-01-01T00:00:00Z/team", [false; 3]),
            ("true", [false; 3]),
        ] {
            let mut cluster = MainstayCluster::new("db", Default::default());
            let key = annotation::HAND_OVER_STORES.to_owned();
            cluster.annotations_mut().insert(key, value.to_owned());
            let covers = |evidence| {
                HandOver::of(&cluster, now).is_some_and(|it| it.covers(&tenant, evidence))
            };
            let covered = [Evidence::None, Evidence::Name, Evidence::Resource].map(covers);
            assert_eq!(covered, expected, "{value}");
        }
    }
}
