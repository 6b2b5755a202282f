//! `MainstayBackupSchedule`: regular backups of a cluster and regular tests that they can be restored.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BackupPodTemplate, Destination};
use crate::archive::{ArchiveStatus, ContinuousSpec};
use crate::name_schema::{LABEL_MAX, NameSchema, name_length};

/// Regular backups of a cluster.
#[derive(Clone, Debug, PartialEq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "mainstay.dev",
    version = "v1alpha1",
    kind = "MainstayBackupSchedule",
    plural = "mainstaybackupschedules",
    shortname = "mbs",
    category = "mainstay",
    namespaced,
    status = "MainstayBackupScheduleStatus",
    derive = "PartialEq",
    doc = "Regular backups of a MainstayCluster.",
    printcolumn(name = "CLUSTER", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "SCHEDULE", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "SUSPEND", type_ = "boolean", json_path = ".spec.suspend"),
    printcolumn(name = "LAST", type_ = "date", json_path = ".status.lastSuccessAt"),
    printcolumn(
        name = "READY",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "AGE",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    // The name of the schedule is the value of a label on each of its backups.
    validation = name_length(LABEL_MAX)
)]
#[x_kube(validation = Rule::new("!has(self.destination.encryptionKeySecret) || !has(self.continuous) || !has(self.continuous.encryptionKeySecret) || self.destination.encryptionKeySecret.name == self.continuous.encryptionKeySecret.name")
    .message("one key encrypts the backups and the archive: remove continuous.encryptionKeySecret"))]
#[serde(rename_all = "camelCase")]
#[serde(remote = "Self")] // See `legacy.rs`.
pub struct MainstayBackupScheduleSpec {
    /// Name of the `MainstayCluster` in the same namespace. It cannot be changed.
    #[schemars(with = "NameSchema", length(max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster cannot be changed: create another schedule"))]
    pub cluster: String,
    /// When backups start, in UTC. Either five fields of cron (minute, hour, day of month, month, day of week), or one
    /// of `@hourly`, `@daily`, `@weekly` and `@monthly`.
    #[schemars(
        length(min = 6, max = 128),
        regex(pattern = r"^(@hourly|@daily|@weekly|@monthly|\S+ \S+ \S+ \S+ \S+)$")
    )]
    pub schedule: String,
    /// Where the snapshots are stored.
    pub destination: Destination,
    /// Labels, annotations and resources of the pods that write, read and delete the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<BackupPodTemplate>,
    /// How many verified backups are kept. Older ones are deleted with their files. The backups of a former cluster
    /// with the same name are neither counted nor deleted. Default: 7.
    #[serde(default = "default_keep")]
    #[schemars(range(min = 1, max = 1000))]
    pub keep: u32,
    /// Start no further backups and no restore drills, and stop the archiver. If backups become due while this field is `true`, one backup
    /// starts when you set it to `false` again. Default: `false`.
    #[serde(default)]
    pub suspend: bool,
    /// Test regularly that the newest backup can still be restored. By default each backup is tested only once, right
    /// after it was stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_drill: Option<RestoreDrillSpec>,
    /// Also copy every write to the destination within seconds. Any second or revision can then be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<ContinuousSpec>,
}

impl MainstayBackupScheduleSpec {
    /// The destination with its key, which the spec can name in two fields.
    pub fn destination_with_key(&self) -> Destination {
        let continuous = self.continuous.as_ref();
        let key = continuous.and_then(|continuous| continuous.encryption_key_secret.as_ref());
        self.destination.or_key(key)
    }
}

/// Regular restores of the newest backup into a scratch directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreDrillSpec {
    /// When drills start, in the form of `spec.schedule`.
    #[schemars(
        length(min = 6, max = 128),
        regex(pattern = r"^(@hourly|@daily|@weekly|@monthly|\S+ \S+ \S+ \S+ \S+)$")
    )]
    pub schedule: String,
}

fn default_keep() -> u32 {
    7
}

/// State of a schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MainstayBackupScheduleStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// When the last backup started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_at: Option<Time>,
    /// When the last verified backup finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success_at: Option<Time>,
    /// When the next backup starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_at: Option<Time>,
    /// Names of the verified backups, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<String>,
    /// Those of `backups` that are of a former cluster with the same name. They stay until you delete them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_backups: Vec<String>,
    /// What is wrong with the last backup or restore drill, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// When the last restore drill finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_drill_at: Option<Time>,
    /// When the next restore drill starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_drill_at: Option<Time>,
    /// The archive of `spec.continuous`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveStatus>,
    /// `Ready`: true if the last backup that was due is verified. `Restorable`: the result of the last restore
    /// drill. `Archiving`: true while every write reaches the archive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}
