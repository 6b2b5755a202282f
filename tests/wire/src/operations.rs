//! Suites for the work of an administrator.

pub mod admin_mistakes;
pub mod archive;
pub mod buckets;
pub mod commands;
pub mod diagnostics;
pub mod histories;
pub mod member;
pub mod replicas;
pub mod snapshot;
pub mod stores;
pub mod telemetry;
