//! Copies of a whole store: snapshots for other members, and both directions of a backup.

pub(crate) mod frozen_store;
pub(crate) mod load;
mod refill;
pub(crate) mod snapshot;
