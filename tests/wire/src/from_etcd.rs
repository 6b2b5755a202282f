//! Suites for the ways in which a user replaces etcd.

pub mod drop_in;
pub mod migrate;
pub mod old_data;
