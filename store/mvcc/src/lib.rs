//! A multi-version key-value store on RocksDB: the value of every key at every revision that is not
//! compacted.
//!
//! [`Store`] reads from any thread. There is one [`Writer`]. It writes in batches, and each batch
//! becomes visible as a whole. The raft log is the write-ahead log: nothing in the store is durable
//! before a flush, and [`Store::flushed_applied`] returns the applied position of the last flush.
//!
//! Equal batches must give equal stores on every member. So this crate must not read a clock, a random
//! number or the environment, and it touches no file outside its own directory. It must not know gRPC.
//! The format on disk is in `docs/internals/store-format.md`. Read `batch.rs` next, then
//! `reader.rs`.

mod accounting;
mod backend_row;
mod background;
mod batch;
mod check;
mod compaction;
#[cfg(test)]
mod compaction_tests;
mod db;
mod directory;
mod error;
mod frozen_store;
mod hash;
mod history;
mod index;
mod inspect;
mod links;
mod load;
mod long_delete;
mod mutation;
mod open;
mod options;
mod parallel;
mod pending;
mod pinned_read;
mod previous;
mod range;
mod reader;
mod reclaim;
mod record;
mod removal;
mod replay;
mod revision;
mod schema;
mod snapshot;
mod state;
mod stats;
mod store;
mod stores;
mod survey;
mod varint;

pub use batch::{Batch, Writer};
pub use check::{CheckedStore, check};
pub use directory::POINTER as POINTER_FILE;
pub use error::Error;
pub use frozen_store::FrozenStore;
pub use hash::HashKv;
pub use history::Change;
pub use inspect::{Inspector, RecordInfo};
pub use load::{LoadSummary, LoadedRows, Loader, Write};
pub use long_delete::{LongDelete, LongDeleteResult};
pub use mutation::Mutation;
pub use options::{BlockCache, CACHE_BYTES, CompactionObserver, Options, WRITE_BUFFER_BYTES};
pub use pinned_read::PinnedRead;
pub use previous::{KeyFilter, PrevReader};
pub use range::RangeResult;
pub use snapshot::{ReceivedSnapshot, SnapshotFile, SnapshotInfo, verify_snapshot};
pub use stats::{Size, Stats};
pub use store::{KeyMeta, Store};
pub use survey::KeyUsage;

/// The id of the store that [`Store::open`] returns. [`Store::open_other`] opens the others.
pub const DEFAULT_STORE: u64 = 0;
