//! The operator deletes the volumes of members, and never one with backups.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::objects::{self, custom_resource};
use crate::operator::backups::back_up;
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;
use crate::operator::{content, s3};

const NAMESPACE: &str = "backup-volume";
/// The claim also gets the labels of the members' claims, so only the end of its name tells it from them.
const CLAIM: &str = "data-db-backups";

pub fn outlive_cluster(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(&[objects::namespace(NAMESPACE)])?;
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    cluster.apply_and_wait(1, &json!({"storage": {"whenDeleted": "Delete"}}))?;
    content::put(&cluster, "key", "value")?;

    let spec = json!({"cluster": "db", "destination": {"volume": {"claimName": "data-db-0"}}});
    let backup = custom_resource("MainstayBackup", "on-member", &spec);
    let mut claim = s3::claim(CLAIM);
    let labels = cluster.field("pvc", "data-db-0", "{.metadata.labels}")?;
    claim["metadata"]["labels"] = serde_json::from_str(&labels)?;
    cluster.kubectl.apply(&[backup, claim])?;
    cluster
        .kubectl
        .wait_field("mbk on-member", "{.status.message}", |message| {
            message.contains("belongs to a member")
        })?;
    cluster.kubectl.run("delete mbk on-member")?;

    let volume = json!({"volume": {"claimName": CLAIM}});
    back_up(&cluster, "kept", volume, "Delete")?;
    cluster.delete_except(&format!("persistentvolumeclaim/{CLAIM}"))?;

    let copy = Cluster::in_namespace(kubectl, NAMESPACE, "copy");
    copy.apply_and_wait(
        1,
        &json!({"bootstrap": {"restoreFrom": {"backup": "kept"}}}),
    )?;
    let value = Etcdctl::open(&copy)?.run(&["get", "key", "--print-value-only"])?;
    ensure!(value.trim() == "value", "the copy has {value:?}");
    copy.delete()?;
    kubectl.run(&format!("delete namespace {NAMESPACE} --wait=false"))
}
