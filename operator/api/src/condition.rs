//! Conditions of a cluster and their reasons. `docs/reference/conditions.md` explains what to do about each reason; a test
//! checks that no reason is missing there.
//!
//! Flux and other tools judge a resource by the rules of kstatus: it is in progress while `Reconciling` is True,
//! `Ready` is not True, or `observedGeneration` is behind; it has failed while `Stalled` is True.

use std::fmt;

/// The types of conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionType {
    /// A quorum of voters serves.
    Available,
    /// The operator is changing the cluster to match the spec.
    Reconciling,
    /// The operator cannot continue without a person.
    Stalled,
    /// Something needs attention, but the cluster may still serve.
    Degraded,
    /// All certificates are valid, and the members have loaded them.
    TlsReady,
    /// No quorum is available.
    QuorumLost,
    /// The cluster matches the spec. This includes hibernated and paused clusters; `Available` shows whether the
    /// cluster serves clients.
    Ready,
    /// The failure of one node or zone would stop the cluster. This does not change `Ready`. A cluster with one member
    /// does not have this condition.
    Colocated,
    /// The cluster refuses its clients because of a live migration. A cluster that was never a standby does not have this
    /// condition.
    Standby,
    /// The database uses much of its quota. This does not change `Ready`. The condition exists only while it is true.
    SpaceLow,
}

impl ConditionType {
    pub const ALL: [ConditionType; 10] = [
        ConditionType::Available,
        ConditionType::Reconciling,
        ConditionType::Stalled,
        ConditionType::Degraded,
        ConditionType::TlsReady,
        ConditionType::QuorumLost,
        ConditionType::Ready,
        ConditionType::Colocated,
        ConditionType::Standby,
        ConditionType::SpaceLow,
    ];
}

impl fmt::Display for ConditionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConditionType::Available => "Available",
            ConditionType::Reconciling => "Reconciling",
            ConditionType::Stalled => "Stalled",
            ConditionType::Degraded => "Degraded",
            ConditionType::TlsReady => "TLSReady",
            ConditionType::QuorumLost => "QuorumLost",
            ConditionType::Ready => "Ready",
            ConditionType::Colocated => "Colocated",
            ConditionType::Standby => "Standby",
            ConditionType::SpaceLow => "SpaceLow",
        })
    }
}

/// Generates the enum and the list of all reasons from one table.
macro_rules! reasons {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// The reason of a condition.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub enum Reason {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Reason {
            pub const ALL: &[Reason] = &[$(Reason::$name),+];
        }
    };
}

reasons! {
    /// The cluster matches the spec.
    Reconciled,
    /// A quorum of voters serves.
    QuorumServes,
    /// The cluster is being formed.
    Bootstrapping,
    /// The cluster is being formed from a backup.
    Restoring,
    /// The operator takes over existing volumes or members for which it has no record.
    Adopting,
    /// A member is being added.
    ScalingUp,
    /// A member is being removed.
    ScalingDown,
    /// A member is being replaced.
    Replacing,
    /// Pods are being replaced one by one.
    RollingOut,
    /// CAs or certificates are being replaced.
    Rotating,
    /// Pods will be replaced when the maintenance window opens.
    WindowClosed,
    /// The maintenance window can never open.
    WindowInvalid,
    /// Volumes are growing.
    Resizing,
    /// Pods are stopping; the volumes stay.
    Hibernating,
    /// Pods are starting again on their volumes, after a hibernation.
    Waking,
    /// No pods run, because `spec.hibernated` is set.
    Hibernated,
    /// The operator changes nothing, because `spec.paused` is set.
    Paused,
    /// A new cluster is being formed from one surviving member.
    Recovering,
    /// Old revisions are being compacted because the quota was exceeded.
    FreeingSpace,
    /// The cluster is being deleted.
    Deleting,
    /// Somebody has requested the deletion of a cluster that has deletion protection. The operator keeps the cluster running.
    DeletionRefused,
    /// The next step waits until the members are healthy.
    WaitingForMembers,
    /// The operator cannot reach the members, or cannot read objects of the cluster.
    StateUnknown,
    /// The quorum is lost because pods are down. Their volumes exist.
    PodsDown,
    /// The quorum is lost because a majority of the volumes is gone.
    VolumesLost,
    /// One member does not serve.
    MemberUnavailable,
    /// The container of a member keeps crashing.
    MemberCrashing,
    /// The volume of a member is gone or empty.
    VolumeLost,
    /// A member has not become ready in time.
    MemberStalled,
    /// A replaced pod has not become healthy in time.
    RolloutStalled,
    /// A member with the new version cannot work with the others, because their release is too old.
    OlderMember,
    /// A PodDisruptionBudget does not let the operator replace a pod.
    EvictionRefused,
    /// The cluster cannot be updated from the running version to the version in the spec.
    VersionRefused,
    /// The cluster has a member that the operator did not add.
    UnknownMember,
    /// The operator has reached its limit of member replacements per hour.
    TooManyReplacements,
    /// The cluster rejects writes because the quota is exceeded.
    SpaceExhausted,
    /// The database uses much of its quota.
    QuotaNear,
    /// The data of a member differs from that of the others.
    DataCorrupt,
    /// There are volumes of a former cluster with this name.
    VolumesFound,
    /// The operator's record of the cluster is missing or cannot be read.
    RecordLost,
    /// The operator's record belongs to a former cluster with this name.
    RecordForeign,
    /// An object that the cluster needs exists already, but does not belong to the cluster.
    ObjectForeign,
    /// The annotation `mainstay.dev/recover-quorum` has an invalid value.
    RecoveryRefused,
    /// A Secret that the spec names is missing or incomplete.
    SecretMissing,
    /// The storage class does not exist.
    StorageClassUnknown,
    /// A PersistentVolumeClaim is not bound.
    VolumePending,
    /// The volume of a member is nearly full, or was full recently.
    VolumeFull,
    /// The storage class does not allow volumes to grow.
    GrowthRefused,
    /// Volumes have not grown in time.
    GrowthStalled,
    /// The image cannot be pulled.
    ImageUnavailable,
    /// A pod cannot be scheduled on any node.
    Unschedulable,
    /// A ResourceQuota or an admission policy rejects the pods.
    PodsRefused,
    /// The backup to restore from is missing or not complete.
    BackupMissing,
    /// The cluster's own backups may be newer than the data with which it starts or recovers.
    BackupsFound,
    /// The cluster's own backups cannot be read, so it neither starts nor recovers.
    BackupsUnreadable,
    /// The backup could not be fetched or restored.
    RestoreFailed,
    /// The operator does not carry out a restore, such as the request in the annotation `mainstay.dev/replace-data`.
    RestoreRefused,
    /// An object could not be written.
    ApplyFailed,
    /// Certificates are valid and loaded.
    CertificatesValid,
    /// Certificates do not exist yet.
    CertificatesPending,
    /// A certificate expires soon and has not been renewed.
    CertificatesExpiring,
    /// A certificate has expired.
    CertificatesExpired,
    /// A CA is being replaced, and clients may need new files.
    AuthorityChanging,
    /// A certificate lacks a name that the spec requires.
    NamesMissing,
    /// So many members run on one node that the others are no quorum.
    SameNode,
    /// All members run in one zone.
    SameZone,
    /// The members run on several nodes, and not in a single known zone.
    Spread,
    /// The cluster is a standby, or was one when the operator last reached its leader.
    Standby,
    /// The cluster was a standby, and now serves its clients.
    Opened,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
