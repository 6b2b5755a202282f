//! A multi-version key-value store on RocksDB: the value of every key at every revision that is not
//! compacted.
//!
//! [`Store`] reads from any thread. There is one [`Writer`]. It writes in batches, and each batch
//! becomes visible as a whole. The raft log is the write-ahead log: nothing in the store is durable
//! before a flush, and [`Store::flushed_applied`] returns the applied position of the last flush.
//!
//! Equal batches must give equal stores on every member. So this crate must not read a clock, a random
//! number or the environment, and it touches no file outside its own directory. It must not know gRPC.
//! The format on disk is in `docs/internals/formats.md#the-format-of-the-store`. Read `write/batch.rs` next, then
//! `read/reader.rs`.

mod copy;
mod db;
mod error;
mod format;
mod index;
mod open;
mod options;
mod read;
mod shared;
mod store;
mod upkeep;
pub mod work;
mod write;

pub use copy::frozen_store::FrozenStore;
pub use copy::load::{LoadSummary, LoadedRows, Loader, Write};
pub use copy::snapshot::{ReceivedSnapshot, SnapshotFile, SnapshotInfo, verify_snapshot};
pub use db::directory::POINTER as POINTER_FILE;
pub use error::Error;
pub use format::schema::{DEFAULT_STORE, Format, UNHASHED_META};
pub use open::check::{CheckedStore, check};
pub use open::inspect::{Inspector, RecordInfo};
pub use options::{
    BlockCache, CACHE_BYTES, CompactionObserver, EarlyFlush, Options, WRITE_BUFFER_BYTES,
};
pub use read::changes::ChangeList;
pub use read::held::{Hold, Position};
pub use read::history::Change;
pub use read::kept::KeptRecords;
pub use read::key_set::KeySet;
pub use read::keys::{KeyMeta, RangeSize};
pub use read::listing::{ListFormat, Listing};
pub use read::part_hash::PartHash;
pub use read::pinned_read::PinnedRead;
pub use read::previous::{KeyFilter, PrevReader};
pub use read::range::RangeResult;
pub use read::survey::KeyUsage;
pub use shared::compactor::HashKv;
pub use shared::removal_backlog::RemovalBacklog;
pub use shared::removal_delays::RemovalDelay;
pub use shared::stats::{Size, Stats};
pub use store::Store;
pub use upkeep::full_volume::MERGE_BYTES_MAX;
pub use write::batch::{Batch, Writer};
pub use write::long_delete::{LongDelete, LongDeleteResult};
pub use write::mutation::Mutation;
