//! The membership record: what the operator must remember about a cluster. It is stored as `record.json` in the
//! ConfigMap `<cluster>-members`, next to the intents of the members, which are derived from it.
//!
//! The operator writes a change into the record before it makes the change. Writing fails if somebody else has changed the
//! ConfigMap meanwhile. A cluster that has a record is never formed a second time.

mod catch_up;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_intent::{Intent, Mode};
use mainstay_operator_api::MainstayClusterSpec;
use serde::{Deserialize, Serialize};

pub use self::catch_up::{CatchUp, Position};
use crate::fault::{Fault, planted};
use crate::observed::{Cluster, Plane};

/// Path of the backup file that the first member restores. It is on the volume of that member.
pub const SNAPSHOT_PATH: &str = "/var/lib/mainstay/restore.db";
/// The init container that downloads or copies the backup file.
pub const RESTORE_CONTAINER: &str = "restore";
/// The path in the intent while the old data must stay. No such file exists, so the member cannot form a cluster.
const NO_SNAPSHOT_PATH: &str = "/var/lib/mainstay/old-data-is-kept";
/// The incarnation of the first members of a cluster.
pub const FIRST_INCARNATION: u64 = 1;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// Uid of the MainstayCluster. A later resource of the same name is another cluster.
    pub uid: String,
    pub bootstrap: Bootstrap,
    /// The data that the restore in `bootstrap` replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_data: Option<OldData>,
    /// The restored data does not have today's access rules yet. See `restored_access.rs`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed: bool,
    /// Hexadecimal. `None` until the cluster has formed.
    #[serde(rename = "clusterID", default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The planned number of members. The cluster can need several membership changes to reach this number.
    pub target: u32,
    /// By ordinal, from 0 on, without gaps.
    pub members: BTreeMap<u32, MemberRecord>,
    /// The last incarnation at each ordinal, including ordinals that have no member now.
    #[serde(rename = "lives", default)]
    pub last_incarnations: BTreeMap<u32, u64>,
    /// An upper limit for the incarnations that existed before the record was created. Every new incarnation is above it.
    #[serde(rename = "formerLives", default)]
    pub incarnation_floor: u64,
    /// The operator has found the members by their volumes, and has not yet compared them with the member list.
    #[serde(default)]
    pub adopting: bool,
    #[serde(default)]
    pub hibernated: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// The number that the next request for a recovery must have. It grows with each recovery and each discarded request.
    #[serde(default)]
    pub recoveries: u32,
    #[serde(default)]
    pub rotation: BTreeMap<Plane, Rotation>,
    /// The last change of external CAs for clients. See `external_certificates.rs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca_change: Option<ClientCaChange>,
    /// The version that all members run, as last observed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The last `version` in the spec that the planner has accepted, with the digest of its image. Pods are rendered with it.
    #[serde(rename = "given", default, skip_serializing_if = "Option::is_none")]
    pub accepted_release: Option<Release>,
    /// While the members go back to an earlier minor version: the release that they leave.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned_release: Option<Release>,
    /// The format in use when the way back was accepted; 0 if no member reported one. A higher format cancels the way back.
    /// `None` if a person has forced it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format_at_way_back: Option<u32>,
    /// The members that have left a cordoned node, while no other node could mount their volumes. An ordinal stays here until
    /// its member, or the successor, serves again. See `stranded.rs`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub drained: BTreeSet<u32>,
    /// The times of the replacements in the last hour that could be part of a loop.
    #[serde(default)]
    pub replacements: Vec<Timestamp>,
    /// The members that need long to get their data, by their hexadecimal ids.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub catch_ups: BTreeMap<String, CatchUp>,
    /// The last enlargement of volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub growth: Option<VolumeGrowth>,
    /// The last compaction that was made because the store was full.
    #[serde(rename = "freed", default, skip_serializing_if = "Option::is_none")]
    pub last_compaction: Option<Compaction>,
    /// The actions that the operator has done and must not repeat. For a request by an annotation, the entry has the key and
    /// the value of that annotation. `auth.rs` and `certificate.rs` also add entries with other keys.
    #[serde(rename = "obeyed", default)]
    pub handled: BTreeMap<String, String>,
}

