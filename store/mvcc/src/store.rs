//! The store for readers, and the state that readers and the writer share.

use std::{
    ops::ControlFlow,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use mainstay_proto::etcdserverpb::RangeRequest;
use parking_lot::{RwLock, RwLockWriteGuard};

use crate::{
    copy::snapshot::{self, SnapshotInfo},
    db::Db,
    error::Error,
    format::{revision::Revision, schema, state::State},
    index::Index,
    options::Options,
    read::{
        hash::{self, HashKv},
        history::{self, Change},
        pinned_read::PinnedRead,
        range::{self, Bounds, RangeResult},
        reader::Reader,
    },
    shared::{
        pending::PendingWrite,
        stats::{Counters, Size, Stats},
    },
    upkeep::{
        background::{Database, Registration},
        compaction::{self, Compactor},
    },
    write::batch::Writer,
};

/// Maximum attempts to read at the latest revision. The read is retried if that revision was compacted
/// during the read. That happens only if new writes and a compaction are committed within one read, so a
/// second retry is rare.
const RETRIES_MAX: usize = 16;

/// The latest state of an existing key, without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyMeta {
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    /// 0 if the key has no lease.
    pub lease: i64,
}

/// Maximum number of records that are added to the index each time its lock is taken. Every read needs this
/// lock too, and must not wait for the whole of a large commit: adding 100,000 records takes 50 ms.
pub(crate) const PUBLISH_RECORDS: usize = 256;

/// State that readers and commits share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub index: Index,
    /// The visible revision. While a large commit is published, the index may already have later
    /// records; a reader skips them as in a read at any older revision.
    pub revision: i64,
    /// The newest record in the index.
    pub newest_indexed: Revision,
    pub compact: i64,
}

impl Shared {
    /// Whether the index has no record after the revision `main`. Then the newest state of every key is its
    /// state at `main`.
    pub fn is_newest(&self, main: i64) -> bool {
        main >= self.newest_indexed.main
    }
}

pub(crate) struct Inner {
    pub db: Db,
    pub shared: RwLock<Shared>,
    pub compactor: Compactor,
    pub counters: Counters,
    /// Number of keys and records that were read for hashes.
    pub hash_progress: AtomicU64,
    revision: AtomicI64,
    compact: AtomicI64,
    logical_bytes: AtomicI64,
    /// See [`Store::delete`].
    pub deleted: AtomicBool,
}

impl Inner {
    pub fn new(db: Db, shared: Shared, compactor: Compactor, logical_bytes: i64) -> Inner {
        Inner {
            revision: AtomicI64::new(shared.revision),
            compact: AtomicI64::new(shared.compact),
            logical_bytes: AtomicI64::new(logical_bytes),
            counters: Counters::default(),
            hash_progress: AtomicU64::new(0),
            deleted: AtomicBool::new(false),
            compactor,
            db,
            shared: RwLock::new(shared),
        }
    }

    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    pub fn compact_revision(&self) -> i64 {
        self.compact.load(Ordering::Acquire)
    }

    pub fn logical_bytes(&self) -> u64 {
        u64::try_from(self.logical_bytes.load(Ordering::Acquire)).unwrap_or(0)
    }

    pub fn database(&self) -> &Database {
        &self.compactor.doorbell.database
    }

    /// Makes a whole commit visible: first the records go into the index, then the revision is raised.
    /// The records must already be in the database, because readers follow the link from a record to the previous one.
    pub fn publish(&self, state: &State, writes: &[PendingWrite]) {
        let mut shared = self.shared.write();
        for (number, chunk) in writes.chunks(PUBLISH_RECORDS).enumerate() {
            if number > 0 {
                RwLockWriteGuard::bump(&mut shared);
            }
            for write in chunk {
                shared.index.add(&write.record.key, write.latest);
                shared.newest_indexed = write.record.revision;
            }
        }
        shared.revision = state.revision;
        shared.compact = state.compact;
        if state.compact == state.revision {
            shared.index.mark_leftovers();
        }
        self.revision.store(state.revision, Ordering::Release);
        self.compact.store(state.compact, Ordering::Release);
        let logical_bytes = state.accounting.logical_bytes();
        self.logical_bytes.store(logical_bytes, Ordering::Release);
    }
}

/// Shared by the [`Writer`] and all clones of the [`Store`]. When the last handle of all stores of a database is
/// dropped, the database is closed (`background.rs`).
pub(crate) struct Handle {
    pub inner: Arc<Inner>,
    pub registration: Registration,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.inner.compactor.stop();
    }
}

/// Reads a store from any thread. Cheap to clone.
#[derive(Clone)]
pub struct Store(pub(crate) Arc<Handle>);

impl Store {
    /// Opens or creates the default store in `options.dir`. Removes replaced databases and snapshots that
    /// were not installed. The store must not be open elsewhere.
    pub fn open(options: Options) -> Result<(Store, Writer), Error> {
        crate::open::open(options)
    }

