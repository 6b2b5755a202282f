//! The state of one cluster, as `operator/observe` has read it. The responses of the members are from this reconcile. But the
//! status of a Kubernetes object may be outdated, because other controllers write it.

mod probe;
mod tls;
mod volume;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::{MainstayClusterSpec, MainstayClusterStatus};

pub use self::probe::{DataIdentity, Disk, LogEnd, NO_SPACE, Probe};
pub use self::tls::{
    Authority, CaCertificate, Certificate, Leaf, LoadedCertificate, Plane, TlsView,
};
pub use self::volume::{Availability, PersistentVolume, Place, Reclaim, RetainedVolume};
use crate::record::Record;
use crate::step::{ObjectGroup, Part};

/// The observed state of one cluster: the input of the planner.
#[derive(Clone, Debug)]
pub struct Observed {
    pub now: Timestamp,
    pub cluster: Cluster,
    pub spec: MainstayClusterSpec,
    /// The status that the operator wrote last.
    pub status: Option<MainstayClusterStatus>,
    /// `record.json` in the ConfigMap `<cluster>-members`. Read from the API server, not from a cache. `None` if it does not
    /// exist. Also `None` if it cannot be read: then `problems` has the reason `RecordLost`.
    pub record: Option<StoredRecord>,
    /// Objects that are missing or differ from what the operator renders. A different number of replicas and
    /// different intents do not count: they have steps of their own.
    pub drift: Vec<Part>,
    /// Objects that the operator has failed to write. It tries again when there is nothing else to do. See
    /// `step_results.rs`.
    pub postponed: Vec<ObjectGroup>,
    pub workload: Option<Workload>,
    /// By ordinal. Includes pods that are being deleted.
    pub pods: BTreeMap<u32, Pod>,
    /// The PersistentVolumeClaims `data-<cluster>-<ordinal>`, by ordinal.
    pub volumes: BTreeMap<u32, Volume>,
    pub retained_volumes: Vec<RetainedVolume>,
    /// Some nodes that could take a new member: more than there are members, if so many exist. They are only read while no
    /// node takes the pod of a member because of its volume.
    pub open_nodes: BTreeSet<String>,
    /// Ordinals that have no member but have a foreign claim: one that does not belong to the cluster. A new pod would use it.
    pub foreign_volumes: BTreeSet<u32>,
    /// The uids of claims that the cluster must adopt but that lack the labels of the operator, by ordinal. People
    /// create such claims when they move volumes to another Kubernetes cluster.
    pub adoptable_volumes: BTreeMap<u32, String>,
    pub members: MemberView,
    /// Responses from the probe port of each pod, by ordinal. Pods that did not answer are missing.
    pub probes: BTreeMap<u32, Probe>,
    pub tls: TlsView,
    pub auth: AuthView,
    /// The result of a login with the password in the Secret of `root`. `None` if the record already has the
    /// current version of the Secret.
    pub password: Option<PasswordView>,
    pub restore: RestoreView,
    /// Problems that `observe` has found, such as missing Secrets.
    pub problems: Vec<Problem>,
    /// The cluster that must finish its rollout before this one starts, as `namespace/name`. After an upgrade of the
    /// operator, only one cluster at a time replaces its pods.
    pub other_rollout: Option<String>,
}

/// The record, with the resource version of its ConfigMap.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredRecord {
    pub record: Record,
    pub version: String,
    /// Whether the MainstayCluster is no longer an owner of the ConfigMap.
    pub orphaned: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cluster {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub generation: i64,
    pub deleting: bool,
    /// Whether this is a foreground deletion: Kubernetes deletes the objects of the cluster before the MainstayCluster.
    pub foreground: bool,
    /// Whether Kubernetes is removing the owner from the objects of the cluster, so that they stay (`--cascade=orphan`).
    pub orphaning: bool,
    /// Whether the MainstayCluster has the finalizer of the operator.
    pub finalizer: bool,
    pub annotations: BTreeMap<String, String>,
}

