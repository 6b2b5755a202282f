//! Annotations on a `MainstayCluster` that request an action.
//!
//! The value of `ROTATE_CA`, `ROTATE_CERTIFICATES`, `RESTART` and `GO_BACK` is any text. The operator acts when the text differs from the
//! last one that it handled.

use jiff::Timestamp;

/// Replaces both CAs and then all certificates, without giving clients time to load new files. With external certificates,
/// members stop trusting old CAs immediately.
pub const ROTATE_CA: &str = "mainstay.dev/rotate-ca";
/// Issues new certificates with the existing CAs.
pub const ROTATE_CERTIFICATES: &str = "mainstay.dev/rotate-certificates";
/// Restarts the members one by one.
pub const RESTART: &str = "mainstay.dev/restart";
/// Goes back to the earlier minor version in the spec, without a check of the format that the cluster uses.
pub const GO_BACK: &str = "mainstay.dev/go-back";
/// Transfers the leadership to the member with this name, for example `db-2`. Text after a slash is ignored: it makes the
/// value unique, as in `db-2/again`.
pub const MOVE_LEADER: &str = "mainstay.dev/move-leader";
/// Replaces one member and its volume. The value is `<ordinal>:<incarnation>`, as in the status. The
/// incarnation changes with the replacement, so an old annotation has no further effect.
pub const REPLACE_MEMBER: &str = "mainstay.dev/replace-member";
/// Forms a cluster from one surviving member after the quorum was lost. The value is the number that
/// the status shows as `recoveries`, optionally followed by `:<ordinal>` to choose the survivor.
/// A write is lost if only the lost members had it. If the cluster has a quorum, the operator discards the request. It still
/// increases `recoveries`, so that the annotation has no effect later either.
pub const RECOVER_QUORUM: &str = "mainstay.dev/recover-quorum";
/// Replaces all data of the cluster, or of the volumes of a former cluster, by the backup in `spec.bootstrap.restoreFrom`. The
/// value is [`replace_data_of`].
pub const REPLACE_DATA: &str = "mainstay.dev/replace-data";
/// Lets a cluster start, or recover from a survivor, although its backups may have newer data. The value is
/// [`ignore_backups_at_start`], [`ignore_backups_in_recovery`] or [`ALWAYS`].
pub const IGNORE_BACKUPS: &str = "mainstay.dev/ignore-backups";
/// The value of [`IGNORE_BACKUPS`] that also holds for later recoveries, and for a manifest that is applied again.
pub const ALWAYS: &str = "always";
/// The operator writes the result of `status.backupCheck` here. Without the annotation, the check begins again.
pub const BACKUP_CHECK: &str = "mainstay.dev/backup-check";
/// Gives namespaces the stores of earlier namespaces with the same names. The value is a time, such as
/// `2027-01-31T12:00:00Z`, optionally followed by `/` and a list of namespaces or `*`. It covers the namespaces that existed
/// then. Without a list, it covers only restored resources that have [`STORE_CREATED`].
pub const HAND_OVER_STORES: &str = "mainstay.dev/hand-over-stores";
/// The operator writes these, with the UID of a `MainstayStore` at the end, for a store that it deletes when the cluster is
/// available again.
pub const DELETE_STORE_PREFIX: &str = "delete-store.mainstay.dev/";
/// The operator writes this time when it first sees a cluster with stores. A namespace that is created later gets no store
/// without an owner.
pub const STORE_OWNERS_SINCE: &str = "mainstay.dev/store-owners-since";
/// The operator writes this when a restored cluster has today's users, roles and stores. The value is `status.restoredAt`.
pub const ACCESS_APPLIED: &str = "mainstay.dev/access-applied";

/// Annotation on a `MainstayStore` whose store has existed.
pub const STORE_CREATED: &str = "mainstay.dev/store-created";
/// Annotation on pods. A new value makes the kubelet update the mounted files immediately. The operator changes it when it must
/// wait until members have loaded new certificates or intents.
pub const POD_REFRESH: &str = "mainstay.dev/refresh";
/// Label on pods: `leader`, `follower` or `learner`.
pub const ROLE_LABEL: &str = "mainstay.dev/role";
/// Label on PersistentVolumeClaims that people have created and the operator has adopted. The volume of such a claim may have
/// data that does not come from a member.
pub const ADOPTED_LABEL: &str = "mainstay.dev/adopted";
/// Label on adopted or restored claims. It says that a member of a healthy cluster has used the data on the volume. The value is
/// the uid of the claim. If a backup tool restores the claim, the claim gets another uid, and its volume must be checked again.
pub const CHECKED_LABEL: &str = "mainstay.dev/checked";
/// Label on a PersistentVolume whose reclaim policy the operator has changed from `Delete` to `Retain`, because it replaces the
/// member. The value is the uid of the cluster. If a person removes the label, the volume stays.
pub const RETAINED_LABEL: &str = "mainstay.dev/retained-for";

/// A value of [`MOVE_LEADER`] that differs from all earlier ones, so that the operator also acts if the same member was
/// requested before.
pub fn move_leader_to(member: &str, now: Timestamp) -> String {
    format!("{member}/{now}")
}

/// The value of [`IGNORE_BACKUPS`] for the first data of one resource, as one version of its spec describes it.
pub fn ignore_backups_at_start(uid: &str, generation: i64) -> String {
    format!("{uid}/spec-{generation}")
}

/// The value of [`IGNORE_BACKUPS`] for one recovery of one resource.
pub fn ignore_backups_in_recovery(uid: &str, number: u32) -> String {
    format!("{uid}/recovery-{number}")
}

/// The value of [`REPLACE_DATA`]. It names one resource, one version of its spec, and the data that is replaced. So it has no
/// effect in a manifest that is applied again, after a change of the spec, or after the restore.
pub fn replace_data_of(uid: &str, generation: i64, cluster_id: Option<&str>) -> String {
    format!("{uid}/{generation}/{}", cluster_id.unwrap_or_default())
}
