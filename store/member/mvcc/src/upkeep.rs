//! The work of the background thread: it frees space and writes checkpoints of the index.

pub(crate) mod background;
pub(crate) mod checkpoint;
mod compaction;
#[cfg(test)]
mod compaction_tests;
mod deleted_stores;
mod forgetting;
pub(crate) mod full_volume;
mod reclaim;
pub(crate) mod removal;
