//! The periodic tasks of a running member.

pub mod cluster_version;
pub mod compactor;
pub mod corruption;
pub mod idle_memory;
pub mod memory;
pub mod warnings;
