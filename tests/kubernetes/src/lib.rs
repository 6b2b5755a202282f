//! A real Kubernetes node on this machine, for the operator's tests and for manual use.
//!
//! The node is one process tree in its own Linux namespaces, like a container. It has its own
//! network, iptables rules, mounts and processes, so it does not disturb the machine. Killing its
//! first process stops the whole node. Outside of its namespaces, the node changes only a few things:
//! a network interface, control groups and some kernel settings. `host_changes.rs` records the
//! kernel settings and restores them, even after a run that was killed.
//!
//! The entry points are [`Node::up`] and [`Node::down`]. Read `node.rs` first, then `init.rs`, the
//! first process of the node. With [`Options::workers`], this node runs only the control plane, and
//! [`Workers`] controls further nodes in three zones.

mod addresses;
mod boot;
mod cgroup;
pub mod chart;
mod control_plane;
mod copy;
pub mod etcd_image;
mod expect;
mod folder;
pub mod gitops;
mod host_changes;
mod identity;
pub mod image;
pub mod init;
pub mod kubeadm;
mod kubectl;
mod network;
mod node;
mod node_config;
mod node_programs;
pub mod nodes;
mod object_watch;
mod objects;
pub mod operator;
pub mod provisioner;
pub mod quick_start;
pub mod suite;
mod tools;
mod workers;

pub use addresses::IpFamilies;
pub use folder::Folder;
pub use kubectl::Kubectl;
pub use node::{Node, Options, down, load};
pub use workers::Workers;
pub use workers::name::{WorkerName, Zone};

/// The name of the Kubernetes node, of its network interface on this machine and of its control
/// groups. A machine can run only one cluster.
pub const NAME: &str = "mainstay-node";
