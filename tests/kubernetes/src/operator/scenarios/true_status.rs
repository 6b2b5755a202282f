//! The status names what keeps a change of the spec from taking effect.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::objects;
use crate::operator::cluster::{Cluster, is_ready};

/// A quota refuses a pod twice, which uses up the events of the StatefulSet. Then it refuses the claim of a new member.
pub fn refuse_new_member(kubectl: &Kubectl) -> Result<()> {
    const NAMESPACE: &str = "stale-refusal";
    let hard = json!({"hard": {"limits.memory": "1536Mi", "requests.storage": "300Mi"}});
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    kubectl.apply(&[objects::namespace(NAMESPACE)])?;
    cluster
        .kubectl
        .apply(&[objects::core_object("ResourceQuota", "all", "spec", hard)])?;
    let memory = |size| json!({"resources": {"limits": {"memory": size}}});
    cluster.apply_and_wait(1, &memory("512Mi"))?;
    for size in ["4Gi", "2Gi"] {
        cluster.patch(&memory(size))?;
        let expected = format!("requested: limits.memory={size}");
        cluster.wait_until("the status names the refusal", |it| {
            it["status"].to_string().contains(&expected)
        })?;
        cluster.patch(&memory("512Mi"))?;
        cluster.wait_ready(1)?;
    }
    cluster.patch(&json!({"replicas": 3}))?;
    cluster.wait_condition(
        "Degraded",
        "PodsRefused",
        &["data-db-1", "requests.storage"],
    )?;
    cluster.delete()?;
    kubectl.run(&format!("delete namespace {NAMESPACE} --wait=false"))
}

/// Without the key of its CA, a certificate cannot get a new name.
pub fn delete_ca(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "no-ca");
    cluster.apply_and_wait(1, &json!({}))?;
    cluster.kubectl.run("delete secret no-ca-ca")?;
    cluster.wait_condition(
        "TLSReady",
        "AuthorityChanging",
        &["Secret no-ca-ca", "clients must load"],
    )?;
    let events = "events --field-selector=reason=AuthorityChanging,involvedObject.name=no-ca";
    cluster
        .kubectl
        .wait_field(events, "{.items[*].type}", |kinds| {
            kinds.contains("Warning")
        })?;
    cluster.patch(&json!({"tls": {"extraSANs": ["db.example.com"]}}))?;
    cluster.wait_condition("TLSReady", "NamesMissing", &["mainstay.dev/rotate-ca"])?;
    ensure!(
        !is_ready(&cluster.get()?),
        "the cluster is ready without the name"
    );
    cluster.annotate("rotate-ca", "now")?;
    cluster.wait_condition("TLSReady", "CertificatesValid", &[])?;
    cluster.wait_ready(1)?;
    cluster.delete()
}
