//! Keeps the records that are in use, so that a list or an update needs no lookup in RocksDB.
//!
//! A record never changes, so an entry cannot be wrong: the index decides which record a read gets. An entry is removed
//! only to free its memory: by the next write of its key, or by the compaction if an old version was read.

use std::{
    hash::{BuildHasherDefault, DefaultHasher},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;
use quick_cache::{
    OptionsBuilder, Weighter,
    sync::{Cache, DefaultLifecycle},
};

use crate::{
    error::Error,
    format::{record::Record, revision::Revision, schema::record_key},
    shared::{inner::Inner, pending::PendingWrite},
};

/// The memory of an entry beside its row: its place in two tables that grow by doubling, and the count of references.
const ENTRY_BYTES: usize = 224;
/// The tables never shrink. With this minimum, many small entries cannot leave large tables behind.
const WEIGHT_MIN: usize = 1024;
/// Each shard has a lock, and at least this much of the memory. A record that needs most of a shard is not kept.
const SHARD_BYTES_MIN: usize = 8 << 20;
const SHARDS_MAX: usize = 64;
/// A list that is larger than the cache does not displace this part. The rest is for new entries.
const PROTECTED_SHARE: f64 = 0.75;

/// The number of the open store, which is not used again as its id could be, and the revision.
type Key = (u64, i64, u32);

struct Row {
    bytes: Bytes,
    /// Whether it was added or read since the last [`RecordCache::release_idle`].
    is_recent: AtomicBool,
}

/// The cache returns clones, so only this sees a read.
impl Clone for Row {
    fn clone(&self) -> Row {
        self.is_recent.store(true, Relaxed);
        Row::from(self.bytes.clone())
    }
}

impl From<Bytes> for Row {
    fn from(bytes: Bytes) -> Row {
        Row {
            bytes,
            is_recent: AtomicBool::new(true),
        }
    }
}

#[derive(Clone)]
struct RowMemory;

impl Weighter<Key, Row> for RowMemory {
    fn weight(&self, _: &Key, row: &Row) -> u64 {
        entry_bytes(row.bytes.len()) as u64
    }
}

/// The allocator rounds a size up by at most a quarter.
pub(crate) fn entry_bytes(row_bytes: usize) -> usize {
    WEIGHT_MIN.max(ENTRY_BYTES + row_bytes + row_bytes / 4)
}

/// The cache of all stores of a database.
pub(crate) struct RecordCache {
    /// The hash has no random key, so that a simulation repeats itself. Clients do not choose revisions.
    rows: Cache<Key, Row, RowMemory, BuildHasherDefault<DefaultHasher>>,
    /// Until the first insert, writes need not search for the records that they supersede.
    is_used: AtomicBool,
    capacity: AtomicUsize,
}

impl RecordCache {
    pub fn new(bytes: usize) -> Result<RecordCache, Error> {
        let options = OptionsBuilder::new()
            .weight_capacity(bytes as u64)
            .shards(1 << (bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX).ilog2())
            .hot_allocation(PROTECTED_SHARE)
            .build()
            .map_err(std::io::Error::other)?;
        let (hasher, lifecycle) = (BuildHasherDefault::new(), DefaultLifecycle::default());
        Ok(RecordCache {
            rows: Cache::with_options(options, RowMemory, hasher, lifecycle),
            is_used: AtomicBool::new(false),
            capacity: bytes.into(),
        })
    }

    pub fn bytes(&self) -> u64 {
        self.rows.weight()
    }

    pub fn capacity(&self) -> usize {
        self.capacity.load(Relaxed)
    }

    /// A closed cache stays closed.
    pub fn resize(&self, bytes: usize) {
        let change = |old| (old != 0 && old != bytes).then_some(bytes);
        if self.capacity.fetch_update(Relaxed, Relaxed, change).is_ok() {
            self.rows.set_capacity(bytes as u64);
        }
    }

    pub fn release_idle(&self) {
        self.rows
            .retain(|_, row| row.is_recent.swap(false, Relaxed));
    }

    /// Frees all entries, and takes no new ones.
    pub fn close(&self) {
        self.resize(0);
    }
}

/// The entries of one store.
#[derive(Clone, Copy)]
pub(crate) struct CachedRecords<'a> {
    cache: &'a RecordCache,
    store: u64,
}

impl Inner {
    /// Reads a record through the cache.
    pub fn record(&self, revision: Revision) -> Result<Option<Record>, Error> {
        let cached = self.cached_records();
        if let Some(record) = cached.get(revision)? {
            return Ok(Some(record));
        }
        let row = self.db.get(&record_key(revision))?;
        row.map(|row| cached.keep(revision, row)).transpose()
    }

    pub fn cached_records(&self) -> CachedRecords<'_> {
        CachedRecords {
            cache: &self.database().records,
            store: self.compactor.doorbell.number,
        }
    }
}

impl CachedRecords<'_> {
    fn key(self, revision: Revision) -> Key {
        (self.store, revision.main, revision.sub)
    }

    pub fn contains(self, revision: Revision) -> bool {
        self.cache.rows.contains_key(&self.key(revision))
    }

    pub fn get(self, revision: Revision) -> Result<Option<Record>, Error> {
        let row = self.cache.rows.get(&self.key(revision));
        row.map(|row| Record::decode(revision, row.bytes))
            .transpose()
    }

    /// Decodes a committed row, and keeps it. It must not be a slice of a larger buffer.
    pub fn keep(self, revision: Revision, row: Bytes) -> Result<Record, Error> {
        let record = Record::decode(revision, row.clone())?;
        if !record.tombstone {
            self.insert(revision, row);
        }
        Ok(record)
    }

    fn insert(self, revision: Revision, row: Bytes) {
        self.cache.is_used.store(true, Relaxed);
        self.cache.rows.insert(self.key(revision), row.into());
    }

    /// Returns whether the cache had the record.
    pub fn remove(self, revision: Revision) -> bool {
        self.cache.is_used.load(Relaxed) && self.cache.rows.remove(&self.key(revision)).is_some()
    }

    pub fn remove_all(self) {
        self.cache.rows.retain(|key, _| key.0 != self.store);
    }

    /// A committed record takes the place of the one before it, if a reader or a watcher has needed that one.
    pub fn replace_previous(self, write: &PendingWrite, buffer: &mut Vec<u8>) {
        let record = &write.record;
        let was_cached = record.prev.is_some_and(|prev| self.remove(prev));
        if !record.tombstone && (was_cached || write.before.is_some()) {
            buffer.clear();
            record.encode(buffer);
            self.insert(record.revision, Bytes::copy_from_slice(buffer));
        }
    }
}
