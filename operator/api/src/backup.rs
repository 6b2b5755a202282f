//! `MainstayBackup`: one snapshot of a cluster. `destination.rs` defines where snapshots are stored,
//! `schedule.rs` defines regular backups.

mod destination;
mod pod;
mod schedule;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::archive::KeySecret;
use crate::name_schema::{NAME_MAX, NameSchema, name_length};

pub use destination::{
    AzureDestination, BucketSecret, Credentials, Destination, GcsDestination, S3AddressingStyle,
    S3Checksum, S3Destination, VolumeDestination,
};
pub use pod::BackupPodTemplate;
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
    /// Labels, annotations and resources of the pods that write, read and delete the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<BackupPodTemplate>,
}

fn retain() -> crate::storage::Retention {
    crate::storage::Retention::Retain
}

/// A pod often waits for a moment, for example for its volume. A longer wait is an obstacle.
const USUAL_WAIT: SignedDuration = SignedDuration::from_secs(30);

impl MainstayBackup {
    pub fn phase(&self) -> Option<BackupPhase> {
        self.status.as_ref()?.phase
    }

    /// The destination with the key that encrypts the file.
    pub fn destination_with_key(&self) -> Destination {
        let status = self.status.as_ref();
        let key = status.and_then(|status| status.encryption_key_secret.as_ref());
        self.spec.destination.or_key(key)
    }

    /// Whether the backup is complete or has failed.
    pub fn is_finished(&self) -> bool {
        matches!(
            self.phase(),
            Some(BackupPhase::Complete | BackupPhase::Failed)
        )
    }

    /// When the backup started, or else when it was created. A backup that was applied again is older than its resource.
    pub fn time(&self) -> Option<Timestamp> {
        let started_at = self
            .status
            .as_ref()
            .and_then(|status| status.started_at.as_ref());
        Some(started_at.or(self.metadata.creation_timestamp.as_ref())?.0)
    }

    /// Why the backup is stuck: it cannot be taken, or its file cannot be checked or deleted.
    pub fn obstacle(&self, now: Timestamp) -> Option<&str> {
        let is_stuck = match self.phase()? {
            BackupPhase::Pending | BackupPhase::Complete => true,
            BackupPhase::Running => self
                .time()
                .is_none_or(|time| now.duration_since(time) > USUAL_WAIT),
            BackupPhase::Failed => false,
        };
        self.status
            .as_ref()?
            .message
            .as_deref()
            .filter(|_| is_stuck)
    }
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
    /// If the destination names no key: that of a schedule of the cluster with the same volume or bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key_secret: Option<KeySecret>,
    /// Revision of the cluster's default store that the snapshot contains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Size of the unencrypted file in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Size in bytes of the data directory that a restore of the file has created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_bytes: Option<i64>,
    /// SHA-256 of the unencrypted file, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// Number of keys that a restore of the file has found in the default store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<i64>,
    /// Number of other stores that the restore has found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stores: Option<i64>,
    /// The cluster of which the snapshot was taken. Missing if the operator has found the file in the destination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<BackupSource>,
    /// When the operator looked in the destination for the file of an earlier backup with this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub searched_at: Option<Time>,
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

impl MainstayBackupStatus {
    /// `None` if it is unknown. The data of a plain file is at most as large as the file.
    pub fn size(&self) -> Option<crate::storage::BackupSize> {
        let is_plain = !self.path.as_ref()?.ends_with(".zst");
        let file = self.bytes?.unsigned_abs();
        let restored = self.restored_bytes.map(i64::unsigned_abs);
        let restored = restored.or(is_plain.then_some(file))?;
        Some(crate::storage::BackupSize { file, restored })
    }
}

/// The cluster at the time of a backup. A restore needs these values when the cluster is gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupSource {
    /// ID of the cluster, hexadecimal. A cluster that is created again, or restored, has another ID.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Version that the members ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// `replicas` of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i32>")]
    pub replicas: Option<u32>,
    /// The quota of the cluster, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<i64>,
    /// `storage.size` of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_size: Option<String>,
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
