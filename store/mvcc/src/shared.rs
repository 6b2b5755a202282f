//! The state that readers, the writer and the background thread share. It calls none of them.

pub(crate) mod checkpoint_schedule;
pub(crate) mod parallel;
pub(crate) mod pending;
pub(crate) mod stats;
