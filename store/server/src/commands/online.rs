//! The commands that are clients of a running cluster.

pub mod archive;
pub mod download;
pub mod migrate;
pub mod store;
pub mod usage;
