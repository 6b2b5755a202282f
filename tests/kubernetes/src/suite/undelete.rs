//! Follows `docs/usage.md#bring-a-deleted-namespace-back` with the datastore of the node.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::{command, manual};
use serde_json::json;
use xtask::paths;

use crate::cgroup;
use crate::node::Node;
use crate::objects::{core_object, restricted_pod, secret};

/// The datastore listens only within the node.
const PROGRAMS: &str = r#"
mainstay() { nsenter --net --target "$NODE" "$MAINSTAY" "$@" --endpoints https://127.0.0.1:2379 --cacert "$PKI/ca.crt" --cert "$PKI/datastore.crt" --key "$PKI/datastore.key"; }
kubectl() { "$KUBECTL" "$@"; }
"#;

pub fn check(node: &Node) -> Result<()> {
    let kubectl = node.kubectl.in_namespace("shop");
    let container = json!({
        "name": "web", "image": "mainstay.invalid/busybox:1", "imagePullPolicy": "Never",
        "command": ["/bin/sh", "-c", "trap exit TERM; sleep 1000 & wait"],
        "envFrom": [{"secretRef": {"name": "word"}}, {"configMapRef": {"name": "prices"}}],
    });
    let labels = json!({"app": "web"});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": restricted_pod(container, json!([]))}});
    kubectl.run("create namespace shop")?;
    kubectl.apply(&[
        secret("word", json!({"WORD": "no"})),
        core_object("ConfigMap", "prices", "data", json!({"PRICE": "7"})),
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}),
    ])?;
    let wait_for_pod = || {
        kubectl.wait_field("deployment web", "{.status.readyReplicas}", |count| {
            count == "1"
        })
    };
    wait_for_pod()?;
    kubectl.run("delete namespace shop --wait=false")?;
    kubectl.wait_deleted("namespace shop")?;

    let blocks = manual::blocks(
        &paths::read_page("docs/usage.md#bring-a-deleted-namespace-back")?,
        "sh",
    );
    let [find, bring_back] = blocks.as_array().context("the page has other commands")?;
    let history = shell(node, find)?;
    let (before, _) = history
        .split_once("deletionTimestamp")
        .context("the history has no deletion")?;
    let revision = before
        .lines()
        .rev()
        .find_map(|line| line.split(' ').next()?.parse::<u64>().ok())
        .context("no revision")?;
    shell(node, &format!("REVISION={revision}\n{bring_back}"))?;
    wait_for_pod()?;
    let variables = kubectl.output("exec deployment/web -- env")?;
    ensure!(
        variables.contains("WORD=no") && variables.contains("PRICE=7"),
        "{variables}"
    );
    let objects = kubectl
        .json("namespace/shop deployment/web secret/word configmap/prices")?
        .to_string();
    ensure!(!objects.contains("deletionTimestamp"), "{objects}");
    Ok(())
}

fn shell(node: &Node, script: &str) -> Result<String> {
    let mut bash = Command::new("bash");
    bash.args(["-euo", "pipefail", "-c", &format!("{PROGRAMS}{script}")]);
    bash.env(
        "NODE",
        cgroup::Group::cluster()
            .first_process()?
            .context("the node has no process")?
            .to_string(),
    );
    bash.env("MAINSTAY", paths::debug_program("mainstay")?)
        .env("PKI", node.folder.join("pki"));
    command::output(
        bash.env("KUBECTL", &node.kubectl.program)
            .env("KUBECONFIG", &node.kubectl.kubeconfig),
    )
}
