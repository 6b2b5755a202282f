//! A lost cluster comes back from its backup under its own name, and no restore issues a revision twice.

use anyhow::{Result, ensure};
use serde_json::json;

use super::backups::back_up;
use super::cluster::{Cluster, expect_same_pods};
use super::content::{self, Content};
use super::{plugin, s3, times};
use crate::expect::expect_error;
use crate::kubectl::Kubectl;
use crate::objects::custom_resource;

const CLAIM: &str = "phoenix-backups";
const BACKUP: &str = "phoenix-good";
const MISSING_BACKUP: &str = "phoenix-missing";

pub fn run(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "phoenix");
    cluster.apply_and_wait(3, &json!({}))?;
    content::put(&cluster, "kept", "in the backup")?;
    let backed_up = Content::read(&cluster)?;
    kubectl.apply(&[s3::claim(CLAIM)])?;
    back_up(
        &cluster,
        BACKUP,
        json!({"volume": {"claimName": CLAIM}}),
        "Retain",
    )?;
    let manifest = tempfile::NamedTempFile::new()?;
    let spec = cluster.get()?["spec"].take();
    std::fs::write(
        &manifest,
        custom_resource("MainstayCluster", cluster.name, &spec).to_string(),
    )?;
    let filename = format!("--filename={}", manifest.path().display());
    let restore = |arguments: &[&str]| {
        plugin::run(
            &cluster,
            "restore",
            &[&["--backup", BACKUP], arguments].concat(),
        )
    };
    let mut issued = write_more(&cluster)?;
    let mut expect_restored = |what: &'static str| -> Result<()> {
        times::record(what, cluster.wait_ready(3)?);
        let restored = Content::read(&cluster)?;
        backed_up.compare(&restored)?;
        ensure!(
            restored.revision > issued,
            "revision {} was issued before, up to {issued}",
            restored.revision
        );
        content::expect_compacted(&cluster, issued)?;
        issued = write_more(&cluster)?;
        Ok(())
    };

    cluster.delete()?;
    expect_error(restore(&[]), "its spec and quota are unknown")?;
    restore(&[&filename])?;
    expect_restored("restore a lost cluster")?;
    ensure!(
        cluster.get()?["spec"]["quota"] == spec["quota"],
        "the quota has changed"
    );

    keep_data_without_backup(&cluster)?;
    let id = cluster.get()?["status"]["clusterID"].take();
    expect_error(restore(&[]), "add --replace-data")?;
    restore(&["--replace-data", "--yes"])?;
    expect_restored("replace the data of a cluster")?;
    ensure!(
        cluster.get()?["status"]["clusterID"] != id,
        "the cluster has kept its id"
    );

    cluster.patch(&json!({"bootstrap": null, "storage": {"whenDeleted": "Retain"}}))?;
    cluster.delete_except("persistentvolumeclaim")?;
    expect_error(restore(&[&filename]), "add --replace-data")?;
    restore(&[&filename, "--replace-data", "--yes"])?;
    expect_restored("replace the volumes of a deleted cluster")?;

    cluster.delete()?;
    kubectl.run(&format!(
        "delete mbk {BACKUP} {MISSING_BACKUP} --timeout=120s"
    ))?;
    kubectl.run(&format!("delete pvc {CLAIM} --wait=false"))
}

/// Makes a write that no backup has. Returns the newest revision.
fn write_more(cluster: &Cluster) -> Result<i64> {
    content::put(cluster, "lost", "after the backup")?;
    Ok(Content::read(cluster)?.revision)
}

/// The file of a complete backup is gone. The restore fails, and no member stops.
fn keep_data_without_backup(cluster: &Cluster) -> Result<()> {
    let (before, pods) = (Content::read(cluster)?, cluster.pods()?);
    back_up(
        cluster,
        MISSING_BACKUP,
        json!({"volume": {"claimName": CLAIM}}),
        "Retain",
    )?;
    let backup = format!("mbk {MISSING_BACKUP} --subresource=status");
    cluster
        .kubectl
        .patch(&backup, &json!({"status": {"path": "nowhere.db"}}))?;
    plugin::run(
        cluster,
        "restore",
        &["--backup", MISSING_BACKUP, "--replace-data", "--yes"],
    )?;
    cluster.wait_condition("Degraded", "RestoreFailed", &["nowhere.db"])?;
    cluster.kubectl.run(&format!(
        "annotate msc {} mainstay.dev/replace-data-",
        cluster.name
    ))?;
    cluster.wait_ready(3)?;
    ensure!(
        Content::read(cluster)? == before,
        "the old data has changed"
    );
    expect_same_pods(&pods, &cluster.pods()?)
}
