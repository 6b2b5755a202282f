//! The chart refuses an upgrade only where Kubernetes would restart a member that the quorum needs.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use serde_json::json;

use super::chart;
use super::user::User;
use crate::kubernetes::Kubernetes;
use crate::programs::expect_error;

/// Whether that version has `MaxUnavailableStatefulSet` by default. Elsewhere `maxUnavailable` can be left from an earlier version.
const VERSIONS: &[(&str, bool)] = &[
    ("v1.34.3", false),
    ("v1.35.0", true),
    ("v1.35.3-eks-1a2b3c", true),
    ("v1.35.4-gke.100", false),
    ("v1.36.2", false),
    ("v1.37.0-gke.100", true),
    ("v1.38.1+k3s1", true),
];

pub fn check(shared: &Kubernetes) -> Result<()> {
    for has_gate in [false, true] {
        let gate = format!("--feature-gates=MaxUnavailableStatefulSet={has_gate}");
        let server = Kubernetes::start_with(Ipv4Addr::LOCALHOST.into(), &shared.helm, &[gate])?;
        let user = User::with_helm_3(&server, "rollouts")?;
        user.helm("install db", &chart()?, &[])?;
        let upgrade = |version| {
            let command = format!("template db --dry-run=server --kube-version={version}");
            user.helm(&command, &chart()?, &["logLevel=warn"])
        };
        set_ready(&user, [false, true, true])?;
        for (version, is_default) in VERSIONS {
            match has_gate && *is_default {
                true => upgrade(version).map(drop),
                false => expect_error(upgrade(version), &["db-mainstay-2 would end the quorum"]),
            }
            .with_context(|| format!("{version}, with the gate set to {has_gate}"))?;
        }
        // No version restarts a ready pod before this one.
        set_ready(&user, [true, true, false])?;
        upgrade(&"v1.34.3")?;
    }
    Ok(())
}

/// Plays the controller and the kubelet.
fn set_ready(user: &User<'_>, pods: [bool; 3]) -> Result<()> {
    let (server, namespace) = (user.server, user.namespace);
    let account =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}});
    server.apply(namespace, &[account])?;
    let set = server.get(namespace, "statefulset/db-mainstay")?;
    let template = &set["spec"]["template"]["spec"];
    let security = &template["containers"][0]["securityContext"];
    let container = json!({"name": "a", "image": "a", "securityContext": security});
    let spec = json!({"securityContext": template["securityContext"], "containers": [container]});
    for (ordinal, is_ready) in pods.into_iter().enumerate() {
        let name = format!("db-mainstay-{ordinal}");
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
        server.apply(namespace, &[pod])?;
        let status = if is_ready { "True" } else { "False" };
        let status = json!({"conditions": [{"type": "Ready", "status": status}]});
        server.patch_status(namespace, &format!("pod/{name}"), &status)?;
    }
    let ready = pods.into_iter().filter(|is_ready| *is_ready).count();
    let status = json!({"replicas": pods.len(), "readyReplicas": ready});
    server.patch_status(namespace, "statefulset/db-mainstay", &status)
}
