//! The operator: its process, and the controllers for all resources.
//!
//! `process` starts the controllers `clusters`, `backups`, `access` and `keysets`, and the report in `stored_resources`. They
//! do not import from each other, and share only what `reconciler` offers.
//!
//! Read `process/run.rs` for the start of the process, `clusters.rs` for what triggers a reconcile of a cluster, and
//! `clusters/reconcile.rs` for the reconcile itself. `operator/plan` makes the decisions, `operator/act` carries them out.

mod access;
mod backups;
mod clusters;
mod keysets;
mod process;
mod reconciler;
mod stored_resources;

pub use process::{check, log, options, run};
