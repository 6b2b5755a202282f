//! Tests of MainstayStore. The store is in another namespace than its cluster.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::resource::Resource;
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;

const TEAM: &str = "store-team";
const SECRET: &str = "plane-etcd";

fn spec(cluster: &Cluster, when_deleted: &str) -> Value {
    json!({"clusterNamespace": cluster.namespace, "certificate": {"secretName": SECRET}, "whenDeleted": when_deleted})
}

/// The cluster must have authentication.
pub fn run(cluster: &Cluster) -> Result<()> {
    cluster.kubectl.run(&format!("create namespace {TEAM}"))?;
    let team = Cluster::in_namespace(&cluster.kubectl, TEAM, cluster.name);
    let named = |name| Resource {
        cluster: &team,
        kind: "MainstayStore",
        name,
    };
    let connect = || Etcdctl::for_address(&team, SECRET, cluster.client_address()?);
    let allow = |namespaces: &[&str]| {
        cluster.patch(&json!({"stores": {"namespaces": namespaces, "perNamespace": 1}}))
    };
    let store = named("plane");
    store.apply(spec(cluster, "Retain"))?;
    store.wait_not_ready("NamespaceNotAllowed", "spec.stores.namespaces")?;
    allow(&[TEAM])?;
    store.wait_ready()?;
    let endpoints = team.secret(SECRET)?.remove("endpoints").unwrap_or_default();
    let expected = format!(
        "https://{}-client.{}.svc:2379",
        cluster.name, cluster.namespace
    );
    ensure!(
        endpoints == expected.as_bytes(),
        "{}",
        endpoints.escape_ascii()
    );
    let etcdctl = connect()?;
    etcdctl.put("k", "of the team")?;
    etcdctl.expect_error(&["member", "remove", "1"], "permission denied")?;

    let second = named("second");
    second.apply(json!({"clusterNamespace": cluster.namespace}))?;
    second.wait_not_ready("TooManyStores", "perNamespace")?;
    second.delete()?;

    // The data outlives the resource, and the permission.
    store.delete()?;
    store.apply_and_wait(spec(cluster, "Delete"))?;
    connect()?.expect_value("k", "of the team")?;
    allow(&[])?;
    let mut greedy = spec(cluster, "Delete");
    greedy["limits"] = json!({"quota": "1Gi"});
    store.apply(greedy)?;
    store.wait_not_ready("NamespaceNotAllowed", "")?;
    etcdctl.expect_error(&["get", "k"], "permission denied")?;
    allow(&["*"])?;
    store.wait_not_ready("LimitTooHigh", "quota")?;
    etcdctl.expect_value("k", "of the team")?;

    store.delete()?;
    team.kubectl.wait_deleted(&format!("secret {SECRET}"))?;
    store.apply_and_wait(spec(cluster, "Delete"))?;
    connect()?.wait_value("k", None)?;
    let delete_namespace = || {
        cluster
            .kubectl
            .run(&format!("delete namespace {TEAM} --timeout=120s"))
    };
    let renew_namespace = || {
        delete_namespace()?;
        cluster.kubectl.run(&format!("create namespace {TEAM}"))
    };

    // A name gives an old owner no new data.
    renew_namespace()?;
    store.apply_and_wait(spec(cluster, "Retain"))?;
    let second_owner = connect()?;
    second_owner.put("k", "of the second")?;
    etcdctl.expect_error(&["get", "k"], "permission denied")?;

    // It gives a new owner the old data only if the host says so.
    renew_namespace()?;
    store.apply(spec(cluster, "Delete"))?;
    store.wait_not_ready("StoreOfOtherOwner", "hand-over-stores")?;
    store.delete()?;
    let created = cluster.field("namespace", TEAM, "{.metadata.creationTimestamp}")?;
    cluster.annotate("hand-over-stores", &format!("{created}/*"))?;
    store.apply_and_wait(spec(cluster, "Retain"))?;
    connect()?.expect_value("k", "of the second")?;
    second_owner.expect_value("k", "of the second")?;

    // Access ends although the resource that had it is gone.
    store.delete()?;
    allow(&[])?;
    store.apply(spec(cluster, "Retain"))?;
    store.wait_not_ready("NamespaceNotAllowed", "")?;
    second_owner.expect_error(&["get", "k"], "permission denied")?;
    delete_namespace()
}
