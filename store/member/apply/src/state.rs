//! What apply keeps in memory about the stores and the cluster.

pub(crate) mod alarm;
pub(crate) mod applied_state;
pub(crate) mod changes;
pub(crate) mod former;
pub(crate) mod recovery;
pub(crate) mod tenant;
pub(crate) mod tenants;
pub(crate) mod writers;
