//! The commands that are clients of a running cluster.

pub mod archive;
pub mod connect;
pub mod download;
pub mod store;
pub mod usage;
