//! The clusters in `deploy/samples` become ready. The sample for cert-manager is tested in `cert_manager.rs`.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::objects::restricted_namespace;
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;
use crate::operator::times;

/// The namespace of the samples.
pub const NAMESPACE: &str = "samples";

/// The objects in a sample file.
pub fn objects(kubectl: &Kubectl, checkout: &Path, name: &str) -> Result<Vec<Value>> {
    let path = checkout.join("deploy/samples").join(format!("{name}.yaml"));
    let create = format!(
        "create --dry-run=client --validate=false -o=json -f {}",
        path.display()
    );
    let text = kubectl.output(&create)?;
    // kubectl prints several JSON documents, not a list.
    let objects = serde_json::Deserializer::from_str(&text).into_iter();
    Ok(objects.collect::<Result<_, _>>()?)
}

/// Applies the minimal sample, its network policy and the production sample. The production sample
/// needs five nodes in three zones, and each of its members needs two CPUs and 8 GiB. The test reduces these requirements
/// before it applies that sample.
pub fn check_ready(kubectl: &Kubectl, checkout: &Path) -> Result<()> {
    kubectl.apply(&[restricted_namespace(NAMESPACE)])?;
    let namespaced = kubectl.in_namespace(NAMESPACE);
    namespaced.apply(&objects(&namespaced, checkout, "minimal")?)?;
    namespaced.apply(&objects(&namespaced, checkout, "network-policy")?)?;
    let mut production = objects(&namespaced, checkout, "production")?;
    let mut items = production.iter_mut();
    let cluster = items.find(|object| object["kind"] == "MainstayCluster");
    let spec = &mut cluster.context("the sample has no MainstayCluster")?["spec"];
    ensure!(spec["resources"].is_object(), "the sample has no resources");
    spec["resources"] = json!({
        "requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "1Gi"},
    });
    for field in ["affinity", "topologySpreadConstraints"] {
        let scheduling = spec["scheduling"].as_object_mut();
        let removed = scheduling.and_then(|fields| fields.remove(field));
        ensure!(removed.is_some(), "the sample has no {field}");
    }
    namespaced.apply(&production)?;
    let minimal = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    times::record("sample minimal: 3/3 ready", minimal.wait_ready(3)?);
    let orders = Cluster::in_namespace(kubectl, NAMESPACE, "orders");
    times::record("sample production: 5/5 ready", orders.wait_ready(5)?);
    let etcdctl = Etcdctl::open(&orders)?;
    etcdctl.put("order", "one")?;
    let wrong_login = ["--user=root:wrong", "get", "order"];
    etcdctl.expect_error(&wrong_login, "authentication failed")?;
    etcdctl.run(&["--user=root:change-me", "get", "order"])?;
    [minimal, orders].iter().try_for_each(delete)
}

/// Deletes the cluster of a sample and its volumes. The Secrets of cert-manager remain.
pub fn delete(cluster: &Cluster) -> Result<()> {
    cluster.patch(&json!({"storage": {"whenDeleted": "Delete"}}))?;
    cluster.delete_except("secret")
}
