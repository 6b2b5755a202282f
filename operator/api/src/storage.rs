//! The volumes of the members.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_schema::NameSchema;

/// To restore a backup, a volume needs the size of the backup multiplied by this factor: space for the file, for the restored
/// data, and for what the member writes meanwhile.
pub const RESTORE_FACTOR: u64 = 3;
/// A storage class with this provisioner creates no volumes: an administrator must create them.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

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
