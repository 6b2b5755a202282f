//! Which nodes can use a volume, and how they mount it. The parameter `placement` of a StorageClass chooses that.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use k8s_openapi::api::core::v1::PersistentVolume;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::CSI_DRIVER;
use crate::folder::Folder;
use crate::workers::name::{WorkerName, ZONE_LABEL};

pub const PARAMETER: &str = "placement";
pub const ON_NODE: &str = "node";
pub const IN_ZONE: &str = "zone";

#[derive(Clone, Copy)]
pub enum Placement {
    /// All nodes see the files of this machine, so each can use the volume at any time.
    Anywhere,
    /// On the disk of this worker.
    Node(WorkerName),
    /// In the zone of this worker. Kubernetes attaches the volume to one node at a time.
    Zone(WorkerName),
}

impl Placement {
    /// `selected_node` is where the scheduler has put the first pod of the claim.
    pub fn of(class: &StorageClass, selected_node: Option<&str>) -> Result<Self> {
        let worker = || selected_node.context("the claim has no node")?.parse();
        let parameter = class.parameters.as_ref().and_then(|all| all.get(PARAMETER));
        match parameter.map(String::as_str) {
            None => Ok(Self::Anywhere),
            Some(ON_NODE) => worker().map(Self::Node),
            Some(IN_ZONE) => worker().map(Self::Zone),
            Some(other) => bail!("{PARAMETER} must be {ON_NODE} or {IN_ZONE}, not {other}"),
        }
    }

    /// The directory for a new volume with this name.
    pub fn directory(self, cluster: &Folder, volume: &str) -> Result<PathBuf> {
        Ok(match self {
            Self::Node(worker) => cluster.of_worker(worker)?.volumes().join(volume),
            Self::Anywhere | Self::Zone(_) => cluster.volumes().join(volume),
        })
    }

    /// The fields of the PersistentVolume's spec that say where the volume is.
    pub fn spec(self, volume: &str, directory: &Path) -> Value {
        let affinity = |label: &str, value: String| {
            let rule = json!({"key": label, "operator": "In", "values": [value]});
            json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}})
        };
        match self {
            Self::Anywhere => json!({"hostPath": {"path": directory, "type": "Directory"}}),
            Self::Node(worker) => json!({
                "local": {"path": directory},
                "nodeAffinity": affinity("kubernetes.io/hostname", worker.to_string()),
            }),
            Self::Zone(worker) => json!({
                "csi": {"driver": CSI_DRIVER, "volumeHandle": volume},
                "nodeAffinity": affinity(ZONE_LABEL, worker.zone.to_string()),
            }),
        }
    }
}

/// The directory of an existing volume.
pub fn directory_of(cluster: &Folder, volume: &PersistentVolume) -> PathBuf {
    match volume.spec.as_ref().and_then(|spec| spec.local.as_ref()) {
        Some(local) => PathBuf::from(&local.path),
        None => cluster.volumes().join(volume.name_any()),
    }
}
