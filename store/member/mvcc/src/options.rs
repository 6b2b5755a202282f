//! The options of a store.

use std::{fmt, path::PathBuf, sync::Arc};

use mainstay_rocksdb::{Cache, WriteBufferManager};

/// Default size of each of the two caches in bytes.
pub const CACHE_BYTES: usize = 64 << 20;
/// Default size of a memtable in bytes.
pub const WRITE_BUFFER_BYTES: usize = 32 << 20;
const OPEN_FILES_MAX: u16 = 2048;

/// Options for opening a store.
#[derive(Debug, Clone)]
pub struct Options {
    /// Directory of the store; created if missing. Nothing else may be in it.
    pub dir: PathBuf,
    /// Whether checkpoints of the index are written to disk, so that the next start is fast.
    pub checkpoint: bool,
    pub cache: BlockCache,
    /// Memory for the records that are in use.
    pub record_cache_bytes: usize,
    /// While the indexes of all stores are larger, those of a snapshot may not fit beside them.
    pub doubled_index_bytes_max: u64,
    /// The memory for older versions while the indexes are loaded. After that, see [`crate::Store::limit_versions`].
    pub version_bytes_max: u64,
    /// Size of a memtable in bytes. RocksDB flushes a full one.
    pub write_buffer_bytes: usize,
    pub early_flush: EarlyFlush,
    /// Threads that RocksDB uses for flushes and compactions; at least two.
    pub background_threads: usize,
    /// Files that RocksDB keeps open.
    pub open_files_max: u16,
    /// For a simulation: no thread works in the background, and the caller calls [`crate::Store::work_in_background`].
    pub manual_background: bool,
    /// Whether the compactions of a large store also compute etcd's hash, which reads the whole store.
    pub hash_large_compactions: bool,
    pub on_compaction: CompactionObserver,
    /// A planted fault for the chaos tests: the applied position is written after the effects of
    /// its entries, not with them.
    #[cfg(feature = "planted-faults")]
    pub fault_split_applied: bool,
}

impl Options {
    pub fn new(dir: impl Into<PathBuf>) -> Options {
        Options {
            dir: dir.into(),
            checkpoint: true,
            cache: BlockCache::new(CACHE_BYTES),
            record_cache_bytes: CACHE_BYTES,
            doubled_index_bytes_max: u64::MAX,
            version_bytes_max: u64::MAX,
            write_buffer_bytes: WRITE_BUFFER_BYTES,
            early_flush: EarlyFlush::default(),
            background_threads: 2,
            open_files_max: OPEN_FILES_MAX,
            manual_background: false,
            hash_large_compactions: false,
            on_compaction: CompactionObserver::default(),
            #[cfg(feature = "planted-faults")]
            fault_split_applied: false,
        }
    }
}

/// RocksDB's cache of uncompressed blocks. Clones share the memory, so a member that has two stores open
/// while it installs a snapshot needs no second cache.
#[derive(Clone)]
pub struct BlockCache(pub(crate) Cache);

impl BlockCache {
    pub fn new(bytes: usize) -> BlockCache {
        // The block of a long value must fit into a shard. A lookup of another record can pass it, and would read it each time.
        const SHARD_BYTES_MIN: usize = 4 << 20;
        const SHARDS_MAX: usize = 64;
        let mut options = mainstay_rocksdb::LruCacheOptions::default();
        options.set_capacity(bytes);
        options.set_num_shard_bits(
            (bytes / SHARD_BYTES_MIN)
                .clamp(1, SHARDS_MAX)
                .ilog2()
                .cast_signed(),
        );
        BlockCache(Cache::new_lru_cache_opts(&options))
    }
}

impl fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BlockCache")
    }
}

/// Flushes write buffers before they are full. Their own size cannot change while the database is open (`db/tuning.rs`).
#[derive(Clone)]
pub struct EarlyFlush(pub(crate) WriteBufferManager);

impl EarlyFlush {
    const NEVER: usize = 1 << 50;

    pub(crate) fn set(&self, bytes: Option<usize>) {
        self.0.set_buffer_size(bytes.unwrap_or(EarlyFlush::NEVER));
    }
}

impl Default for EarlyFlush {
    fn default() -> Self {
        EarlyFlush(WriteBufferManager::new_write_buffer_manager(
            EarlyFlush::NEVER,
            false,
        ))
    }
}

impl fmt::Debug for EarlyFlush {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EarlyFlush")
    }
}

/// Called with true when the store begins to remove compacted records, and with false when it has
/// finished. The observer can measure the time between the two calls; this crate does not use a clock.
#[derive(Clone)]
pub struct CompactionObserver(pub Arc<dyn Fn(bool) + Send + Sync>);

impl Default for CompactionObserver {
    fn default() -> Self {
        CompactionObserver(Arc::new(|_| {}))
    }
}

impl fmt::Debug for CompactionObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CompactionObserver")
    }
}
