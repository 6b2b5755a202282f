//! The handle of a store, with the methods that need only the shared state. The folders `read`, `open`, `upkeep` and `copy`
//! add the others.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use mainstay_ids::StoreId;

use crate::{
    error::Error,
    format::schema,
    shared::{
        compactor::waits,
        database::Registration,
        inner::Inner,
        removal_backlog::RemovalBacklog,
        removal_delays::RemovalDelay,
        stats::{Size, Stats},
    },
};

/// Shared by the [`crate::Writer`] and all clones of the [`Store`]. When the last handle of all stores of a database is
/// dropped, the database is closed (`upkeep/background.rs`).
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
    pub(crate) fn inner(&self) -> &Inner {
        &self.0.inner
    }

    pub fn id(&self) -> StoreId {
        self.inner().db.prefix.store()
    }

    /// The latest revision; 1 if nothing was ever written.
    pub fn revision(&self) -> i64 {
        self.inner().revision()
    }

    /// -1 if the store was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.inner().compact_revision()
    }

    pub fn size(&self) -> Size {
        Size {
            files_bytes: i64::try_from(self.inner().db.bytes()).unwrap_or(i64::MAX),
            logical_bytes: self.logical_bytes(),
        }
    }

    /// The size of the files that a snapshot has, without the writes that are not flushed yet.
    pub fn table_bytes(&self) -> u64 {
        self.inner().db.table_bytes()
    }

    /// The bytes that count for the quota. Cheaper than [`Store::size`].
    pub fn logical_bytes(&self) -> i64 {
        self.inner().logical_bytes.load(Ordering::Acquire)
    }

    /// The estimated memory of the index in bytes, with its keys and their versions.
    pub fn index_bytes(&self) -> u64 {
        self.inner().shared.read().index.bytes()
    }

    /// An upper bound for the memory of a list of all keys, also for a [`crate::Hold`], which sees compacted records. A key
    /// needs up to three times as much there as in the index.
    pub fn list_bytes(&self) -> usize {
        let records = self.inner().logical_bytes() + self.own_removal_backlog().bytes;
        (records + 3 * self.inner().shared.read().index.key_bytes()) as usize
    }

    /// The part of [`Store::index_bytes`] that counts against a limit. Older versions do not, because the index can forget them. Deleted keys that only a further write and
    /// compaction can remove must not prevent that write. After it, they count again beyond a fifth of the index.
    pub fn needed_index_bytes(&self) -> u64 {
        let shared = self.inner().shared.read();
        let needed = shared.index.key_bytes_without_leftovers();
        match shared.compact == shared.revision {
            true => needed,
            false => needed.max(shared.index.key_bytes() / 5 * 4),
        }
    }

    /// Bytes of files that RocksDB has yet to merge.
    pub fn pending_merge_bytes(&self) -> u64 {
        self.inner().db.pending_merge_bytes()
    }

    /// What the background thread has yet to remove, in all stores of the database.
    pub fn removal_backlog(&self) -> RemovalBacklog {
        self.inner().database().removal_backlog.get()
    }

    /// Like [`Store::removal_backlog`], only for this store.
    pub fn own_removal_backlog(&self) -> RemovalBacklog {
        self.inner().compactor.backlog.get()
    }

    /// `revisions` has the last revision that a reader has of each store of the database, and the backlog in bytes at which its
    /// delay ends. The reader needs all of the other stores.
    pub fn delay_removal(
        &self,
        revisions: HashMap<StoreId, (i64, u64)>,
        now: std::time::Instant,
    ) -> RemovalDelay {
        let database = self.inner().compactor.doorbell.database.clone();
        RemovalDelay::new(database, revisions, now)
    }

    /// Whether RocksDB slows down or stops writes, because the disk does not keep up.
    pub fn is_stalled(&self) -> bool {
        self.inner().db.is_stalled()
    }

    /// Whether the database has this format, or a later one.
    pub fn has_format(&self, format: schema::Format) -> Result<bool, Error> {
        self.inner().db.has_format(format)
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
        waits::checkpoint_index(self.inner())
    }

    /// Ends the removal of compacted records, flushes, and writes an index checkpoint if that makes the next
    /// start faster, for all stores of the database. The next start continues the removal.
    pub fn prepare_to_close(&self) -> Result<(), Error> {
        waits::prepare_to_close(self.inner())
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
        waits::when_done(self.inner(), revision, Box::new(callback));
    }

    /// Stops all background work because another database replaces this one. Its stores can still be read.
    /// Its files are removed when the last handle is dropped.
    pub fn retire(&self) {
        self.inner().database().retire();
        self.inner().db.cancel_background();
    }

    /// Retires the database, and frees the indexes of all its stores. Reads of keys then fail with [`Error::Replaced`].
    pub fn release_indexes(&self) {
        self.retire();
        for store in self.inner().database().stores() {
            store.release_index();
        }
    }

    /// Blocks until the compaction to `revision` has finished removing records. The compaction
    /// must already be committed.
    pub fn wait_compacted(&self, revision: i64) -> Result<(), Error> {
        waits::wait(self.inner(), revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Writer};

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
