//! Collects the state of a cluster from Kubernetes and from its members, as input for the planner.
//!
//! This crate only reads. State that it cannot determine is marked as unknown. Start with [`observe`]: it reads
//! the objects (`objects.rs`), asks the members (`members.rs`), and combines the results.

pub mod archive;
pub mod auth;
mod certificates;
mod cluster;
#[cfg(test)]
mod fake_api;
mod members;
mod mounts;
#[cfg(test)]
mod node_tests;
mod nodes;
pub mod objects;
mod observation;
mod persistent_volumes;
pub mod placement;
mod places;
mod pods;
mod problems;
mod record;
mod refusals;
pub mod restore;
mod survey;
mod volumes;

pub use cluster::{Reader, observe_cluster};
pub use observation::{Observation, Ports, Route, Source, observe};
pub use problems::pod_creation_error;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {kind}: {source}")]
    Read {
        kind: String,
        source: Box<kube::Error>,
    },
    #[error("cannot compare the objects of the cluster: {0}")]
    Drift(mainstay_operator_act::Error),
}

pub use pods::fetch_notes;
