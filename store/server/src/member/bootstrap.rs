//! What a member needs before it opens its components: its cluster, its identity, and its first data.

mod discovery;
pub mod first_start;
pub mod force_once;
pub mod intent;
pub mod local_member;
pub mod restoration;
pub mod takeover;
