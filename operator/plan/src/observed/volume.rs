//! The PersistentVolumes behind the claims, and the nodes that can mount them.

/// The PersistentVolume of a claim.
#[derive(Clone, Debug, PartialEq)]
pub struct PersistentVolume {
    pub name: String,
    /// Its resource version.
    pub version: String,
    pub reclaim: Reclaim,
    /// `None` if every node can mount it, or if the nodes cannot be read.
    pub place: Option<Place>,
    /// False if its storage class is known to have no other volume for a new member.
    pub has_successor: bool,
}

/// What happens to a PersistentVolume when its claim is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reclaim {
    Retained,
    /// It is deleted, unless the operator changes its reclaim policy first.
    Deleted,
    /// It is deleted, and the operator is not allowed to change that.
    AlwaysDeleted,
}

/// The nodes that the node affinity of a volume selects.
#[derive(Clone, Debug, PartialEq)]
pub struct Place {
    /// The values in the node affinity: the name of a node or of a zone.
    pub name: String,
    /// Whether the volume is on the disk of a node.
    pub is_local: bool,
    /// The state of the best of these nodes.
    pub nodes: Availability,
}

/// Whether the scheduler can put the pod of a member on a node. Ordered from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    /// There is no such node.
    Missing,
    /// The node is not ready, or is marked as out of service.
    Down,
    /// The node is cordoned, or has a taint that the members do not tolerate.
    Closed,
    Open,
}

/// A PersistentVolume whose reclaim policy the operator has changed from `Delete` to `Retain`.
#[derive(Clone, Debug, PartialEq)]
pub struct RetainedVolume {
    pub name: String,
    /// Its resource version.
    pub version: String,
    /// The member whose data it has.
    pub ordinal: u32,
}
