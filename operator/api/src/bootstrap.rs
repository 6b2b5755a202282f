//! The initial data of a new cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::archive::ArchiveSource;
use crate::backup::Destination;
use crate::name_schema::NameSchema;

/// The initial data of a new cluster. By default it is empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapSpec {
    /// Continue with the volumes of a deleted cluster that had the same name and namespace. All keys, users and
    /// revisions are kept. If there are no such volumes, this field has no effect, so you can leave it set. If there are
    /// such volumes, the cluster uses them instead of `restoreFrom`. Default: `false`.
    #[serde(default)]
    pub adopt_volumes: bool,
    /// Start with the content of a backup. This field never replaces existing data by itself, so you can leave it set or remove
    /// it when the cluster has formed. To replace existing data, use `kubectl mainstay restore --replace-data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<RestoreSource>,
}

/// The backup to restore. Set exactly one of `backup`, `from` and `archive.schedule`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, kube::KubeSchema)]
#[x_kube(validation = Rule::new("[has(self.backup), has(self.from), has(self.archive) && has(self.archive.schedule)].exists_one(given, given)")
    .message("set exactly one of restoreFrom.backup and restoreFrom.from, or restoreFrom.archive.schedule"))]
#[x_kube(validation = Rule::new("!has(self.backup) || !has(self.archive)")
    .message("a backup has no archive: name a schedule, or the folder of the archive in restoreFrom.from"))]
#[x_kube(validation = Rule::new("!has(self.standby) || !self.standby || !has(self.archive)")
    .message("a standby needs the revisions of its source, but a restore from an archive raises them: use a backup"))]
#[serde(rename_all = "camelCase")]
pub struct RestoreSource {
    /// Name of a `MainstayBackup` in the same namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub backup: Option<String>,
    /// Location of a snapshot file. Files of `etcdctl snapshot save` work too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<SnapshotRef>,
    /// A second or a revision of a continuous backup. With this field, `from` is the folder of the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveSource>,
    /// Start a new cluster as a standby for a live migration: it keeps the revisions of the backup, and refuses clients until
    /// `kubectl mainstay migrate switch` opens it. A later change of this field neither opens nor closes the cluster.
    /// The backup of a standby always gives a standby. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
}

/// Location of a snapshot file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotRef {
    /// Volume or bucket that contains the file.
    pub at: Destination,
    /// Path of the file in the volume, or its name in the bucket.
    #[schemars(length(min = 1, max = 512))]
    pub path: String,
    /// Only in the operator's record: `path` is the folder of an archive, and this is the state to restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub archive: Option<ArchiveSource>,
    /// Only in the operator's record: the file is in a volume that one node at a time can use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(skip)]
    pub for_one_node: bool,
}
