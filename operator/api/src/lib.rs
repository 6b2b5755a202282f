//! The custom resources: `MainstayCluster`; `MainstayBackup` and `MainstayBackupSchedule`; `MainstayUser`
//! and `MainstayRole`; `MainstayKeySet`; `MainstayStore`.
//!
//! `crdgen` generates `crds/` from these Rust types, and `kubectl explain` prints their doc comments. Rules that
//! the API server can check are CEL expressions next to the field. Rules that depend on the state of the cluster
//! are in the planner (`operator/plan`).
//!
//! Read next: `cluster.rs` (spec), `status.rs` (status) and `condition.rs` (conditions and reasons).

// The lint reports `type_` and `json_path` of the printer columns as duplicates.
#![allow(clippy::duplicated_attributes)]
// `KubeSchema` makes private copies of the specs. With the serde attribute that `legacy.rs` needs, nothing reads their fields.
#![allow(dead_code)]

pub mod access;
pub mod annotation;
pub mod archive;
pub mod backup;
pub mod bootstrap;
pub mod cluster;
pub mod condition;
pub mod definition;
pub mod keyset;
mod legacy;
pub mod maintenance;
pub mod name_schema;
pub mod owner;
pub mod pod_template;
pub mod quantity;
pub mod readable;
pub mod recovery;
pub mod scheduling;
pub mod secret;
pub mod server;
pub mod service;
pub mod status;
pub mod storage;
pub mod store;
pub mod tls;

pub use access::{MainstayRole, MainstayUser};
pub use backup::{MainstayBackup, MainstayBackupSchedule};
pub use cluster::{MainstayCluster, MainstayClusterSpec};
pub use keyset::MainstayKeySet;
pub use status::MainstayClusterStatus;
pub use store::MainstayStore;

/// The API group of all resources.
pub const GROUP: &str = "mainstay.dev";
/// The API version of all resources.
pub const VERSION: &str = "v1alpha1";
/// Finalizer of a `MainstayCluster`. It stays until the operator has cleaned up.
pub const FINALIZER: &str = "mainstay.dev/cluster";