/// A version of the server, as in the spec.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Release {
    pub version: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

impl Release {
    pub fn of(spec: &MainstayClusterSpec) -> Release {
        Release {
            version: spec.version.clone(),
            digest: spec.image.digest.clone(),
        }
    }
}

/// How the cluster was formed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    pub replicas: u32,
    pub at: Timestamp,
    /// The backup that the first member restores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
    /// The restore makes a standby, and does not raise the revision. Only the members know whether it has opened since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// The cluster was formed without data. False in the records of older operators, and after an adoption.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
    /// `restoreFrom` of the spec from which `restore` comes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<serde_json::Value>,
}

/// Data that a person wants to replace by a backup. See `restore_request.rs`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OldData {
    pub phase: OldDataPhase,
    /// The uids of the claims that are deleted, by ordinal.
    pub volumes: BTreeMap<u32, String>,
    /// The record before the request. It is kept while the request can be cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<Box<Record>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OldDataPhase {
    /// Ends when no pod exists and the backup is verified.
    #[serde(alias = "Checking")]
    Stopping,
    /// Ends when the first pod and its volume are gone.
    Clearing,
    /// Ends when the first member has restored the backup, and the other volumes are deleted.
    Restoring,
}

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRecord {
    /// Each replacement of the member gets the next number.
    pub incarnation: u64,
    /// How this incarnation started.
    pub origin: Origin,
    /// Whether this incarnation replaces a member. False if it is an additional member, even if the ordinal had a member before.
    #[serde(default)]
    pub is_replacement: bool,
    pub phase: MemberPhase,
    /// When the phase began.
    pub since: Timestamp,
    /// Uid of the pod of the previous incarnation, if that pod still existed after this incarnation had begun. That pod may have
    /// the old intent. Any other pod at this ordinal is newer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_pod: Option<String>,
    /// Hexadecimal.
    #[serde(rename = "memberID", default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    /// Uid of the claim that contains the member's data.
    #[serde(rename = "volumeUID", default, skip_serializing_if = "Option::is_none")]
    pub volume_uid: Option<String>,
}

/// How an incarnation of a member started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// It formed the cluster together with others.
    Bootstrap,
    /// It formed the cluster alone, with restored data.
    Restore,
    /// It was added as a learner.
    Join,
    /// It formed a new cluster from its data after the quorum was lost.
    ForceNew,
    /// It existed before this record, and continues with its data.
    Adopted,
}

/// The phase of a member. Each comment describes the member ("it"), and then says when the phase ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberPhase {
    /// Forms the cluster with others. Ends when the operator has seen it in the cluster.
    Bootstrapping,
    /// Must be added as a learner. Ends when it is in the member list.
    Adding,
    /// A learner that starts and catches up. Ends when it is a voter.
    Joining,
    Voter,
    /// Must be removed because the cluster is scaled down. Ends when it is not in the member list.
    Leaving,
    /// Removed from the member list. Ends when its pod is gone. If the spec says to delete its volume, that must be gone too.
    Removed,
    /// Must be removed and added again. Ends when it is not in the member list and its old volume is gone or being deleted.
    Replacing,
    /// Not in the member list, and must not start. Ends when it can be added again.
    Held,
    /// Must not join the cluster yet. Ends when it has reported what its volume contains.
    Identifying,
}

/// A recovery after the quorum was lost permanently: one survivor forms a new cluster from its data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    pub phase: RecoveryPhase,
    pub since: Timestamp,
    /// Ordinal of the survivor: named by the annotation, or the member with the newest log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survivor: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryPhase {
    /// All members get the intent `hold`.
    Fencing,
    /// The survivor forms a new cluster.
    Forming,
}

/// The replacement of a CA.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rotation {
    pub phase: RotationPhase,
    pub since: Timestamp,
    /// Fingerprint of the old CA.
    pub from: String,
    /// Whether a person has requested the rotation. If so, the rotation does not wait until clients have loaded the new files.
    #[serde(default)]
    pub requested: bool,
}

