//! The operator is uninstalled, installed for a single namespace, and then for all namespaces.

use anyhow::{Result, ensure};
use mainstay_harness::command;
use serde_json::json;

use super::deletion;
use crate::objects::restricted_namespace;
use crate::operator::cluster::{Cluster, expect_same_pods, is_ready};
use crate::operator::install::{AS_OPERATOR, Release};
use crate::operator::times;

/// The namespace that the operator manages while it is installed for a single namespace.
const TEAM: &str = "team";

/// Clusters continue to work without the operator. When the operator is installed for one namespace,
/// it manages clusters there and has no permissions elsewhere. When it is installed for all namespaces
/// again, it continues to manage the existing clusters without restarting their pods.
pub fn reinstall(cluster: &Cluster, release: &Release) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let cluster_to_delete = Cluster::new(kubectl, "deleted");
    cluster_to_delete.apply_and_wait(1, &json!({}))?;
    let before = cluster.pods()?;
    release.uninstall()?;
    deletion::delete_without_operator(&cluster_to_delete)?;
    kubectl.apply(&[restricted_namespace(TEAM)])?;
    release.apply_chart(&format!("install --set=watchNamespaces={{{TEAM}}}"))?;
    release.wait_ready()?;
    check_permissions(cluster)?;
    let team_cluster = Cluster::in_namespace(kubectl, TEAM, "db");
    let took = team_cluster.apply_and_wait(1, &json!({}))?;
    let what = "operator for one namespace: create a cluster, until 1/1 are ready";
    times::record(what, took);
    // The operator does not manage the namespace of this cluster now, so it must not continue the deletion.
    let is_unchanged = is_ready(&cluster_to_delete.get()?);
    ensure!(is_unchanged, "a cluster in another namespace has changed");
    team_cluster.delete()?;
    release.apply_chart("upgrade")?;
    release.wait_ready()?;
    deletion::wait_deletion_finished(&cluster_to_delete)?;
    cluster.wait_ready(3)?;
    expect_same_pods(&before, &cluster.pods()?)
}

/// Asks the API server for the operator's permissions. The operator must have permissions only in
/// the namespace that it manages.
fn check_permissions(cluster: &Cluster) -> Result<()> {
    for (namespace, expected) in [(TEAM, "yes"), ("default", "no")] {
        let kubectl = cluster.kubectl.in_namespace(namespace);
        for request in ["list secrets", "delete pods", "list msc"] {
            let mut can_i = kubectl.command(&format!("auth can-i {request} {AS_OPERATOR}"));
            // Ignore the exit status: kubectl exits with an error if the answer is no.
            let answer = command::run(&mut can_i, "")?.stdout;
            ensure!(
                answer.trim() == expected,
                "may the operator {request} in {namespace}? {answer:?} instead of {expected:?}"
            );
        }
    }
    Ok(())
}
