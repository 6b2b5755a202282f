//! The API server refuses the StatefulSet that a spec describes. The cluster keeps its former pod template, and
//! the operator still manages the cluster: for example, it can stop the pods.

use anyhow::Result;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::operator::cluster::Cluster;

/// The cluster can hibernate while its pod template is refused. After the user has corrected the spec and ended
/// the hibernation, the cluster is ready.
pub fn hibernate(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "refused");
    cluster.apply_and_wait(1, &json!({}))?;
    // The API server accepts this annotation name in the MainstayCluster, but refuses it in the StatefulSet.
    let annotations = json!({"not valid": "x"});
    cluster.patch(&json!({"podTemplate": {"annotations": annotations}}))?;
    let expected = ["StatefulSet refused", "not valid"];
    cluster.wait_condition("Degraded", "ApplyFailed", &expected)?;
    cluster.patch(&json!({"hibernated": true}))?;
    cluster.kubectl.wait_deleted(&cluster.all("pods"))?;
    cluster.patch(&json!({"hibernated": false, "podTemplate": null}))?;
    cluster.wait_ready(1)?;
    cluster.delete()
}
