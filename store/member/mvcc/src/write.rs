//! The one writer of a store and its commits. Read `batch.rs` first.

pub(crate) mod batch;
mod loading;
pub(crate) mod long_delete;
pub(crate) mod mutation;