/// A wait during the replacement of external CAs: the next step is delayed so that clients have time to load new files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientCaChange {
    /// The CAs that clients must load before members use them, or the old CAs that are removed after the wait.
    pub fingerprints: BTreeSet<String>,
    /// Until when the step waits.
    pub until: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationPhase {
    /// Ends when every member trusts the old and the new CA.
    Trusting,
    /// Ends when every member uses a certificate of the new CA.
    Reissuing,
    /// Ends when every member trusts only the new CA.
    Dropping,
}

/// An enlargement of volumes, because the spec says so or because one was nearly full.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeGrowth {
    /// The new size of each volume. A larger size in the spec has priority.
    pub bytes: u64,
    /// Whether `storage.size` has requested it. False for an automatic enlargement.
    #[serde(default)]
    pub requested: bool,
    /// When it began. Records of older operators do not contain this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started: Option<Timestamp>,
    /// When the operator has seen that the volumes have the new size. `None` while they grow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed: Option<Timestamp>,
    /// The last completed enlargement. It is kept until this one is complete, because this one can be cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Box<VolumeGrowth>>,
}

/// A compaction that was made because the store was full.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Compaction {
    pub at: Timestamp,
    /// The compacted revision.
    pub revision: i64,
}

impl Record {
    /// The backup that the first member still has to restore. `None` when it has done so.
    pub fn restoring(&self) -> Option<&str> {
        let restores = |member: &MemberRecord| {
            member.phase == MemberPhase::Bootstrapping && member.origin == Origin::Restore
        };
        let backup = self.bootstrap.restore.as_deref();
        backup.filter(|_| self.members.values().any(restores))
    }

    /// The backup in the pod template. A pod with that template admits only root.
    pub fn backup_in_template(&self) -> Option<&str> {
        let backup = self.bootstrap.restore.as_deref();
        self.restoring().or(backup.filter(|_| self.closed))
    }

    pub fn restored_at(&self) -> Option<Timestamp> {
        self.formed_at()
            .filter(|_| self.bootstrap.restore.is_some())
    }

    pub fn started_empty_at(&self) -> Option<Timestamp> {
        self.formed_at().filter(|_| self.bootstrap.empty)
    }

    /// In whole seconds, as in a status.
    fn formed_at(&self) -> Option<Timestamp> {
        Timestamp::from_second(self.bootstrap.at.as_second()).ok()
    }

    /// Whether a restore waits until old data is out of its way.
    pub fn keeps_old_data(&self) -> bool {
        let old_data = self.old_data.as_ref();
        old_data.is_some_and(|old| old.phase < OldDataPhase::Restoring)
    }

    /// The number of replicas that the StatefulSet needs.
    pub fn pod_count(&self) -> u32 {
        if self.hibernated || self.keeps_old_data() {
            return 0;
        }
        let with_pod = self.members.iter().filter(|(_, member)| member.has_pod());
        with_pod.map(|(ordinal, _)| ordinal + 1).max().unwrap_or(0)
    }

    /// The intent of each member, by ordinal. The member reads it from the file `<cluster>-<ordinal>.json`.
    ///
    /// A running server restarts when the incarnation or the cluster id in its intent changes. So only members that
    /// were added as learners get a cluster id: for them, the id is known before they start.
    pub fn intents(&self, cluster: &Cluster) -> BTreeMap<u32, Intent> {
        let listed = self.members.iter().filter(|(_, member)| member.is_listed());
        let listed = member_list(cluster, listed.map(|(ordinal, _)| *ordinal));
        let founders = member_list(cluster, 0..self.bootstrap.replicas);
        let intents = self.members.iter().map(|(ordinal, member)| {
            let initial_cluster = if member.is_forming() {
                &founders
            } else {
                &listed
            };
            (*ordinal, self.intent(*ordinal, member, initial_cluster))
        });
        intents.collect()
    }

    /// Members with the intent `hold` get no initial cluster: a server refuses an initial cluster in which it is not listed
    /// itself.
    fn intent(&self, ordinal: u32, member: &MemberRecord, initial_cluster: &str) -> Intent {
        let mode = self.mode(ordinal, member);
        let gets_id = member.origin == Origin::Join && mode == Mode::Join;
        let gets_id = gets_id || planted(Fault::SetClusterIdWhileRunning);
        let restores = mode == Mode::Restore;
        let snapshot = match self.keeps_old_data() {
            true => NO_SNAPSHOT_PATH,
            false => SNAPSHOT_PATH,
        };
        Intent {
            mode,
            cluster_id: parse_id(self.cluster_id.as_deref().filter(|_| gets_id)).map(ClusterId),
            incarnation: member.incarnation,
            initial_cluster: (mode != Mode::Hold).then(|| initial_cluster.to_owned()),
            snapshot: restores.then(|| snapshot.into()),
            standby: restores && self.bootstrap.standby,
            bump_revision: None,
        }
    }

