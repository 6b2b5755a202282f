//! The process of the operator: controllers for all resources, leader election and metrics.
//!
//! Read `run.rs` for the start of the process, `clusters.rs` for what triggers a reconcile of a cluster, and
//! `reconcile.rs` for the reconcile itself. `operator/plan` makes the decisions, `operator/act` carries them out.

mod access;
mod backoff;
mod backups;
pub mod check;
mod clusters;
mod context;
mod events;
#[cfg(test)]
mod fake_api;
mod keysets;
mod labels;
mod lease;
pub mod log;
mod marks;
mod metrics;
pub mod options;
mod probes;
mod reconcile;
mod reconcile_common;
mod roles;
pub mod run;
mod scope;
mod sessions;
mod status;
mod stored_resources;
mod unobserved;
mod upgrade_lock;
mod watches;
