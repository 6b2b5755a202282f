//! What the maintenance calls return.

use mainstay_proto::etcdserverpb::{AlarmMember, AlarmType, HashKvResponse, StatusResponse};

/// The state of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The id of the leader; 0 if this member knows none.
    pub leader: u64,
    pub is_learner: bool,
    /// The version of etcd whose API the member has.
    pub version: String,
    pub revision: i64,
    pub raft_term: u64,
    pub raft_index: u64,
    pub raft_applied_index: u64,
    /// In bytes, like the next two. The quota applies to this size.
    pub db_size: i64,
    pub db_size_in_use: i64,
    pub db_size_quota: i64,
    /// The target version of an active downgrade.
    pub downgrade: Option<String>,
    /// Texts about active alarms and a missing leader.
    pub errors: Vec<String>,
}

impl Status {
    pub(super) fn of(response: StatusResponse) -> Status {
        let header = response.header.unwrap_or_default();
        let downgrade = response.downgrade_info.filter(|info| info.enabled);
        Status {
            cluster_id: header.cluster_id,
            member_id: header.member_id,
            leader: response.leader,
            is_learner: response.is_learner,
            version: response.version,
            revision: header.revision,
            raft_term: response.raft_term,
            raft_index: response.raft_index,
            raft_applied_index: response.raft_applied_index,
            db_size: response.db_size,
            db_size_in_use: response.db_size_in_use,
            db_size_quota: response.db_size_quota,
            downgrade: downgrade.map(|info| info.target_version),
            errors: response.errors,
        }
    }
}

/// Two members with the same data have equal hashes, if both revisions are equal too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hash {
    pub hash: u32,
    pub revision: i64,
    pub compact_revision: i64,
}

impl Hash {
    pub(super) fn of(response: HashKvResponse) -> Hash {
        Hash {
            hash: response.hash,
            revision: response.hash_revision,
            compact_revision: response.compact_revision,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alarm {
    pub member_id: u64,
    pub kind: AlarmKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AlarmKind {
    /// The store is larger than its quota.
    NoSpace,
    /// The member's data differs from that of the others.
    Corrupt,
}

impl Alarm {
    pub(super) fn of(alarm: &AlarmMember) -> Option<Alarm> {
        let kind = match alarm.alarm() {
            AlarmType::Nospace => AlarmKind::NoSpace,
            AlarmType::Corrupt => AlarmKind::Corrupt,
            AlarmType::None => return None,
        };
        let member_id = alarm.member_id;
        Some(Alarm { member_id, kind })
    }
}

impl From<AlarmKind> for AlarmType {
    fn from(kind: AlarmKind) -> AlarmType {
        match kind {
            AlarmKind::NoSpace => AlarmType::Nospace,
            AlarmKind::Corrupt => AlarmType::Corrupt,
        }
    }
}
