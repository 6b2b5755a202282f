//! Reads of keys, changes and hashes, from any thread. Read `reader.rs` first.

pub(crate) mod changes;
pub(crate) mod hash;
pub(crate) mod held;
pub(crate) mod history;
pub(crate) mod kept;
pub(crate) mod key_set;
pub(crate) mod keys;
pub(crate) mod listing;
pub(crate) mod part_hash;
pub(crate) mod pinned_read;
pub(crate) mod previous;
pub(crate) mod range;
pub(crate) mod reader;
mod selection;
pub(crate) mod survey;