impl Cluster {
    /// The name of the pod, which is also the name of the member.
    pub fn member(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.name)
    }

    /// The URL at which other members reach this one.
    pub fn peer_url(&self, ordinal: u32) -> String {
        let (name, namespace) = (&self.name, &self.namespace);
        format!("https://{name}-{ordinal}.{name}-peer.{namespace}.svc:2380")
    }
}

/// The StatefulSet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Workload {
    pub uid: String,
    /// `spec.replicas`.
    pub replicas: u32,
    /// `status.updateRevision`. Empty while the StatefulSet controller has not processed the newest template
    /// (`status.observedGeneration` is behind `metadata.generation`).
    pub update_revision: String,
    /// The size in the claim template, in bytes.
    pub storage_request: u64,
    /// The storage class in the claim template. `None` is the default class.
    pub storage_class: Option<String>,
    /// The annotation `mainstay.dev/restart` in the pod template.
    pub restart: Option<String>,
    /// The quota in the pod template, in bytes. `None` if the server uses its default.
    pub quota: Option<u64>,
    pub deleting: bool,
    /// Whether it has the name of this cluster's StatefulSet but belongs to something else.
    pub foreign: bool,
    /// Whether a backup tool has restored it without an owner, and the cluster takes it over.
    pub restored: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pod {
    pub uid: String,
    /// Label `controller-revision-hash`.
    pub revision: String,
    pub phase: PodPhase,
    /// Condition Ready.
    pub ready: bool,
    pub deleting: bool,
    /// If it is being deleted: when its grace period ends.
    pub stop_deadline: Option<Timestamp>,
    /// Since when it has waited for its node to mount its volumes. `None` if it waits for something else, such as its image.
    pub mounting_since: Option<Timestamp>,
    pub restarts: u32,
    /// Why the container waits (such as `CrashLoopBackOff`), or why the pod has no node (such as `Unschedulable`). `None` if
    /// Kubernetes reports no such reason.
    pub waiting: Option<String>,
    /// Whether the server has exited with an error, and has not been started again yet.
    pub has_failed: bool,
    /// Whether a container was killed recently because it ran out of memory.
    pub out_of_memory: bool,
    /// When the container ended because its disk was full. `None` if it last ended for another reason.
    pub out_of_disk: Option<Timestamp>,
    /// Whether its node was deleted or is marked as out of service. One minute after a node was deleted,
    /// Kubernetes deletes its pods.
    pub node_gone: bool,
    /// The name of its node, if that node does not report to Kubernetes. The pod may still run there, so Kubernetes does not
    /// complete a deletion of the pod.
    pub silent_node: Option<String>,
    /// The name of its node. `None` until it is scheduled.
    pub node: Option<String>,
    /// The zone of its node. `None` if the node has none, or if the operator may not read nodes.
    pub zone: Option<String>,
    /// When the pod was created.
    pub created: Option<Timestamp>,
    /// Since when it has not been ready. `None` if it is ready.
    pub unready_since: Option<Timestamp>,
    /// Whether it was created to restore a snapshot. Such a pod mounts the volume with the snapshot, or runs with the service
    /// account that may read the bucket.
    pub restores: bool,
    /// Whether it could not fetch the snapshot because the volume is too small for the file.
    pub lacks_space_to_fetch: bool,
    /// The namespace in its peer URL, if that is not its own.
    pub copied_from: Option<String>,
    pub annotations: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PodPhase {
    #[default]
    Pending,
    Running,
    Succeeded,
    Failed,
    Unknown,
}

/// A PersistentVolumeClaim.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Volume {
    pub uid: String,
    /// Whether it is bound. False in phase `Lost`.
    pub bound: bool,
    /// Phase `Lost`: the PersistentVolume no longer exists.
    pub lost: bool,
    /// The requested size in bytes.
    pub request: u64,
    /// The actual size in bytes.
    pub capacity: u64,
    /// Whether its disk has grown, and its file system will grow when a pod mounts it.
    pub awaits_pod: bool,
    pub deleting: bool,
    /// Whether its data is on a local disk of a node that no longer exists.
    pub node_gone: bool,
    /// `None` while its pod runs or starts normally, and if the operator may not read PersistentVolumes.
    pub backing: Option<PersistentVolume>,
    /// Whether it was created from a backup, a snapshot or another volume.
    pub copied: bool,
    /// When it was created.
    pub created: Option<Timestamp>,
    /// The uids of its owners. Kubernetes deletes it when all of them are deleted.
    pub owners: BTreeSet<String>,
    pub labels: BTreeMap<String, String>,
}