    fn mode(&self, ordinal: u32, member: &MemberRecord) -> Mode {
        if let Some(recovery) = &self.recovery {
            let survives = recovery.survivor == Some(ordinal);
            return match recovery.phase {
                RecoveryPhase::Forming if survives => Mode::ForceNew,
                RecoveryPhase::Fencing | RecoveryPhase::Forming => Mode::Hold,
            };
        }
        match member.phase {
            MemberPhase::Voter if planted(Fault::FormAgain) => Mode::Bootstrap,
            MemberPhase::Bootstrapping if member.origin == Origin::Restore => Mode::Restore,
            MemberPhase::Bootstrapping => Mode::Bootstrap,
            // The cluster exists, so a member with an empty directory must not form another one.
            MemberPhase::Voter
            | MemberPhase::Adding
            | MemberPhase::Joining
            | MemberPhase::Leaving
            | MemberPhase::Replacing => Mode::Join,
            MemberPhase::Removed | MemberPhase::Held | MemberPhase::Identifying => Mode::Hold,
        }
    }

    /// Starts the next incarnation at this ordinal and returns its number. Any data that is still on the volume has a lower
    /// incarnation.
    pub fn begin_incarnation(&mut self, ordinal: u32) -> u64 {
        let current = self.members.get(&ordinal);
        let current = current.map_or(0, |member| member.incarnation);
        let incarnation = self.last_incarnations.entry(ordinal).or_default();
        *incarnation = (*incarnation).max(current).max(self.incarnation_floor) + 1;
        *incarnation
    }

    /// The member whose membership change is in progress.
    pub fn in_flight(&self) -> Option<(u32, &MemberRecord)> {
        let mut changing = self.members.iter().filter(|(_, member)| {
            !matches!(
                member.phase,
                MemberPhase::Voter
                    | MemberPhase::Bootstrapping
                    | MemberPhase::Held
                    | MemberPhase::Identifying
            )
        });
        changing.next().map(|(ordinal, member)| (*ordinal, member))
    }
}

/// The members in the format of `--initial-cluster`.
fn member_list(cluster: &Cluster, ordinals: impl Iterator<Item = u32>) -> String {
    let members = ordinals.map(|ordinal| {
        let (name, url) = (cluster.member(ordinal), cluster.peer_url(ordinal));
        format!("{name}={url}")
    });
    members.collect::<Vec<String>>().join(",")
}

impl MemberRecord {
    /// Whether the member needs a pod. A new member gets its pod after it was added to the member list.
    pub fn has_pod(&self) -> bool {
        !matches!(self.phase, MemberPhase::Removed | MemberPhase::Adding)
    }

    /// Whether the member votes, and no change of its membership is in progress.
    pub fn is_voter(&self) -> bool {
        matches!(self.phase, MemberPhase::Voter | MemberPhase::Bootstrapping)
    }

    /// Whether the member is in the initial cluster that a joining member gets.
    pub fn is_listed(&self) -> bool {
        !matches!(self.phase, MemberPhase::Removed | MemberPhase::Held)
    }

    /// Whether the member forms the cluster with others and has not been seen in it yet. Until the operator has seen it there,
    /// the initial cluster in its intent must not change, because the member ids are derived from that list.
    pub fn is_forming(&self) -> bool {
        self.phase == MemberPhase::Bootstrapping && self.origin != Origin::ForceNew
    }

    pub fn id(&self) -> Option<MemberId> {
        parse_id(self.member_id.as_deref()).map(MemberId)
    }
}

/// Parses a hexadecimal id.
pub(crate) fn parse_id(text: Option<&str>) -> Option<u64> {
    u64::from_str_radix(text?, 16).ok()
}

#[cfg(test)]
mod tests;
