//! The flow of entries: how the leader sends them, and when a follower refuses them.

pub mod admission;
pub mod append_stream;
pub mod heartbeat;
pub mod lost_entries;
pub mod network;
