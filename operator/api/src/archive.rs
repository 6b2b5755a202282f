//! Continuous backup: the settings and the state of a schedule's archive, and the target of a restore from it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::NameSchema;

/// The type of a schedule's condition that says whether its archiver works.
pub const ARCHIVING: &str = "Archiving";

/// The folder of a cluster's archive, below the path or prefix of the destination. It has no uid, so a schedule
/// that is created again continues the same archive.
pub fn path(namespace: &str, cluster: &str) -> String {
    format!("archives/{namespace}/{cluster}")
}

/// Copies every write of the cluster to the destination within seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ContinuousSpec {
    /// How far back a restore can go, in hours or days: `36h`, `30d`. Default: `7d`.
    #[serde(default = "default_retention")]
    #[schemars(length(max = 5), regex(pattern = "^[1-9][0-9]{0,3}[hd]$"))]
    pub retention: String,
    /// The same as `destination.encryptionKeySecret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key_secret: Option<KeySecret>,
}

fn default_retention() -> String {
    "7d".to_owned()
}

/// A Secret of the same namespace whose entry `key` has at least 32 random characters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeySecret {
    /// Name of the Secret.
    #[schemars(with = "NameSchema")]
    pub name: String,
}

impl KeySecret {
    pub const KEY: &str = "key";
}

/// What the archiver has last reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchiveStatus {
    /// The folder of the archive, below the path or prefix of the destination.
    pub path: String,
    /// The history that is being written. After a restore, a loss of writes or a change of the key, another one begins.
    pub timeline: String,
    /// Why this timeline began.
    pub reason: String,
    /// When the archiver last missed writes, because a store had compacted them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap_at: Option<Time>,
    /// The first time that can be restored in this timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<Time>,
    /// The last time that can be restored. The archive is ahead of this field by up to a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
    /// The last revision of the default store that can be restored.
    pub revision: i64,
    /// The number of stores whose newest state cannot be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrestorable_stores: Option<i64>,
    /// When the archiver last read the newest state of all stores from the archive. It does so at its start and once a day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified_at: Option<Time>,
    /// The number of damaged or missing files that it has met then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damaged_files: Option<i64>,
    /// Only the archiver has the last writes, because it can neither store them nor reach the cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub holds_last_writes: bool,
}

/// A state in an archive. Without `time` and `revision`, it is the newest one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, kube::KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.time) || !has(self.revision)").message("set either time or revision"))]
#[serde(rename_all = "camelCase")]
pub struct ArchiveSource {
    /// Name of the `MainstayBackupSchedule` in the same namespace that has written the archive. If it no longer
    /// exists, name the folder of the archive in `restoreFrom.from` instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub schedule: Option<String>,
    /// The state at this time, with a zone: `2026-03-01T14:30:00Z`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub time: Option<String>,
    /// The state after this revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub revision: Option<i64>,
    /// The timeline, if several have the target. The error of the restore lists them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = "^[-0-9A-Za-z]+$"))]
    pub timeline: Option<String>,
    /// Restore even if the archive does not know the users and roles at the target. A deleted user may then be back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_older_users: bool,
    /// Restore a store that lacks the target at its last complete state, or leave it out if it has none. The cluster's
    /// event `RestoreDiffers` names them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_older_stores: bool,
    /// Stores to leave out, by their names in the cluster: `<namespace>.<name>`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 2000),
        inner(length(min = 1, max = 128), regex(pattern = "^[-.0-9a-z]+$"))
    )]
    pub without_stores: Vec<String>,
    /// The key of an encrypted archive. Default: that of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key_secret: Option<KeySecret>,
}
