//! Computes the settings of a store from its resource and from the rules of its cluster.

use std::time::Duration;

use mainstay_client::stores::StoreSettings;
use mainstay_operator_api::MainstayStore;
use mainstay_operator_api::quantity;
use mainstay_operator_api::store::StoreLimits;

use super::claim::Claim;

/// The limits of a cluster that names none. They equal the defaults of the server, which a later release may change.
const QUOTA: &str = "512Mi";
const MEMORY: &str = "64Mi";
const BYTES_PER_SECOND: &str = "64Mi";
const REQUESTS_PER_SECOND: u32 = 1000;
const WATCHERS: u32 = 10_000;

/// All limits of a store: for each, the lower one of `wanted` and `highest`. Also returns the fields that want too much.
pub fn limits(wanted: &StoreLimits, highest: &StoreLimits) -> (StoreLimits, Vec<&'static str>) {
    let mut excess = Vec::new();
    let mut size = |field, wanted: &Option<String>, highest: &Option<String>, default: &str| {
        let highest = highest.clone().unwrap_or_else(|| default.to_owned());
        let allowed = wanted
            .clone()
            .filter(|wanted| quantity::bytes(wanted) <= quantity::bytes(&highest));
        excess.extend((allowed != *wanted).then_some(field));
        allowed.or(Some(highest))
    };
    let quota = size("quota", &wanted.quota, &highest.quota, QUOTA);
    let memory = size("memory", &wanted.memory, &highest.memory, MEMORY);
    let bytes_per_second = size(
        "bytesPerSecond",
        &wanted.bytes_per_second,
        &highest.bytes_per_second,
        BYTES_PER_SECOND,
    );
    let mut count = |field, wanted: Option<u32>, highest: u32| {
        excess.extend((wanted > Some(highest)).then_some(field));
        Some(wanted.map_or(highest, |wanted| wanted.min(highest)))
    };
    let requests_max = highest.requests_per_second.unwrap_or(REQUESTS_PER_SECOND);
    let limits = StoreLimits {
        quota,
        memory,
        bytes_per_second,
        requests_per_second: count(
            "requestsPerSecond",
            wanted.requests_per_second,
            requests_max,
        ),
        watchers: count(
            "watchers",
            wanted.watchers,
            highest.watchers.unwrap_or(WATCHERS),
        ),
    };
    (limits, excess)
}

/// The settings as the cluster returns them. `limits` is the result of [`limits`].
pub fn of(store: &MainstayStore, limits: &StoreLimits, claim: &Claim) -> StoreSettings {
    let bytes = |size: &Option<String>| {
        let bytes = size.as_deref().and_then(quantity::bytes);
        bytes
            .and_then(|bytes| i64::try_from(bytes).ok())
            .unwrap_or(0)
    };
    let mut settings = StoreSettings::named(store.store_name());
    settings.clients = vec![claim.common_name.clone()];
    let owner = claim
        .owner
        .as_ref()
        .map(|owner| owner.as_client(&settings.name));
    settings.clients.extend(owner);
    if store.spec.cluster_namespace.is_none() {
        settings.clients.extend(store.spec.clients.iter().cloned());
    }
    settings.clients.sort();
    settings.clients.dedup();
    settings.quota_bytes = bytes(&limits.quota);
    settings.memory_bytes = bytes(&limits.memory);
    settings.bytes_per_second = bytes(&limits.bytes_per_second);
    settings.requests_per_second = limits.requests_per_second.unwrap_or(0).into();
    settings.watchers = limits.watchers.unwrap_or(0).into();
    let retention = store
        .spec
        .retention
        .as_deref()
        .and_then(|time| time.parse::<jiff::SignedDuration>().ok());
    settings.retention_seconds = retention
        .map_or(Duration::ZERO, jiff::SignedDuration::unsigned_abs)
        .as_secs();
    settings
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_store_gets_what_it_wants_up_to_the_limits_of_its_cluster() {
        let highest = from_value(json!({"quota": "1Gi", "watchers": 50})).unwrap();
        for (wanted, quota, watchers, excess) in [
            (json!({}), "1Gi", 50, vec![]),
            (
                json!({"quota": "1000M", "watchers": 50}),
                "1000M",
                50,
                vec![],
            ),
            (
                json!({"quota": "1025Mi", "watchers": 5}),
                "1Gi",
                5,
                vec!["quota"],
            ),
            (
                json!({"memory": "65Mi", "watchers": 51}),
                "1Gi",
                50,
                vec!["memory", "watchers"],
            ),
        ] {
            let (found, too_much) = limits(&from_value(wanted).unwrap(), &highest);
            assert_eq!(
                (found.quota.unwrap().as_str(), found.watchers, too_much),
                (quota, Some(watchers), excess)
            );
            assert_eq!(found.memory.unwrap(), MEMORY);
        }
    }

    #[test]
    fn only_a_store_beside_its_cluster_chooses_further_clients() {
        let settings = |spec| {
            let mut store = MainstayStore::new("a.b", from_value(spec).unwrap());
            store.metadata.namespace = Some("team".to_owned());
            of(
                &store,
                &limits(&store.spec.limits, &StoreLimits::default()).0,
                &Claim {
                    common_name: store.common_name(),
                    owner: None,
                },
            )
        };
        let near =
            settings(json!({"cluster": "db", "clients": ["z", "admin"], "retention": "90m"}));
        assert_eq!(near.clients, ["admin", "store:team.a.b", "z"]);
        assert_eq!(
            (near.retention_seconds, near.quota_bytes),
            (5400, 512 << 20)
        );
        let far =
            settings(json!({"cluster": "db", "clusterNamespace": "data", "clients": ["admin"]}));
        assert_eq!(far.clients, ["store:team.a.b"]);
    }
}
