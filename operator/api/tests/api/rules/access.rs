//! The rules of users and roles.

use serde_json::{Value, json};

use super::{assert_rejected, resource, violations};

fn user(spec: Value) -> Value {
    resource("MainstayUser", "shop", spec)
}

fn role(spec: Value) -> Value {
    resource("MainstayRole", "orders", spec)
}

#[test]
fn a_user_needs_credentials_and_cannot_be_root() {
    let violations = |spec: Value| violations("MainstayUser", &user(spec), None);
    let password = json!({ "secret": { "name": "shop" } });
    for good in [
        json!({ "cluster": "db", "password": password }),
        json!({ "cluster": "db", "certificate": { "secretName": "tls" }, "roles": ["a", "b"] }),
        json!({ "cluster": "db", "userName": "other", "password": password }),
        json!({ "cluster": "db", "password": password, "certificate": { "secretName": "tls" } }),
    ] {
        assert_eq!(violations(good), Vec::<String>::new());
    }
    assert_rejected(
        violations(json!({ "cluster": "db" })),
        "a password, a certificate or both",
    );
    let same_secret =
        json!({ "cluster": "db", "password": password, "certificate": { "secretName": "shop" } });
    assert_rejected(violations(same_secret), "need different Secrets");
    let root = json!({ "cluster": "db", "userName": "root", "password": password });
    assert_rejected(violations(root), "the user root is configured in spec.auth");
    let spec = json!({ "cluster": "db", "password": password });
    let root = resource("MainstayUser", "root", spec);
    let messages = self::violations("MainstayUser", &root, None);
    assert_rejected(messages, "the user root is configured in spec.auth");
}

#[test]
fn cluster_and_name_of_users_and_roles_cannot_change() {
    let spec = |cluster: &str, name: Option<&str>| {
        let mut spec = json!({ "cluster": cluster, "password": { "secret": { "name": "shop" } } });
        if let Some(name) = name {
            spec["userName"] = json!(name);
        }
        spec
    };
    let on_update =
        |old: Value, new: Value| violations("MainstayUser", &user(new), Some(&user(old)));
    let original = spec("db", Some("a"));
    assert_eq!(
        on_update(original.clone(), original.clone()),
        Vec::<String>::new()
    );
    for other in [
        spec("other", Some("a")),
        spec("db", Some("b")),
        spec("db", None),
    ] {
        assert_rejected(on_update(original.clone(), other), "cannot be changed");
    }
    let spec = |cluster: &str, name: &str| json!({ "cluster": cluster, "roleName": name });
    let on_update = |new: Value| {
        let old = role(spec("db", "a"));
        violations("MainstayRole", &role(new), Some(&old))
    };
    assert_eq!(on_update(spec("db", "a")), Vec::<String>::new());
    assert_rejected(on_update(spec("db", "b")), "cannot be changed");
    assert_rejected(on_update(spec("other", "a")), "cannot be changed");
}

#[test]
fn a_permission_has_one_range_and_a_role_cannot_be_root() {
    let violations = |mut permission: Value| {
        permission["access"] = json!("Read");
        let spec = json!({ "cluster": "db", "permissions": [permission] });
        violations("MainstayRole", &role(spec), None)
    };
    for good in [
        json!({ "key": "a" }),
        json!({ "prefix": "a/" }),
        json!({ "from": "a", "to": "c" }),
        json!({ "all": true }),
    ] {
        assert_eq!(violations(good), Vec::<String>::new());
    }
    for bad in [
        json!({}),
        json!({ "all": false }),
        json!({ "key": "a", "prefix": "a" }),
        json!({ "key": "a", "all": true }),
    ] {
        assert_rejected(
            violations(bad),
            "exactly one of the fields `key`, `prefix`, `from` and `all`",
        );
    }
    assert_rejected(violations(json!({ "from": "a" })), "must be set together");
    for (from, to) in [("b", "a"), ("a", "a")] {
        let empty = json!({ "from": from, "to": to });
        assert_rejected(violations(empty), "`to` must be greater than `from`");
    }
    assert_rejected(
        violations(json!({ "key": "a", "to": "b" })),
        "must be set together",
    );
    let root = role(json!({ "cluster": "db", "roleName": "root" }));
    let messages = self::violations("MainstayRole", &root, None);
    assert_rejected(messages, "always has all permissions");
    let root = resource("MainstayRole", "root", json!({ "cluster": "db" }));
    let messages = self::violations("MainstayRole", &root, None);
    assert_rejected(messages, "always has all permissions");
}

#[test]
fn a_store_keeps_its_cluster_and_only_its_neighbours_choose_clients() {
    let store = |spec: Value| resource("MainstayStore", "a", spec);
    let near = store(json!({ "cluster": "db", "clients": ["admin"] }));
    let far = store(json!({ "cluster": "db", "clusterNamespace": "data" }));
    for good in [&near, &far] {
        assert_eq!(
            violations("MainstayStore", good, Some(good)),
            Vec::<String>::new()
        );
    }
    assert_rejected(
        violations("MainstayStore", &near, Some(&far)),
        "cannot be changed",
    );
    let both = store(json!({ "cluster": "db", "clusterNamespace": "data", "clients": ["admin"] }));
    assert_rejected(
        violations("MainstayStore", &both, None),
        "in the namespace of its cluster",
    );
    let cluster = resource("MainstayCluster", "db", json!({ "stores": {} }));
    assert_rejected(
        violations("MainstayCluster", &cluster, None),
        "stores need spec.auth",
    );
}
