//! Tests the planner against a small simulated cluster: readable scenarios, and properties over thousands of random
//! histories.
//!
//! The simulation includes the StatefulSet controller, nodes, pods, volumes, servers with their intents, and the member list.
//! It models what these components really do, not what the planner expects them to do.

mod act;
mod argocd;
mod backup_checks;
mod disturbances;
mod drain;
mod driver;
mod former_cluster;
mod history;
mod interference;
mod kubernetes;
mod node_search;
mod nodes;
mod observe;
mod people;
mod people_properties;
mod persistent_volumes;
mod placement;
mod properties;
mod random_events;
mod safety_checks;
mod scenarios;
mod servers;
mod status_properties;
mod world;

/// The version of a new cluster, a later patch version of it, and the two releases before it.
const THIS: &str = env!("CARGO_PKG_VERSION");
const PATCHED: &str = concat!(
    env!("CARGO_PKG_VERSION_MAJOR"),
    ".",
    env!("CARGO_PKG_VERSION_MINOR"),
    ".99"
);
const PREVIOUS: &str = "0.4.0";
const BEFORE_PREVIOUS: &str = "0.3.0";

/// This release with another patch number.
fn patch_version(patch: u8) -> String {
    PATCHED.replace(".99", &format!(".{patch}"))
}
