//! What the operator remembers about a member that gets its data from the leader. See `../catch_up.rs`.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The last position of a member that differed from the position before it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CatchUp {
    pub position: Position,
    /// When the operator saw the member at this position.
    pub seen: Timestamp,
    /// When the member last made progress. `None` until the operator has two positions to compare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved: Option<Timestamp>,
    /// How many snapshots the operator has seen begin.
    pub snapshots: u32,
}

/// How far a member has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Position {
    /// The leader has yet to send this many bytes of a snapshot.
    RemainingBytes(u64),
    /// The member has applied the log up to this index.
    Applied(u64),
}
