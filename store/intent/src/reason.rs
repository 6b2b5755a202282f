//! Texts in the reasons that a member gives on `/readyz`. The operator searches for them, so they must not change.

/// The mode of the intent is `hold`.
pub const HELD: &str = "the intent is to hold";
/// The data directory is empty, but the cluster already knows this member.
pub const DATA_LOST: &str = "already been bootstrapped, but its data directory is empty";
/// The data belongs to a member that was removed, so it cannot be used again.
pub const REMOVED: &str = "this member was removed from its cluster";
/// No other member answers.
pub const NO_CLUSTER_FOUND: &str = "cannot fetch cluster info from peer urls";
/// The members of the cluster differ from the members that the intent lists.
pub const MEMBERS_DIFFER: &str = "error validating peerURLs";
/// The snapshot is missing or damaged, or there is no space for it.
pub const CANNOT_RESTORE: &str = "cannot be restored";