    pub(crate) fn inner(&self) -> &Inner {
        &self.0.inner
    }

    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader {
            inner: self.inner(),
            batch: None,
        }
    }

    /// The latest revision; 1 if nothing was ever written.
    pub fn revision(&self) -> i64 {
        self.inner().revision()
    }

    /// -1 if the store was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.inner().compact_revision()
    }

    /// Executes a range request. Supports every field except `serializable`.
    ///
    /// Errors: `Compacted`, `FutureRevision`, and failures of the store.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        self.inner().counters.count_range();
        for _ in 0..RETRIES_MAX {
            match range::range(&self.reader(), request) {
                Err(Error::Compacted) if request.revision <= 0 => {}
                result => return result,
            }
        }
        Err(Error::Compacted)
    }

    /// Returns a reader that reads one revision in chunks. A `revision` of 0 or less means the latest revision.
    pub fn pin(&self, revision: i64) -> Result<PinnedRead, Error> {
        let read_revision = self.reader().read_revision(revision)?;
        Ok(PinnedRead::new(self.clone(), read_revision))
    }

    /// Returns the changes whose main revision is in `from..=to`, in order. `to` may be above the latest
    /// revision. The result has only whole revisions. Once the total size of keys and values exceeds
    /// `bytes_max`, no further revision is added. So the result has at least one change if any exists.
    ///
    /// `want_prev` adds the previous record of each change, at the cost of one read per change. Errors:
    /// `Compacted` if `from` is below the compact revision.
    pub fn history(
        &self,
        from: i64,
        to: i64,
        bytes_max: usize,
        want_prev: bool,
    ) -> Result<Vec<Change>, Error> {
        history::history(self.inner(), from, to, bytes_max, want_prev)
    }

    /// Like [`Store::history`] without previous records, but passes the changes to `visit` one by
    /// one and keeps none. After the error `Compacted`, some changes may have been left out.
    pub fn visit_history(
        &self,
        from: i64,
        to: i64,
        visit: impl FnMut(Change) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        history::visit(self.inner(), from, to, visit)
    }

    /// etcd's HashKV. A `revision` of 0 means the latest revision.
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        hash::hash_kv(self.inner(), revision)
    }

    /// HashKV of a revision while the store is compacted to `compact_revision`. Only such hashes can
    /// be compared between members. Errors: `Compacted` if the store has another compact revision
    /// and has not kept this hash; `FutureRevision`.
    pub fn hash_kv_at(&self, revision: i64, compact_revision: i64) -> Result<HashKv, Error> {
        hash::hash_kv_at(self.inner(), revision, compact_revision)
    }

    /// The HashKV that the compaction to this revision has computed, if the store still has it.
    pub fn compaction_hash(&self, revision: i64) -> Option<HashKv> {
        self.inner().compactor.hash_of(revision)
    }

    /// A number that grows as long as a HashKV is being computed.
    pub fn hash_progress(&self) -> u64 {
        self.inner().hash_progress.load(Ordering::Relaxed)
    }

    /// CRC-32C of all rows of the store. Members with the same keys can have different hashes.
    pub fn hash(&self) -> Result<u32, Error> {
        hash::hash(self.inner())
    }

    pub fn size(&self) -> Size {
        Size {
            files_bytes: i64::try_from(self.inner().db.bytes()).unwrap_or(i64::MAX),
            logical_bytes: self.logical_bytes(),
        }
    }

    /// The bytes that count for the quota. Cheaper than [`Store::size`].
    pub fn logical_bytes(&self) -> i64 {
        self.inner().logical_bytes.load(Ordering::Acquire)
    }

    /// The memory of the index of keys in bytes, estimated from the number and the length of the keys.
    pub fn index_bytes(&self) -> u64 {
        self.inner().shared.read().index.bytes()
    }

    /// The part of [`Store::index_bytes`] that counts against a limit. Deleted keys that only a further write and
    /// compaction can remove must not prevent that write. After it, they count again beyond a fifth of the index.
    pub fn needed_index_bytes(&self) -> u64 {
        let shared = self.inner().shared.read();
        let needed = shared.index.bytes_without_leftovers();
        match shared.compact == shared.revision {
            true => needed,
            false => needed.max(shared.index.bytes() / 5 * 4),
        }
    }

    /// Bytes of files that RocksDB has yet to merge.
    pub fn pending_merge_bytes(&self) -> u64 {
        self.inner().db.pending_merge_bytes()
    }

    /// Whether RocksDB slows down or stops writes, because the disk does not keep up.
    pub fn is_stalled(&self) -> bool {
        self.inner().db.is_stalled()
    }

    /// The applied position of the last commit, flushed or not.
    pub fn applied(&self) -> Result<Option<Bytes>, Error> {
        self.inner().db.get_shared(schema::APPLIED)
    }

    /// The applied position of the last flushed commit. The raft log entries after this position must be kept.
    pub fn flushed_applied(&self) -> Result<Option<Bytes>, Error> {
        self.inner().db.get_flushed(schema::APPLIED)
    }

    /// Makes everything committed before the call durable. Blocks until it is on disk.
    pub fn flush(&self) -> Result<(), Error> {
        self.inner().db.flush()
    }

    pub fn meta(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.inner().db.get(&schema::meta_key(key))
    }

    /// Metadata rows whose key begins with `prefix`, in order.
    pub fn meta_scan(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let prefix = schema::meta_key(prefix);
        let rows = self.inner().db.rows(&prefix);
        rows.map(|row| row.map(schema::meta_row)).collect()
    }

    /// Flushes, and copies the files into `dir`, which must not exist. Uses hard links if possible.
    pub fn snapshot_to(&self, dir: &Path) -> Result<SnapshotInfo, Error> {
        snapshot::snapshot_to(self.inner(), dir)
    }

    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        let reader = self.reader();
        let read_revision = reader.read_revision(0).ok()?;
        let hits = reader.gather(&Bounds::One(key), &read_revision, 1).ok()?;
        hits.first().and_then(|hit| hit.latest.key_meta())
    }

    /// Whether the latest value of a key can be read without the disk; true if the key does not exist.
    pub fn is_cached(&self, key: &[u8]) -> bool {
        let row = self.row_of_value(key);
        row.is_none_or(|row| self.inner().db.is_cached(&schema::record_key(row)))
    }

    /// Reads the latest value of a key into the cache. Ignores errors, because the later read that needs
    /// the value will report them.
    pub fn read_ahead(&self, key: &[u8]) {
        if let Some(row) = self.row_of_value(key) {
            drop(self.inner().db.record(row));
        }
    }

    fn row_of_value(&self, key: &[u8]) -> Option<Revision> {
        let latest = self.reader().latest(key)?;
        (!latest.is_tombstone()).then(|| latest.revision())
    }

    /// Every existing key that has a lease; the lessor loads these keys when the member starts.
    pub fn leased_keys(&self) -> Vec<(i64, Bytes)> {
        let mut leased = Vec::new();
        let shared = self.inner().shared.read();
        shared.index.tree.walk(&[], None, true, |key, latest| {
            if latest.lease != 0 {
                leased.push((latest.lease, Bytes::copy_from_slice(key)));
            }
            ControlFlow::Continue(())
        });
        leased
    }

    pub fn stats(&self) -> Stats {
        let (keys, revision, compact_revision) = {
            let shared = self.inner().shared.read();
            (
                shared.index.tree.live_count() as i64,
                shared.revision,
                shared.compact,
            )
        };
        self.inner()
            .counters
            .stats(keys, revision, compact_revision)
    }

    /// Writes an index checkpoint now instead of when it is due, so that the next start is fast.
    /// Blocks until it is durable. Does nothing if checkpoints are off.
    pub fn checkpoint_index(&self) -> Result<(), Error> {
        compaction::checkpoint_index(self.inner())
    }

    /// Ends the removal of compacted records, flushes, and writes an index checkpoint if that makes the next
    /// start faster, for all stores of the database. The next start continues the removal.
    pub fn prepare_to_close(&self) -> Result<(), Error> {
        compaction::prepare_to_close(self.inner())
    }

    /// Calls `callback` when the compactions so far have given their disk space back. Garbage that is small in
    /// comparison with the store stays. See [`Store::when_compacted`] for the rules of the callback.
    pub fn when_reclaimed(&self, callback: impl FnOnce(Result<(), Error>) + Send + 'static) {
        self.inner().compactor.when_reclaimed(Box::new(callback));
    }

    /// Calls `callback` when the compaction to `revision` has finished removing records. If that has
    /// already happened, this function calls `callback` before it returns. Otherwise `callback` runs on
    /// the background thread, which it must not block. If the store is closed first, the callback is
    /// dropped.
    pub fn when_compacted(
        &self,
        revision: i64,
        callback: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) {
        compaction::when_done(self.inner(), revision, Box::new(callback));
    }

    /// Stops all background work because another database replaces this one. Its stores can still be read.
    /// Its files are removed when the last handle is dropped.
    pub fn retire(&self) {
        self.inner().database().retire();
        self.inner().db.cancel_background();
    }

    /// Blocks until the compaction to `revision` has finished removing records. The compaction
    /// must already be committed.
    pub fn wait_compacted(&self, revision: i64) -> Result<(), Error> {
        compaction::wait(self.inner(), revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(writer: &mut Writer, key_count: usize, value: &[u8]) {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        for number in 0..key_count {
            let value = Bytes::copy_from_slice(value);
            let key = format!("key{number:06}");
            mutation.put(key.as_bytes(), value, 0, false).unwrap();
        }
        mutation.finish();
        batch.commit(Bytes::new()).unwrap();
    }

    #[test]
    fn reads_continue_while_a_large_commit_is_published() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        let writing = std::thread::spawn(move || {
            for _ in 0..10 {
                put(&mut writer, 50_000, b"v");
            }
        });
        let mut reads_during_publish = 0;
        while !writing.is_finished() {
            let shared = store.inner().shared.read();
            reads_during_publish += u64::from(shared.newest_indexed.main > shared.revision);
        }
        writing.join().unwrap();
        assert!(
            reads_during_publish > 0,
            "no read happened while a commit was being published"
        );
    }
}
