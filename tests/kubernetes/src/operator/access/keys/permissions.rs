//! Key sets that write with the permissions of a user.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::keys_spec;
use crate::operator::access::resource::Resource;
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;

/// The spec of a key set that writes as the user `tenant`.
fn spec_with_user(prefix: &str, keys: &[&str]) -> Value {
    let mut spec = keys_spec(prefix, keys, "declared");
    spec["user"] = json!("tenant");
    spec
}

/// A key set can write only under prefixes for which its user has permission.
pub fn check(cluster: &Cluster) -> Result<()> {
    let root = Etcdctl::open(cluster)?;
    root.put("tenant/b/x", "of another")?;
    let (role, user) = (cluster.role("tenant"), cluster.user("tenant"));
    let allow = |prefixes: &[&str]| {
        let prefixes = prefixes.iter();
        let rules = prefixes.map(|prefix| json!({"access": "ReadWrite", "prefix": prefix}));
        role.apply(json!({"permissions": rules.collect::<Vec<_>>()}))
    };
    let allowed_set = cluster.key_set("scoped");
    allowed_set.apply(spec_with_user("tenant/a/", &["x"]))?;
    allowed_set.wait_not_ready("UserMissing", "tenant")?;
    allow(&["tenant/a/"])?;
    user.apply(json!({"roles": ["tenant"], "certificate": {"secretName": "tenant-tls"}}))?;
    allowed_set.wait_ready()?;
    root.expect_value("tenant/a/x", "declared")?;
    let denied_set = cluster.key_set("denied");
    let mut spec = spec_with_user("tenant/b/", &["x"]);
    spec["prune"] = json!(true);
    denied_set.apply(spec)?;
    denied_set.wait_not_ready("PermissionDenied", "tenant/b/")?;
    root.expect_value("tenant/b/x", "of another")?;
    let set_without_user = cluster.key_set("without-user");
    set_without_user.apply(keys_spec("tenant/a/", &["y"], "1"))?;
    set_without_user.wait_not_ready("UserRequired", "spec.user")?;
    set_without_user.delete()?;
    check_permission_for_some_keys(cluster, &root, &role)?;
    allow(&["tenant/a/", "tenant/b/"])?;
    denied_set.wait_ready()?;
    root.expect_value("tenant/b/x", "declared")?;
    root.put("tenant/b/stray", "1")?;
    root.wait_value("tenant/b/stray", None)?;
    denied_set.delete()?;
    root.wait_value("tenant/b/x", None)?;
    // A set whose user was deleted cannot delete its keys. After a while the operator deletes only the
    // MainstayKeySet, and an event says that the keys remain.
    user.delete()?;
    cluster.kubectl.run("delete mks scoped --timeout=180s")?;
    root.expect_value("tenant/a/x", "declared")?;
    let events = "get events --field-selector=reason=KeysLeft";
    let events = cluster.kubectl.output(events)?;
    ensure!(events.contains("1 keys stay"), "{events}");
    role.delete()
}

/// The user may write only one of three keys. The operator writes this key. The condition `Ready` lists
/// the other two keys until the user gets permission to write them.
fn check_permission_for_some_keys(
    cluster: &Cluster,
    root: &Etcdctl,
    role: &Resource<'_>,
) -> Result<()> {
    let allow = |field: &str, value: &str| {
        role.apply_and_wait(json!({"permissions": [
            {"access": "ReadWrite", "prefix": "tenant/a/"},
            {"access": "ReadWrite", field: value},
            {"access": "Read", "prefix": "tenant/c/"},
        ]}))
    };
    allow("key", "tenant/c/x")?;
    let set = cluster.key_set("partly");
    set.apply(spec_with_user("tenant/c/", &["w", "x", "y"]))?;
    set.wait_not_ready("PermissionDenied", "w; y: ")?;
    root.expect_value("tenant/c/x", "declared")?;
    root.put("tenant/c/x", "by another")?;
    root.wait_value("tenant/c/x", Some("declared"))?;
    // `status.managed` contains only the key that the operator could write.
    set.wait_until("the status has one drift and one managed key", |object| {
        let status = &object["status"];
        status["drifts"] == 1 && status["inSync"] == 1 && status["managed"] == json!(["x"])
    })?;
    allow("prefix", "tenant/c/")?;
    set.wait_ready()?;
    root.expect_value("tenant/c/y", "declared")?;
    let drifts = set.drifts()?;
    // The keys that the user was not allowed to write must not count as drift.
    ensure!(drifts == 1, "expected one drift, but got {drifts}");
    set.delete()
}
