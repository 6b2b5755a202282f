//! The pod of a backup can run wherever the members of its cluster can.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::NAME;
use crate::kubectl::Kubectl;
use crate::objects::{core_object, restricted_namespace};
use crate::operator::cluster::Cluster;
use crate::operator::{backups, s3};

const NAMESPACE: &str = "with-quota";
const TAINT: &str = "dedicated=databases:NoSchedule";

/// A backup succeeds although the node has a taint and a ResourceQuota rejects pods without a memory limit.
pub fn check(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(&[restricted_namespace(NAMESPACE)])?;
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    let quota = json!({"hard": {"limits.memory": "4Gi"}});
    let quota = core_object("ResourceQuota", "memory", "spec", quota);
    cluster.kubectl.apply(&[quota])?;
    // The API server enforces the quota only after a controller has written the quota's status.
    let path = "{.status.hard}";
    let is_enforced = |limits: &str| !limits.is_empty();
    cluster
        .kubectl
        .wait_field("quota memory", path, is_enforced)?;
    kubectl.run(&format!("taint node {NAME} {TAINT}"))?;
    let result = create_and_back_up(&cluster);
    kubectl.run(&format!("taint node {NAME} {TAINT}-"))?;
    result?;
    cluster.delete()?;
    kubectl.run(&format!("delete namespace {NAMESPACE} --wait=false"))
}

fn create_and_back_up(cluster: &Cluster) -> Result<()> {
    let pull_secrets = json!([{"name": "registry"}]);
    let spec = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "scheduling": {"tolerations": [{"key": "dedicated", "operator": "Exists"}]},
        "image": {"pullSecrets": pull_secrets},
        "podTemplate": {"labels": {"team": "a"}, "securityContext": {"runAsUser": 1234, "fsGroup": 1234}},
    });
    cluster.apply_and_wait(1, &spec)?;
    back_up(cluster)?;
    // The node uses no registry and has a large disk, so a backup also succeeds without pull secrets and without
    // a size limit of its scratch volume. Therefore the test looks for these two settings in the pod's spec.
    let pods = cluster
        .kubectl
        .json("pods -l app.kubernetes.io/name=mainstay-backup")?;
    let pod = &pods["items"][0]["spec"];
    let has_settings = pods["items"][0]["metadata"]["labels"]["team"] == "a"
        && pod["securityContext"]["runAsUser"] == 1234;
    ensure!(
        has_settings,
        "the settings of podTemplate are missing: {pods}"
    );
    let has_pull_secrets = pod["imagePullSecrets"] == pull_secrets;
    ensure!(has_pull_secrets, "the pull secrets are missing: {pod}");
    let mut volumes = pod["volumes"].as_array().into_iter().flatten();
    let scratch = volumes.find_map(|volume| volume.get("emptyDir"));
    let scratch = scratch.context("the pod has no scratch volume")?;
    let has_limit = scratch["sizeLimit"].is_string();
    ensure!(has_limit, "the scratch volume has no size limit: {pod}");
    Ok(())
}

/// Takes a backup to a new volume and waits until it is verified.
pub fn back_up(cluster: &Cluster) -> Result<()> {
    cluster.kubectl.apply(&[s3::claim(backups::CLAIM)])?;
    backups::back_up(cluster, "once", backups::on_volume("once"), "Retain").map(drop)
}
