//! Reads and writes the log of a member whose raft does not run.

pub mod describe;
pub mod force_new;
pub mod imported_log;
