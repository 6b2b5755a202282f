//! The cluster id of a rehearsal. It differs from that of production, so no member of one works with a member of the other.

use mainstay_ids::ClusterId;

use crate::process::random;

/// The upper half of the cluster id of a rehearsal. The lower half is random.
const REHEARSAL: u64 = 0x7265_6865;

/// A new cluster id, by which other members recognise a rehearsal.
pub fn rehearsal_id() -> ClusterId {
    ClusterId(REHEARSAL << 32 | random::number() >> 32)
}

pub fn is_rehearsal(cluster: ClusterId) -> bool {
    cluster.0 >> 32 == REHEARSAL
}
