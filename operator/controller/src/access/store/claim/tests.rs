use serde_json::{Value, from_value, json};

use super::*;

const NEW_NAME: &str = "store:team.a:22222222";
const OLD_NAME: &str = "store:team.a:11111111";
const OLD_OWNER: &str = "owner:11111111-1:team.a";

fn store(name: &str, clients: &[&str]) -> Store {
    let mut store = Store::default();
    store.settings = StoreSettings::named(name);
    store.settings.clients = clients.iter().map(ToString::to_string).collect();
    store
}

/// The common name, or the reason for a refusal. `of_cluster` and `of_resource` are annotations.
fn claim(stores: &[Store], of_cluster: Value, of_resource: Value) -> String {
    claim_with(stores, of_cluster, of_resource, |_, _| {})
}

fn claim_with(
    stores: &[Store],
    of_cluster: Value,
    of_resource: Value,
    change: impl FnOnce(&mut MainstayCluster, &mut MainstayStore),
) -> String {
    let spec = json!({"cluster": "db", "clusterNamespace": "data"});
    let mut resource = MainstayStore::new("a", from_value(spec).unwrap());
    resource.metadata.namespace = Some("team".to_owned());
    resource.metadata.annotations = from_value(of_resource).unwrap();
    let mut cluster = MainstayCluster::new("db", Default::default());
    cluster.metadata.namespace = Some("data".to_owned());
    cluster.metadata.annotations = from_value(of_cluster).unwrap();
    cluster.spec.stores = from_value(json!({"perNamespace": 2})).unwrap();
    change(&mut cluster, &mut resource);
    let tenant = Tenant {
        name: "team".to_owned(),
        owner: Owner("22222222-2".to_owned()),
        created: Some(Timestamp::UNIX_EPOCH),
        is_terminating: false,
    };
    let claimant = Claimant {
        resource: &resource,
        cluster: &cluster,
        tenant: Some(&tenant),
    };
    match claimant.claim(stores, Timestamp::now()) {
        Ok(claim) => {
            assert_eq!(claim.owner, Some(tenant.owner));
            claim.common_name
        }
        Err(state) => state.reason.to_owned(),
    }
}

#[test]
fn a_name_gives_no_owner_the_data_of_another() {
    for (clients, expected) in [
        (vec![OLD_OWNER, OLD_NAME], reason::OTHER_OWNER),
        (
            vec!["owner:gone:team.a", "store:team.a"],
            reason::OTHER_OWNER,
        ),
        (
            vec!["owner:22222222-2:team.a", "revoked:store:team.a"],
            "store:team.a",
        ),
        (vec!["store:team.a"], "store:team.a"),
        (vec![], reason::OTHER_OWNER),
    ] {
        let stores = [store("team.a", &clients)];
        assert_eq!(claim(&stores, Value::Null, Value::Null), expected);
    }
    assert_eq!(claim(&[], Value::Null, Value::Null), NEW_NAME);
}

#[test]
fn a_hand_over_gives_the_store_of_a_former_customer_only_to_a_named_namespace() {
    let (in_use, revoked) = (
        [OLD_OWNER, OLD_NAME],
        [OLD_OWNER, "revoked:store:team.a:11111111"],
    );
    for (clients, names, marked_owner, expected) in [
        (&in_use[..], "", "11111111-1", OLD_NAME),
        (&in_use[..], "", "33333333-3", reason::OTHER_OWNER),
        (&in_use[..], "", "", reason::OTHER_OWNER),
        (&in_use[..], "/*", "", OLD_NAME),
        (&revoked[..], "", "11111111-1", OLD_NAME),
        (&revoked[..], "/*", "", reason::OTHER_OWNER),
        (
            &["owner:gone:team.a", "store:team.a"][..],
            "/*",
            "",
            "store:team.a",
        ),
        (&revoked[..], "/team", "", NEW_NAME),
        (
            &["owner:gone:team.a", "store:team.a"][..],
            "",
            "gone",
            reason::OTHER_OWNER,
        ),
        (&[][..], "/*", "", reason::OTHER_OWNER),
        (&[][..], "/team", "", NEW_NAME),
    ] {
        let hand_over =
            json!({annotation::HAND_OVER_STORES: format!("2020-01-01T00:00:00Z{names}")});
        let mark = json!({annotation::STORE_CREATED: format!("data/db/team.a/{marked_owner}")});
        let stores = [store("team.a", clients)];
        assert_eq!(
            claim(&stores, hand_over.clone(), mark),
            expected,
            "{clients:?} {names}"
        );
        assert_eq!(claim(&stores, Value::Null, hand_over), reason::OTHER_OWNER);
    }
}

#[test]
fn a_store_without_an_owner_goes_only_to_a_namespace_from_before_the_upgrade() {
    for (since, expected) in [
        ("1970-01-01T00:00:00Z", "store:team.a"),
        ("1969-12-31T23:59:59Z", reason::OTHER_OWNER),
        ("yesterday", reason::OTHER_OWNER),
    ] {
        let since = json!({annotation::STORE_OWNERS_SINCE: since});
        let stores = [store("team.a", &["store:team.a"])];
        assert_eq!(claim(&stores, since, Value::Null), expected);
    }
}

#[test]
fn in_a_restored_cluster_only_the_common_name_gives_a_store_without_an_owner() {
    const PLAIN: &str = "store:team.a";
    for (clients, in_status, expected) in [
        (&[PLAIN][..], Some(PLAIN), PLAIN),
        (&[][..], Some(PLAIN), PLAIN),
        (&[PLAIN][..], Some(NEW_NAME), reason::OTHER_OWNER),
        (&[PLAIN][..], None, reason::OTHER_OWNER),
        (&[][..], Some(NEW_NAME), reason::OTHER_OWNER),
        (&[NEW_NAME][..], None, NEW_NAME),
        (&[OLD_NAME][..], Some(OLD_NAME), OLD_NAME),
        (&[OLD_NAME][..], None, reason::OTHER_OWNER),
    ] {
        let stores = [store("team.a", clients)];
        let claimed = claim_with(&stores, Value::Null, Value::Null, |cluster, resource| {
            cluster.spec.bootstrap = from_value(json!({"restoreFrom": {}})).unwrap();
            let status = |name| from_value(json!({"commonName": name, "limits": {}})).unwrap();
            resource.status = in_status.map(status);
        });
        assert_eq!(claimed, expected, "{clients:?} {in_status:?}");
    }
}

#[test]
fn a_resource_that_returns_without_its_status_gets_no_empty_store() {
    let marked = |value: &str| claim(&[], Value::Null, json!({annotation::STORE_CREATED: value}));
    assert_eq!(marked("data/db/team.a/1"), reason::STORE_MISSING);
    assert_eq!(marked("data/db/team.ab/1"), NEW_NAME);
}

#[test]
fn only_the_stores_of_its_namespace_count() {
    let stores = ["team.b", "team-2.a", "team.c"].map(|name| store(name, &[]));
    assert_eq!(claim(&stores[..2], Value::Null, Value::Null), NEW_NAME);
    assert_eq!(
        claim(&stores, Value::Null, Value::Null),
        reason::TOO_MANY_STORES
    );
}
