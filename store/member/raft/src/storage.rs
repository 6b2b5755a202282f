//! What openraft stores: the log, the state machine and snapshots.

pub mod apply_thread;
pub mod log;
pub mod log_compaction;
pub mod raft_budget;
pub mod snapshot;
pub mod state_machine;
pub mod volume;
