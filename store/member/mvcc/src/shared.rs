//! The state that readers, the writer and the background thread share. It calls none of them.

pub(crate) mod checkpoint_schedule;
pub(crate) mod compactor;
pub(crate) mod database;
pub(crate) mod inner;
pub(crate) mod parallel;
pub(crate) mod pending;
pub(crate) mod record_cache;
pub(crate) mod removal_backlog;
pub(crate) mod removal_delays;
pub(crate) mod stats;
