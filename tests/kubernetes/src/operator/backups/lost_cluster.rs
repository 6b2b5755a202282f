//! A cluster is lost, and a tool such as Flux applies its manifests again.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{BackupTest, CLAIM, back_up, files, on_volume};
use crate::objects::{custom_resource, restricted_namespace};
use crate::operator::cluster::{Cluster, condition};
use crate::operator::content::{self, Content};
use crate::operator::{plugin, s3};

const FOLDER: &str = "db";

/// Creates a cluster with keys, and a claim for its backups, in a new namespace.
fn create(parent: &BackupTest, namespace: &str) -> Result<BackupTest> {
    let kubectl = &parent.cluster.kubectl;
    kubectl.apply(&[restricted_namespace(namespace)])?;
    let cluster = Cluster::in_namespace(kubectl, namespace, "db");
    cluster.apply_and_wait(1, &json!({}))?;
    cluster.kubectl.apply(&[s3::claim(CLAIM)])?;
    content::fill(&cluster)?;
    Ok(BackupTest {
        content: Content::read(&cluster)?,
        cluster,
        volumes: parent.volumes.clone(),
    })
}

/// Finished jobs must not keep the claim from being deleted.
fn delete(test: &BackupTest) -> Result<()> {
    let (kubectl, namespace) = (&test.cluster.kubectl, &test.cluster.namespace);
    test.cluster.delete()?;
    kubectl.run(&format!("delete pvc {CLAIM} --timeout=90s"))?;
    kubectl.run(&format!("delete namespace {namespace} --wait=false"))
}

/// Waits for the refusal, and gives the consent that it names.
fn overrule_refusal(cluster: &Cluster, expected: &[&str]) -> Result<()> {
    cluster.wait_condition("Stalled", "BackupsFound", expected)?;
    let object = cluster.get()?;
    let message = condition(&object, "Stalled")["message"].as_str();
    let consent = message.and_then(|text| text.split_once("mainstay.dev/ignore-backups="));
    let (_, value) = consent.context("the refusal names no consent")?;
    cluster.annotate("ignore-backups", value)
}

/// `db-2` is down during a write and a backup, and then the other members lose their volumes.
pub fn recover_from_older_survivor(parent: &BackupTest) -> Result<()> {
    let test = create(parent, "older-survivor")?;
    let (cluster, kubectl) = (&test.cluster, &test.cluster.kubectl);
    cluster.apply_and_wait(3, &json!({}))?;
    cluster.pause()?;
    kubectl.run("scale statefulset db --replicas=2")?;
    kubectl.wait_deleted("pod db-2")?;
    content::put(cluster, "later", "only in the backup")?;
    let status = back_up(cluster, "newer", on_volume(FOLDER), "Retain")?;
    kubectl.run("scale statefulset db --replicas=0")?;
    kubectl.run("delete pvc data-db-0 data-db-1 --timeout=120s")?;
    cluster.patch(&json!({"paused": false}))?;
    cluster.wait_condition("QuorumLost", "VolumesLost", &[])?;
    let recoveries = cluster.get()?["status"]["recoveries"].to_string();
    cluster.annotate("recover-quorum", &recoveries)?;
    let file = status["path"].as_str().context("no path")?;
    overrule_refusal(cluster, &[file, "is newer than db-2"])?;
    cluster.wait_ready(3)?;
    test.content.compare(&Content::read(cluster)?)?;
    delete(&test)
}

