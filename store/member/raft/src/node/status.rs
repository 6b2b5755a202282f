//! Status values of a member, for `Maintenance.Status`, health checks and metrics.

use std::time::Duration;

use mainstay_ids::MemberId;

use crate::peer::peers::PeerMetrics;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    pub leader: Option<MemberId>,
    pub term: u64,
    /// Index of the last log entry, committed or not.
    pub last_index: u64,
    pub applied_index: u64,
    pub learner: bool,
}

#[derive(Clone, Debug)]
pub struct NodeMetrics {
    pub leader_changes: u64,
    /// The elections of the last ten minutes.
    pub recent_elections: u64,
    pub committed_index: u64,
    pub applied_index: u64,
    /// Requests that this member received and whose entries are not applied yet.
    pub pending: u64,
    /// Requests that this member received and that failed or timed out.
    pub failed: u64,
    /// How often raft's task was blocked for longer than a heartbeat interval while this member
    /// led.
    pub late_heartbeats: u64,
    /// Read index rounds that this member has begun.
    pub read_indexes: u64,
    /// Read index rounds that took longer than half a second.
    pub slow_read_indexes: u64,
    pub is_volume_full: bool,
    pub peers: Vec<PeerMetrics>,
}

/// What a member says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberReport {
    pub priority: u32,
    /// The age of the data of a learner or a replica.
    pub lag: Option<Duration>,
}
