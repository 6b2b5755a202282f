//! The status of a cluster. Only the operator writes it.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::condition::{ConditionType, Reason};

/// State of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MainstayClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Summary for people. Programs should read `conditions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,
    /// Two numbers, such as `2/3`: the voting members that serve clients, and `spec.replicas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// Number of members, including learners.
    #[serde(default)]
    pub replicas: i32,
    /// Number of voting members that serve clients.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Label selector of the pods, for the scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// ID of the cluster, hexadecimal.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Name of the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Version that all pods run. During an update this is the previous version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Size of the largest database of all members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub db_size: Option<String>,
    /// The last `storage.size` that all volumes have reached. `storage.size` cannot be set below this size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub storage_size: Option<String>,
    /// The earliest date on which a certificate of the cluster expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates_until: Option<String>,
    /// While the CA for clients is being replaced: clients must load the new files of their Secrets before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reload_clients_before: Option<Time>,
    /// The annotation `mainstay.dev/recover-quorum` takes effect only if it contains this number. The number increases with
    /// each recovery, and also if a recovery was requested while a quorum served.
    #[serde(default)]
    pub recoveries: u32,
    /// Whether pods are being replaced because of a new version of the operator. Other clusters replace their pods
    /// for the new version only after this cluster is ready.
    #[serde(default)]
    pub operator_upgrade: bool,
    /// Whether all volumes belong to this cluster, so that `storage.whenDeleted: Delete` would delete all of them. False
    /// while volumes are being adopted, and while the operator's record is lost.
    #[serde(default)]
    pub owns_volumes: bool,
    /// When the cluster was formed, if it is known to have begun without data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_empty_at: Option<Time>,
    /// When the restore began from which the cluster has its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Time>,
    /// Whether the restored cluster waits until its users, roles and stores match their resources.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_access_rules: bool,
    /// The check of backups that the cluster waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_check: Option<BackupCheck>,
    /// State of each member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub members: Vec<MemberStatus>,
    /// `Available`, `Reconciling`, `Stalled`, `Degraded`, `TLSReady`, `QuorumLost`, `Ready`, `Colocated`, `Standby` and `SpaceLow`. A hibernated or
    /// paused cluster is `Ready`, because it matches the spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// A question that only a Job can answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupCheck {
    /// What the answer is for.
    pub id: String,
    /// The backup to verify. Without it, the check searches for backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The version that must restore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The digest of its image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

impl MainstayClusterStatus {
    /// The condition `Standby`.
    pub fn standby(&self) -> Option<&Condition> {
        let kind = ConditionType::Standby.to_string();
        self.conditions
            .iter()
            .find(|condition| condition.type_ == kind)
    }

    /// A standby counts as one until the operator has seen it open, also while the condition is `Unknown`.
    pub fn is_standby(&self) -> bool {
        self.standby()
            .is_some_and(|condition| condition.reason == Reason::Standby.to_string())
    }
}

/// Summary of the state of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    /// The cluster is not formed yet.
    Pending,
    /// The members are forming a cluster.
    Bootstrapping,
    /// A backup is being restored.
    Restoring,
    /// The cluster matches the spec.
    Running,
    /// The cluster serves clients, but something needs attention.
    Degraded,
    /// A member is being added.
    ScalingUp,
    /// A member is being removed.
    ScalingDown,
    /// Pods are being replaced.
    Upgrading,
    /// A member is being replaced.
    Repairing,
    /// Certificates are being replaced.
    Rotating,
    /// Volumes are growing.
    Resizing,
    /// Pods are stopping.
    Hibernating,
    /// No pods run, because `spec.hibernated` is set.
    Hibernated,
    /// Pods are starting.
    Waking,
    /// The operator changes nothing, because `spec.paused` is set.
    Paused,
    /// The operator cannot reach the members.
    Unknown,
    /// There is no quorum.
    QuorumLost,
    /// A new cluster is being formed from one surviving member.
    Recovering,
    /// The cluster is being deleted.
    Deleting,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// State of a member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Name of the member and of its pod.
    pub name: String,
    /// ID of the member, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// `leader`, `follower`, `learner`, or `none` if the member has no leader or does not take part in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Whether the member serves clients.
    #[serde(default)]
    pub ready: bool,
    /// Phase of the member: Bootstrapping, Adding, Joining, Voter, Leaving, Removed, Replacing, Held or Identifying.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Incarnation of the member: a number that increases each time the member is replaced.
    #[serde(default)]
    pub incarnation: u64,
    /// Version that the server reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Whether the pod has the newest template.
    #[serde(default)]
    pub updated: bool,
    /// Number of log entries that the member is behind the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// Size of the database in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub db_size: Option<i64>,
    /// The earliest time at which a certificate of the cluster expires. All members have the same value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates_until: Option<Time>,
    /// Why the member does not serve clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}
