//! Consensus: turns a request on any member into a log entry that every member applies, and makes
//! reads linearizable. openraft implements the Raft algorithm. This crate gives openraft a log, a
//! network and a state machine. It also implements what openraft leaves to the application: forwarding
//! proposals to the leader, read index on followers, forming a cluster only once, and lease requests,
//! which only the leader answers.
//!
//! Other crates use [`Node`]. They never see openraft's types, so openraft could be replaced. This
//! crate does not know gRPC.
//!
//! [`start`] must run on the consensus thread. Any thread may use the [`Node`] that it returns.
//!
//! Where to start:
//! - the path of a write: `requests/propose`
//! - the path of a read: `requests/read_index`
//! - the path of an append: `handler/appends`, then `storage/log`
//! - hung disks and broken links: `health`
//! - the path of a committed entry: `storage/state_machine`, `storage/apply_thread`, then `store/member/apply`

// The futures of openraft are deeply nested.
#![recursion_limit = "256"]

#[cfg(test)]
extern crate self as mainstay_raft;

mod codec;
mod corruption;
mod handler;
mod health;
mod leadership;
mod member_lists;
/// Runs whole members for tests, each with its log, store and network. The integration tests use the
/// same file.
#[cfg(test)]
#[allow(dead_code, reason = "the integration tests use the rest")]
#[path = "../tests/members/support.rs"]
mod members;
mod membership;
mod node;
mod offline;
mod peer;
mod process;
mod replication;
mod requests;
mod start;
mod storage;
mod types;

pub use corruption::{CorruptionChecker, HashComparison, HashError, MemberHash};
pub use handler::listen::PeerListener;
pub use leadership::changes::ClusterChanges;
pub use leadership::pauses::{HeartbeatGaps, LongestPauses};
pub use leadership::transfer::TransferError;
pub use member_lists::{Member, Role};
pub use membership::change::{MembershipPolicy, new_member_id};
pub use membership::identity::{Identity, IdentityError, InitialCluster};
pub use membership::rules::{MembershipChange, MembershipRefusal};
pub use membership::versions::{ClusterVersions, FormatError, Versions};
pub use membership::{identity, same_urls};
pub use node::status::{MemberReport, NodeMetrics, NodeStatus};
pub use node::switch::SwitchError;
pub use node::{Node, OnDifference};
pub use offline::describe;
pub use offline::force_new::Force;
pub use offline::imported_log::ImportedLog;
pub use offline::roll_call::{Absence, RollCall};
pub use peer::first_data::{ADVICE as RESTORE_ADVICE, FirstData};
#[doc(hidden)]
pub use peer::fuzzing;
pub use peer::handshake::{Dialler, fetch_members, fetch_removal};
pub use peer::peers::PeerMetrics;
pub use peer::protocol::{OlderMember, OlderMembers};
pub use peer::rehearsal::{is_rehearsal, rehearsal_id};
pub use peer::simulated::SimulatedNetwork;
pub use peer::{PeerError, ROUND_TRIP_BOUND_MICROS, SharedTraffic, Traffic};
pub use process::file_system::FileSystem;
pub use process::observer::Observer;
pub use process::planted::PlantedFault;
pub use process::removal::{Removal, SHUTDOWN_DELAY as REMOVAL_SHUTDOWN_DELAY};
pub use process::tasks::Tasks;
pub use requests::lease::{LeaseError, calls_of_renewals};
pub use requests::propose::WAITING_REQUESTS_MAX;
pub use requests::read_index::ReadError;
pub use requests::write_error::{Doubt, Refusal, WriteError};
pub use start::bootstrap::BootstrapError;
pub use start::join::{JoinError, join};
pub use start::stored_data::difference::check as check_no_difference;
pub use start::stored_data::loss::is_unfinished as is_being_forced;
pub use start::stored_data::{DataError, check_data, is_unused, remove_first_files};
pub use start::{Parts, Settings, StartError, start};
pub use storage::log_compaction::Limits as LogCompactionLimits;
pub use storage::volume::{
    RESERVE_MIN, free_bytes, make_room_for_start, release_start_space, room_for_writes,
};
pub use types::Peer;
