//! The requests that a member brings to the leader: writes, linearizable reads and leases.

pub mod lag;
pub mod lease;
pub mod propose;
pub mod read_index;
pub mod write_error;
