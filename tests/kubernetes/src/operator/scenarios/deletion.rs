//! Deleting clusters: volumes are retained and can be adopted, and deletion waits for the operator.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::operator::cluster::{Cluster, expect_same_pods};
use crate::operator::content::{self, Content};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::times;

/// The Kubernetes kind of the objects that remain after a cluster with `whenDeleted: Retain` was deleted.
const CLAIMS: &str = "persistentvolumeclaim";

/// The field `storage` of a spec.
fn when_deleted(policy: &str) -> Value {
    json!({"storage": {"whenDeleted": policy}})
}

/// With `whenDeleted: Retain`, the volume of a deleted cluster stays. A later cluster with the same name does not
/// use this volume. With `whenDeleted: Delete`, the volume is deleted, even if Kubernetes deletes the objects of the
/// cluster before the MainstayCluster itself (`--cascade=foreground`).
pub fn retain_volume(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "kept");
    let spec = when_deleted("Retain");
    cluster.apply_and_wait(1, &spec)?;
    Etcdctl::open(&cluster)?.put("kept", "on its volume")?;
    cluster.delete_except(CLAIMS)?;
    let read_volume = || cluster.field("pvc", "data-kept-0", "{.spec.volumeName}");
    let volume = read_volume()?;
    cluster.apply(1, &spec)?;
    let expected = ["data-kept-N (N = 0)", "adoptVolumes", "another name"];
    cluster.wait_condition("Degraded", "VolumesFound", &expected)?;
    // This cluster was never formed. Deleting it does not delete the old volume.
    cluster.delete_except(CLAIMS)?;
    ensure!(read_volume()? == volume, "the volume was replaced");
    cluster.apply(1, &spec)?;
    cluster.kubectl.run("delete pvc data-kept-0")?;
    cluster.wait_ready(1)?;
    let output = Etcdctl::open(&cluster)?.run(&["get", "kept"])?;
    if !output.trim().is_empty() {
        bail!("the new cluster has the data of the old one: {output}");
    }
    cluster.patch(&when_deleted("Delete"))?;
    let delete = "delete msc kept --timeout=180s --cascade=foreground";
    cluster.kubectl.run(delete)?;
    cluster.wait_deleted()
}

/// A new cluster adopts the volumes of a deleted one and has the same keys and revisions.
///
/// The old cluster starts with `whenDeleted: Delete`. One patch both pauses the cluster and sets `Retain`. When the old
/// cluster is then deleted, its volumes must stay. The test removes the operator's labels from two claims, so that
/// they look like claims that a user has created for volumes from another Kubernetes cluster. After the adoption,
/// the test deletes the operator's record, and the operator writes it again without restarting the members.
pub fn adopt_volumes(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "adopted");
    let kubectl = &cluster.kubectl;
    cluster.apply_and_wait(3, &when_deleted("Delete"))?;
    content::fill(&cluster)?;
    let before = Content::read(&cluster)?;
    let id = cluster.get()?["status"]["clusterID"].clone();
    cluster.patch(&json!({"paused": true, "storage": {"whenDeleted": "Retain"}}))?;
    cluster.delete_except(CLAIMS)?;
    let labels = ["name", "instance", "managed-by"].map(|key| format!("app.kubernetes.io/{key}-"));
    let labels = labels.join(" ");
    kubectl.run(&format!("label pvc data-adopted-0 data-adopted-1 {labels}"))?;

    let mut spec = when_deleted("Retain");
    spec["bootstrap"] = json!({"adoptVolumes": true});
    let took = cluster.apply_and_wait(3, &spec)?;
    times::record("adopt three volumes, until 3/3 are ready", took);
    // Claims without labels may be copies. If their logs end differently, one member is forced, and raises the revision.
    let adopted = Content::read(&cluster)?;
    if adopted != before {
        before.compare(&adopted)?;
    }
    let before = adopted;
    expect_unchanged(&cluster, &id, &before)?;

    let pods = cluster.pods()?;
    kubectl.run("delete configmap adopted-members")?;
    let get_record = "get configmap adopted-members";
    kubectl.wait_until("the record is written again", get_record, |_| true)?;
    cluster.wait_ready(3)?;
    expect_same_pods(&pods, &cluster.pods()?)?;
    expect_unchanged(&cluster, &id, &before)?;
    cluster.patch(&when_deleted("Delete"))?;
    adopt_objects_without_owner(&cluster, &spec)?;
    expect_unchanged(&cluster, &id, &before)?;
    cluster.patch(&when_deleted("Delete"))?;
    cluster.delete()
}

/// Deletes the cluster but orphans its objects. Its pods and volumes must stay, even with `whenDeleted: Delete`. The objects
/// then have no owner, as after a restore of the namespace with Velero. A new cluster with the same name must become their
/// owner. Without an owner, the objects would stay when the new cluster is deleted.
fn adopt_objects_without_owner(cluster: &Cluster, spec: &Value) -> Result<()> {
    let pods = cluster.pods()?;
    let delete = "delete msc adopted --cascade=orphan --timeout=180s";
    cluster.kubectl.run(delete)?;
    expect_same_pods(&pods, &cluster.pods()?)?;
    for object in [
        "configmap adopted-members",
        "secret adopted-ca",
        "service adopted-client",
    ] {
        let path = "{.metadata.ownerReferences[0].uid}";
        let owner = cluster.kubectl.field(object, path)?;
        ensure!(owner.is_empty(), "{object} has the owner {owner}");
    }
    cluster.apply_and_wait(3, spec).map(drop)
}

/// Returns an error if the cluster id or the content has changed.
fn expect_unchanged(cluster: &Cluster, id: &Value, before: &Content) -> Result<()> {
    let new_id = cluster.get()?["status"]["clusterID"].clone();
    ensure!(
        new_id == *id,
        "the cluster id has changed from {id} to {new_id}"
    );
    let is_same = Content::read(cluster)? == *before;
    ensure!(is_same, "keys or revisions have changed");
    Ok(())
}

/// Deletes a cluster while the operator is not installed. The cluster continues to serve requests.
pub fn delete_without_operator(cluster: &Cluster) -> Result<()> {
    let delete = format!("delete msc {} --wait=false", cluster.name);
    cluster.kubectl.run(&delete)?;
    let object = cluster.get()?;
    let deleted_at = &object["metadata"]["deletionTimestamp"];
    ensure!(deleted_at.is_string(), "the cluster is not being deleted");
    Etcdctl::open(cluster)?.put("key", "written after the deletion started")
}

/// Waits until the operator has finished the deletion.
pub fn wait_deletion_finished(cluster: &Cluster) -> Result<()> {
    let object = format!("msc {}", cluster.name);
    cluster.kubectl.wait_deleted(&object)?;
    cluster.wait_deleted()
}
