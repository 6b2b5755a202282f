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
//! - the path of a write: `propose`
//! - the path of a read: `read_index`
//! - the path of an append: `peer/serve`, then `log`
//! - hung disks and broken links: `health`
//! - the path of a committed entry: `state_machine`, `apply_thread`, then `store/apply`

#[cfg(test)]
extern crate self as mainstay_raft;

mod admission;
mod append_stream;
mod applied;
mod apply_thread;
mod bootstrap;
mod changes;
mod codec;
mod consensus;
mod corruption;
pub mod describe;
mod file_system;
mod force_new;
mod former_leader;
#[doc(hidden)]
pub mod fuzzing;
mod handler;
mod health;
mod heartbeat;
pub mod identity;
mod imported_log;
mod join;
mod leadership;
mod lease;
mod log;
mod log_compaction;
mod lost_entries;
/// Runs whole members for tests, each with its log, store and network. The integration tests use the
/// same file.
#[cfg(test)]
#[allow(dead_code, reason = "the integration tests use the rest")]
#[path = "../tests/members/support.rs"]
mod members;
mod membership;
mod network;
mod node;
mod observer;
mod pauses;
mod peer;
mod peers;
mod propose;
mod read_index;
pub mod same_urls;
mod snapshot;
mod start;
mod state_machine;
mod status;
mod stored_data;
mod tasks;
mod transfer;
mod types;
mod versions;

pub use bootstrap::BootstrapError;
pub use changes::ClusterChanges;
pub use corruption::{CorruptionChecker, HashComparison, HashError, MemberHash};
pub use file_system::FileSystem;
pub use identity::{Identity, IdentityError, InitialCluster};
pub use imported_log::ImportedLog;
pub use join::{JoinError, join};
pub use lease::LeaseError;
pub use log_compaction::Limits as LogCompactionLimits;
pub use membership::Member;
pub use membership::change::{MembershipChangeError, MembershipPolicy, new_member_id};
pub use membership::removal::{Removal, SHUTDOWN_DELAY as REMOVAL_SHUTDOWN_DELAY};
pub use membership::rules::{MembershipChange, MembershipRefusal};
pub use node::Node;
pub use observer::Observer;
pub use pauses::{HeartbeatGaps, LongestPauses};
pub use peer::dial::Dialler;
pub use peer::listen::PeerListener;
pub use peer::{PeerError, ROUND_TRIP_BOUND_MICROS, SharedTraffic, Traffic};
pub use propose::{ProposeError, WAITING_REQUESTS_MAX};
pub use read_index::ReadError;
pub use start::{Parts, Settings, StartError, start};
pub use status::{NodeMetrics, NodeStatus, PeerMetrics};
pub use stored_data::{DataError, check_data};
pub use tasks::Tasks;
pub use transfer::TransferError;
pub use types::Peer;
pub use versions::{ClusterVersions, FormatError, Versions};