impl Volume {
    /// Whether the claim is in phase `Pending`: it has never had a PersistentVolume.
    pub fn is_pending(&self) -> bool {
        !self.bound && !self.lost
    }
}

/// What the members report about themselves. They are asked in every reconcile.
#[derive(Clone, Debug, PartialEq)]
pub enum MemberView {
    /// No member could be asked, or the responses contradict each other. Contains the reason.
    Unknown(String),
    Known(Members),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Members {
    pub cluster_id: ClusterId,
    /// Whether `list` comes from a linearizable read. If not, it is the local view of one member.
    pub linearizable: bool,
    pub list: Vec<Member>,
    /// Responses to Status, by member id. Members that did not answer are missing.
    pub status: BTreeMap<MemberId, MemberStatus>,
}

/// One member in the response to MemberList.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member {
    pub id: MemberId,
    /// Empty until the member has started for the first time.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub learner: bool,
}

/// The response of one member to Status.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberStatus {
    /// The version of etcd's API.
    pub version: String,
    /// The version of Mainstay. `None` if its metrics cannot be read.
    pub release: Option<String>,
    /// The format that its data has. `None` if its metrics cannot be read.
    pub format: Option<u32>,
    /// `None` if the cluster is open, but also if the metrics cannot be read.
    pub standby: Option<Standby>,
    /// The id of its leader. 0 if it has none.
    pub leader: MemberId,
    pub term: u64,
    pub applied: u64,
    /// The newest revision in its store.
    pub revision: i64,
    /// The compacted revision. 0 if it is not known.
    pub compacted: i64,
    pub db_size: u64,
    pub db_size_in_use: u64,
    pub learner: bool,
    /// The alarms that it reports, including those of other members.
    pub alarms: Vec<Alarm>,
    /// Its index of keys needs more memory than it may use, so it raises NOSPACE.
    pub is_index_full: bool,
    /// The quota with which it runs. `None` if it reports none.
    pub quota: Option<u64>,
    /// The bytes that it has yet to send, for each member to which it is sending a snapshot.
    pub snapshot_remaining_bytes: BTreeMap<MemberId, u64>,
    /// Only the leader is asked for this, and only while the operator may compact a full store.
    pub survey: Option<Survey>,
}

/// What a compaction of the whole history would do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// The size of all stores afterwards.
    pub remaining_bytes: u64,
    pub remaining_revisions: u64,
    pub erased_revisions: u64,
}

/// A cluster that refuses its clients because of a live migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standby {
    pub revision: i64,
    /// `None` while the member does not know it.
    pub lag_seconds: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// The id of the member that has the alarm. 0 if the members have different data, and no majority has the same data.
    pub member: MemberId,
    pub kind: AlarmKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    NoSpace,
    Corrupt,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuthView {
    #[default]
    Unknown,
    Disabled,
    Enabled,
}

/// The result of a login as `root`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordView {
    /// The version of the Secret. The password cannot be derived from this value.
    pub version: String,
    /// Whether the login succeeded.
    pub is_valid: bool,
}

/// The state of the backup in `spec.bootstrap.restoreFrom`.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum RestoreView {
    /// The spec names no backup.
    #[default]
    None,
    /// The backup can be restored.
    Ready(Backup),
    /// The backup cannot be restored, for this reason.
    Missing(String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Backup {
    /// The planner does not read it, but copies it into the record for `operator/act`.
    pub location: String,
    /// How a search for backups would name it. `None` for an earlier state of an archive.
    pub address: Option<String>,
    /// The size of its file and of its restored data together, if that is known.
    pub bytes: Option<u64>,
    /// Whether the pod that restores it must mount a volume with it.
    pub on_volume: bool,
}

/// A problem that users must know about.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    pub reason: Reason,
    /// What is wrong and what to do about it. Shown to users.
    pub message: String,
}
