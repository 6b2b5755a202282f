//! The volumes of the members.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::NameSchema;

/// A restore needs this many times the size of the restored data besides the file: also for what the member writes meanwhile.
const RESTORED_COPIES: u64 = 2;
/// A storage class with this provisioner creates no volumes: an administrator must create them.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

/// What a backup takes on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupSize {
    pub file: u64,
    /// The data directory that a restore of the file creates.
    pub restored: u64,
}

impl BackupSize {
    /// The size of a volume on which the backup can be restored.
    pub fn space(self) -> u64 {
        let for_data = self.restored.saturating_mul(RESTORED_COPIES);
        self.file.saturating_add(for_data)
    }
}

impl crate::MainstayClusterSpec {
    /// Like [`BackupSize::space`], for any backup of this cluster. Values may not compress at all. But the data that a member
    /// holds fits into its volume, and compresses as well in a backup.
    pub fn restore_space(&self) -> u64 {
        let bytes = self.quota_bytes().min(self.storage.max_bytes());
        BackupSize {
            file: bytes,
            restored: bytes,
        }
        .space()
    }
}

/// What happens to data that is no longer used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Retention {
    /// The operator keeps it.
    Retain,
    /// The operator deletes it.
    Delete,
}

/// The volume of each member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.maxSize) || quantity(self.maxSize).compareTo(quantity(self.size)) >= 0")
    .message("storage.maxSize must not be below storage.size"))]
#[serde(rename_all = "camelCase")]
pub struct StorageSpec {
    /// Size of each volume: an integer with Ki, Mi, Gi, Ti, k, M, G or T. Default: 8Gi. You can increase the size if the
    /// storage class allows that. Volumes cannot shrink, but you can take back a size that they have not reached.
    #[serde(default = "default_size")]
    #[schemars(
        length(max = 20),
        regex(pattern = "^[1-9][0-9]*(Ki|Mi|Gi|Ti|k|M|G|T)?$")
    )]
    pub size: String,
    /// Let the volumes grow automatically up to this size. When one of them has less than 20% of its space left, or a
    /// member has run out of space, all of them double their size. By default they do not grow automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 20),
        regex(pattern = "^[1-9][0-9]*(Ki|Mi|Gi|Ti|k|M|G|T)?$")
    )]
    pub max_size: Option<String>,
    /// Storage class of the volumes. Default: the default class of the Kubernetes cluster. This field cannot be changed after
    /// the Mainstay cluster has formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub storage_class_name: Option<String>,
    /// Storage class of the temporary volumes on which backups are verified. By default, a backup job that needs at most 8Gi of
    /// temporary space uses the disk of its node, and a job that needs more uses a volume of `storageClassName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<NameSchema>")]
    pub scratch_storage_class_name: Option<String>,
    /// Additional labels for the PersistentVolumeClaims. If you remove one here, it stays on existing claims. The operator's
    /// own labels are reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = {"type": "string", "maxLength": 63, "pattern": crate::scheduling::LABEL_VALUE}))]
    #[x_kube(validation = crate::scheduling::reserved_labels())]
    pub labels: BTreeMap<String, String>,
    /// What happens to the volumes when the cluster is deleted. Default: `Retain`.
    #[serde(default = "retain")]
    pub when_deleted: Retention,
    /// What happens to the volume of a member that is removed because `replicas` was reduced. Default: `Delete`.
    #[serde(default = "delete")]
    pub when_scaled: Retention,
}

fn default_size() -> String {
    "8Gi".to_owned()
}

fn retain() -> Retention {
    Retention::Retain
}

fn delete() -> Retention {
    Retention::Delete
}

impl Default for StorageSpec {
    fn default() -> StorageSpec {
        StorageSpec {
            size: default_size(),
            max_size: None,
            storage_class_name: None,
            scratch_storage_class_name: None,
            labels: BTreeMap::new(),
            when_deleted: retain(),
            when_scaled: delete(),
        }
    }
}

impl StorageSpec {
    /// `size` in bytes; 0 if the text is invalid, which the CRD prevents.
    pub fn bytes(&self) -> u64 {
        crate::quantity::bytes(&self.size).unwrap_or(0)
    }

    /// The size up to which the volumes may grow automatically, in bytes. At least `size`.
    pub fn max_bytes(&self) -> u64 {
        let max = self.max_size.as_deref().and_then(crate::quantity::bytes);
        max.unwrap_or(0).max(self.bytes())
    }
}
