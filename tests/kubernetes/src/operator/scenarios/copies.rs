//! A drill copies the namespace of a cluster with a continuous backup.

use anyhow::{Context, Result, ensure};
use mainstay_harness::manual;
use serde_json::json;
use xtask::paths;

use super::manual::run_commands;
use crate::copy;
use crate::kubectl::Kubectl;
use crate::objects::restricted_namespace;
use crate::operator::cluster::{Cluster, expect_same_pods};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::s3;

const NAMESPACE: &str = "original";

pub fn run(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(&[restricted_namespace(NAMESPACE)])?;
    let original = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    original.apply_and_wait(3, &json!({}))?;
    archive(&original)?;
    let members = || Etcdctl::open(&original)?.run(&["member", "list"]);
    let before = members()?;
    let pods = original.pods()?;
    for (namespace, claims) in [("empty-copy", ""), ("full-copy", "pvc,")] {
        let objects = format!(
            "{claims}secret,configmap,service,statefulset,deployment --field-selector=metadata.name!=kube-root-ca.crt"
        );
        let drill = copy::namespace(&original.kubectl, &objects, namespace)?;
        if claims.is_empty() {
            drill.apply(&[s3::claim("backups")])?;
        }
        let log = format!("logs {}", drill.output("get deployment -o name")?.trim());
        drill.wait_until("the archiver refuses", &log, |log| {
            log.contains("is a copy from")
        })?;
        let cluster = Cluster::in_namespace(kubectl, namespace, "db");
        cluster.apply(3, &json!({"bootstrap": {"adoptVolumes": true}}))?;
        cluster.wait_condition(
            "Stalled",
            "VolumesFound",
            &["copies from the namespace original"],
        )?;
        kubectl.run(&format!("delete namespace {namespace}"))?;
        ensure!(members()? == before, "the members have changed");
        Etcdctl::open(&original)?.put("after", namespace)?;
    }
    expect_same_pods(&pods, &original.pods()?)?;
    kubectl.run(&format!("delete namespace {NAMESPACE}"))
}

fn archive(cluster: &Cluster) -> Result<()> {
    let page = paths::read_page("docs/kubernetes/backups.md#continuous-backup")?;
    let first = |language| {
        manual::blocks(&page, language)
            .into_iter()
            .next()
            .context("no block")
    };
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("nightly.yaml"), first("yaml")?)?;
    cluster.kubectl.apply(&[s3::claim("backups")])?;
    run_commands(cluster, folder.path(), &first("sh")?).map(drop)
}
