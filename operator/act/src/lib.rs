//! Executes the steps that the planner decides on. Steps are idempotent, and each names the object that it changes.
//!
//! This crate makes no decisions. `step` is the entry point. `render` builds the objects of a cluster, `tls` creates
//! certificates, `apply` writes objects to the API server, `applied_objects` detects drift, and `finalizer` keeps a
//! resource until its objects are deleted.

pub mod applied_objects;
pub mod apply;
mod error;
pub mod finalizer;
pub mod labels;
pub mod parts;
pub mod reclaim_policy;
pub mod render;
pub mod replace;
pub mod step;
pub mod tls;

pub use error::Error;
pub use step::Executor;
