//! What happens to a cluster between its start and its recovery.

pub mod random;
pub mod stories;
