//! `MainstayBackup`: one snapshot of a cluster. `destination.rs` defines where snapshots are stored,
//! `schedule.rs` defines regular backups.

mod destination;
mod schedule;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::{NAME_MAX, NameSchema, name_length};

pub use destination::{
    AzureDestination, BucketSecret, Credentials, Destination, GcsDestination, S3Destination,
    VolumeDestination,
};
pub use schedule::{
    MainstayBackupSchedule, MainstayBackupScheduleSpec, MainstayBackupScheduleStatus,
    RestoreDrillSpec,
};

/// One snapshot of a cluster, taken once and verified by a restore.
#[derive(Clone, Debug, PartialEq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "mainstay.dev",
    version = "v1alpha1",
    kind = "MainstayBackup",
    plural = "mainstaybackups",
    shortname = "mbk",
    category = "mainstay",
    namespaced,
    status = "MainstayBackupStatus",
    derive = "PartialEq",
    doc = "One snapshot of a MainstayCluster, taken once and verified by a restore into a scratch directory.",
    printcolumn(name = "CLUSTER", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "PHASE", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "REVISION", type_ = "integer", json_path = ".status.revision"),
    printcolumn(name = "SIZE", type_ = "integer", json_path = ".status.bytes"),
    printcolumn(
        name = "AGE",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    validation = name_length(NAME_MAX)
)]
#[x_kube(validation = Rule::new("self == oldSelf").message("a backup is taken once: its spec cannot be changed"))]
#[serde(rename_all = "camelCase")]
pub struct MainstayBackupSpec {
    /// Name of the `MainstayCluster` in the same namespace.
    #[schemars(with = "NameSchema", length(max = 40))]
    pub cluster: String,
    /// Where the snapshot is stored.
    pub destination: Destination,
    /// What happens to the file when this resource is deleted. Default: `Retain`.
    #[serde(default = "retain")]
    pub when_deleted: crate::storage::Retention,
}

fn retain() -> crate::storage::Retention {
    crate::storage::Retention::Retain
}

/// State of a backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MainstayBackupStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Progress of the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<BackupPhase>,
    /// Name of the file in the folder of the volume, or below the prefix of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Revision of the cluster's store that the snapshot contains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Size of the file in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// SHA-256 of the file, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// Number of keys that a restore of the file has found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<i64>,
    /// When the backup started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// When the backup was verified, or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// What the backup waits for or why it failed, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// `Complete`: true once the file is stored and verified.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// Progress of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BackupPhase {
    /// The backup waits; the message says why.
    Pending,
    /// The job takes, stores and verifies the snapshot.
    #[serde(alias = "Verifying")]
    Running,
    /// The file is stored and verified.
    Complete,
    /// The job failed; the message says why.
    Failed,
}
