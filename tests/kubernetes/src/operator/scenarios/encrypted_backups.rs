//! The key of a schedule encrypts all backups of its cluster in the same volume.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::objects::{self, custom_resource};
use crate::operator::backups::back_up;
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;
use crate::operator::{content, s3};

const NAMESPACE: &str = "encrypted";

pub fn run(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(&[objects::namespace(NAMESPACE)])?;
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    cluster.apply_and_wait(1, &json!({}))?;
    content::put(&cluster, "password", "secret")?;
    let volume = json!({"volume": {"claimName": "backups"}});
    cluster.kubectl.apply(&[s3::claim("backups")])?;
    let plain = back_up(&cluster, "plain", volume.clone(), "Retain")?;
    let spec = json!({
        "cluster": "db", "schedule": "@monthly", "destination": volume, "suspend": true,
        "continuous": {"encryptionKeySecret": {"name": "key"}},
    });
    cluster.kubectl.apply(&[
        objects::secret("key", json!({"key": "k".repeat(32)})),
        custom_resource("MainstayBackupSchedule", "nightly", &spec),
    ])?;
    let encrypted = back_up(&cluster, "encrypted", volume.clone(), "Retain")?;
    ensure!(
        encrypted["encryptionKeySecret"]["name"] == "key",
        "{encrypted:#}"
    );

    let keyless = Cluster::in_namespace(kubectl, NAMESPACE, "keyless");
    let from = json!({"at": volume, "path": encrypted["path"]});
    keyless.apply(1, &json!({"bootstrap": {"restoreFrom": {"from": from}}}))?;
    keyless.wait_until("the restore asks for the key", |it| {
        it["status"].to_string().contains("encryptionKeySecret")
    })?;
    keyless.delete()?;

    let mut with_key = volume;
    with_key["encryptionKeySecret"] = json!({"name": "key"});
    let old_file = json!({"from": {"at": with_key, "path": plain["path"]}});
    for (name, source) in [("new", json!({"backup": "encrypted"})), ("old", old_file)] {
        let copy = Cluster::in_namespace(kubectl, NAMESPACE, name);
        copy.apply_and_wait(1, &json!({"bootstrap": {"restoreFrom": source}}))
            .context(name)?;
        let value = Etcdctl::open(&copy)?.run(&["get", "password", "--print-value-only"])?;
        ensure!(value.trim() == "secret", "{name} has {value:?}");
        copy.delete()?;
    }
    cluster.delete()?;
    kubectl.run(&format!("delete namespace {NAMESPACE} --wait=false"))
}
