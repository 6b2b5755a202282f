//! The operator is uninstalled, installed for a single namespace, and then for all namespaces.

use anyhow::{Result, ensure};
use mainstay_harness::command;
use serde_json::json;

use super::deletion;
use crate::objects::restricted_namespace;
use crate::operator::cluster::{Cluster, expect_same_pods, is_ready};
use crate::operator::install::{ACCOUNT, Release};
use crate::operator::times;

/// The namespace that the operator manages while it is installed for a single one.
const TEAM: &str = "team";

/// Clusters continue to work without the operator. When the operator is installed for one namespace,
/// it manages clusters there and has no permissions elsewhere. When it is installed for all namespaces
/// again, it continues to manage the existing clusters without restarting their pods.
pub fn reinstall(cluster: &Cluster, release: &Release) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let deleted = Cluster::new(kubectl, "deleted");
    deleted.apply_and_wait(1, &json!({}))?;
    let before = cluster.pods()?;
    release.uninstall()?;
    deletion::delete_without_operator(&deleted)?;
    kubectl.apply(&[restricted_namespace(TEAM)])?;
    release.apply_chart(&format!("install --set=watchNamespaces={{{TEAM}}}"))?;
    release.wait_ready()?;
    check_permissions(cluster)?;
    let team = Cluster::in_namespace(kubectl, TEAM, "db");
    let took = team.apply_and_wait(1, &json!({}))?;
    let what = "operator for one namespace: create a cluster to 1/1 ready";
    times::record(what, took);
    let is_unchanged = is_ready(&deleted.get()?);
    ensure!(is_unchanged, "a cluster in another namespace has changed");
    team.delete()?;
    release.apply_chart("upgrade")?;
    release.wait_ready()?;
    deletion::wait_deletion_finished(&deleted)?;
    cluster.wait_ready(3)?;
    expect_same_pods(&before, &cluster.pods()?)
}

/// Asks the API server for the operator's permissions. The operator must have permissions only in
/// the namespace that it manages.
fn check_permissions(cluster: &Cluster) -> Result<()> {
    for (namespace, expected) in [(TEAM, "yes"), ("default", "no")] {
        let kubectl = cluster.kubectl.in_namespace(namespace);
        for request in ["list secrets", "delete pods", "list msc"] {
            let mut ask = kubectl.command(&format!("auth can-i {request} {ACCOUNT}"));
            // kubectl also exits with an error if the answer is no.
            let answer = command::run(&mut ask, "")?.stdout;
            ensure!(
                answer.trim() == expected,
                "may the operator {request} in {namespace}? {answer:?} instead of {expected:?}"
            );
        }
    }
    Ok(())
}
