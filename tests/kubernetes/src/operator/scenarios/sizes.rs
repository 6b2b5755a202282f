//! A typing error in `storage.size`.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::objects;
use crate::operator::cluster::{Cluster, expect_same_pods};

/// A ResourceQuota refuses the size. The member keeps its pod and its quota, and the size can be set back.
pub fn take_back(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::in_namespace(kubectl, "wrong-size", "typo");
    kubectl.apply(&[objects::namespace(&cluster.namespace)])?;
    let limit = json!({"hard": {"requests.storage": "10Gi"}});
    cluster.kubectl.apply(&[objects::core_object(
        "ResourceQuota",
        "storage",
        "spec",
        limit,
    )])?;
    cluster.apply_and_wait(1, &json!({}))?;
    let pods = cluster.pods()?;
    cluster.apply(1, &json!({"storage": {"size": "256Ti"}, "quota": "250Gi"}))?;
    cluster.wait_condition("Degraded", "GrowthRefused", &["exceeded quota"])?;
    let args = cluster.field(
        "statefulset",
        cluster.name,
        "{.spec.template.spec.containers[0].args}",
    )?;
    ensure!(
        args.contains(&format!("--quota-backend-bytes={}\"", 250 << 20)),
        "{args}"
    );
    cluster.apply_and_wait(1, &json!({}))?;
    expect_same_pods(&pods, &cluster.pods()?)?;
    cluster.delete()
}