/// The schedule keeps one backup. The empty cluster gets two.
pub fn create_again_empty(parent: &BackupTest) -> Result<()> {
    let test = create(parent, "created-again")?;
    let (cluster, kubectl) = (&test.cluster, &test.cluster.kubectl);
    // The test creates the backups of the schedule, so that it need not wait for its times.
    let spec = json!({"cluster": "db", "schedule": "0 0 29 2 *", "keep": 1, "destination": on_volume(FOLDER)});
    kubectl.apply(&[custom_resource("MainstayBackupSchedule", "nightly", &spec)])?;
    let take = |name: &str| {
        let status = back_up(cluster, name, on_volume(FOLDER), "Delete")?;
        kubectl.run(&format!("label mbk {name} mainstay.dev/schedule=nightly"))?;
        Ok::<_, anyhow::Error>(status["path"].as_str().context("no path")?.to_owned())
    };
    let good = take("nightly-1")?;
    cluster.delete()?;
    cluster.apply(1, &json!({}))?;
    overrule_refusal(cluster, &[&good, "restoreFrom"])?;
    cluster.wait_ready(1)?;
    take("nightly-2")?;
    let empty = take("nightly-3")?;
    kubectl.wait_deleted("mbk nightly-2")?;
    cluster.wait_resource(
        "mbs nightly",
        "the former cluster is reported",
        |schedule| {
            schedule["status"]["formerBackups"] == json!(["nightly-1"])
                && condition(schedule, "Ready")["reason"] == "ClusterReplaced"
        },
    )?;
    plugin::expect(cluster, "doctor", &["ClusterReplaced", "nightly-1"])?;
    let found = files(&test, CLAIM, FOLDER)?;
    ensure!(found == [good, empty], "the volume has {found:?}");
    let restored = Cluster::in_namespace(kubectl, &cluster.namespace, "restored");
    restored.apply_and_wait(
        1,
        &json!({"bootstrap": {"restoreFrom": {"backup": "nightly-1"}}}),
    )?;
    test.content.compare(&Content::read(&restored)?)?;
    restored.delete()?;
    delete(&test)
}

/// The schedule is in a later sync wave than its cluster, and nothing else names the destination.
pub fn apply_schedule_late(parent: &BackupTest) -> Result<()> {
    let test = create(parent, "late-schedule")?;
    let (cluster, kubectl) = (&test.cluster, &test.cluster.kubectl);
    let status = back_up(cluster, "former", on_volume(FOLDER), "Retain")?;
    let file = status["path"].as_str().context("no path")?;
    kubectl.run("delete mbk former --cascade=foreground")?;
    cluster.delete()?;
    cluster.apply_and_wait(1, &json!({}))?;
    let spec = json!({"cluster": "db", "schedule": "0 0 29 2 *", "destination": on_volume(FOLDER)});
    kubectl.apply(&[custom_resource("MainstayBackupSchedule", "nightly", &spec)])?;
    cluster.wait_condition("Ready", "BackupsFound", &[file, "has started empty"])?;
    cluster.annotate("ignore-backups", "always")?;
    cluster.wait_ready(1)?;
    delete(&test)
}

/// The backup comes back without status and annotations: first while its cluster waits for it, then beside a cluster with
/// other data. At last it comes back with its annotations.
pub fn apply_backup_again(parent: &BackupTest) -> Result<()> {
    let test = create(parent, "applied-again")?;
    let (cluster, kubectl) = (&test.cluster, &test.cluster.kubectl);
    let apply = || back_up(cluster, "first", on_volume(FOLDER), "Retain");
    let original = apply()?;
    let expect_same = |status: &Value| {
        for field in ["path", "sha256", "revision", "keys"] {
            ensure!(
                status[field] == original[field],
                "{field}: {status:#}\nwas {original:#}"
            );
        }
        Ok(())
    };
    let mut exported = kubectl.json("mbk first")?;
    kubectl.run("delete mbk first --cascade=foreground")?;
    cluster.delete()?;
    cluster.apply(
        1,
        &json!({"bootstrap": {"restoreFrom": {"backup": "first"}}}),
    )?;
    expect_same(&apply()?)?;
    cluster.wait_ready(1)?;
    test.content.compare(&Content::read(cluster)?)?;
    content::put(cluster, "later", "not in the backup")?;
    kubectl.run("delete mbk first --cascade=foreground")?;
    expect_same(&apply()?)?;
    kubectl.run("delete mbk first --cascade=foreground")?;
    exported["metadata"] =
        json!({"name": "first", "annotations": exported["metadata"]["annotations"]});
    kubectl.send("create -f -", &exported)?;
    let is_checked = |backup: &Value| backup["status"]["searchedAt"].is_string();
    expect_same(&kubectl.wait_json("the file is checked", "mbk first", is_checked)?["status"])?;
    let found = files(&test, CLAIM, FOLDER)?;
    ensure!(found.len() == 1, "the volume has {found:?}");
    delete(&test)
}
