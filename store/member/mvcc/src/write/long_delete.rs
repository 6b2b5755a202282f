//! Deletes very many keys by writing their tombstones into a table file of their own.
//!
//! A normal batch keeps all its writes in memory until the commit, about a kilobyte each, and
//! RocksDB then sorts, flushes and compacts them. A long delete writes the tombstones in order into
//! a table file, which RocksDB adds to the database unchanged. The tombstones have the next
//! revision, which no reader sees yet. The state row that raises the revision is written after them.
//! The table file is durable immediately, but the state row only after the next flush. So a crash
//! can leave tombstones above the revision of the store; [`remove_unfinished`] removes them.

use std::ops::ControlFlow;

use bytes::Bytes;
use parking_lot::RwLockWriteGuard;

use crate::{
    db::{Db, Table},
    error::Error,
    format::{
        record::Record,
        revision::Revision,
        schema::{self, record_key},
        state::State,
    },
    index::{Latest, bounds::Bounds, tree::Span},
    shared::inner::{Inner, PUBLISH_RECORDS},
    write::batch::Writer,
};

/// Maximum number of keys that are read each time the index lock is taken.
const CHUNK_KEYS: usize = 1024;

/// A delete that is a commit of its own.
pub struct LongDelete<'w, 'k> {
    writer: &'w mut Writer,
    from: &'k [u8],
    end: Option<&'k [u8]>,
    revoked: Option<Revoked>,
}

struct Revoked {
    lease: i64,
    meta_key: Bytes,
}

/// Result of a long delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LongDeleteResult {
    /// Number of deleted keys.
    pub keys: i64,
    /// Revision of the store after the delete.
    pub revision: i64,
    /// The deleted keys that had a lease, each with its lease. Empty after [`LongDelete::of_lease`].
    pub leased: Vec<(Bytes, i64)>,
}

impl Writer {
    /// Prepares the delete of a range (bounds as in a range request). Returns `None` if the range
    /// has fewer than `keys_min` keys or no keys, or if the request is for a single key. A long key counts as several.
    pub fn long_delete<'k>(
        &mut self,
        key: &'k [u8],
        range_end: &'k [u8],
        keys_min: u64,
    ) -> Option<LongDelete<'_, 'k>> {
        let Bounds::Span { from, end } = Bounds::new(key, range_end) else {
            return None;
        };
        let mut count = 0;
        self.inner()
            .shared
            .read()
            .index
            .tree
            .walk(from, end, true, |key: &[u8], _: &_| {
                count += crate::work::in_short_keys(key);
                match count < keys_min {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            });
        (count >= keys_min.max(1)).then_some(LongDelete {
            writer: self,
            from,
            end,
            revoked: None,
        })
    }
}

impl LongDelete<'_, '_> {
    /// Deletes only the keys with this lease, and also its metadata row. The range must have such a key.
    pub fn of_lease(mut self, lease: i64, meta_key: Bytes) -> Self {
        self.revoked = Some(Revoked { lease, meta_key });
        self
    }

    /// Deletes the keys with the same result as [`crate::Mutation::delete_range`] in its own batch.
    /// `applied` is as in [`crate::Batch::commit`].
    ///
    /// After an error the writer refuses further writes, because it is unknown what reached
    /// RocksDB.
    pub fn commit(self, applied: &[u8]) -> Result<LongDeleteResult, Error> {
        let LongDelete {
            writer,
            from,
            end,
            revoked,
        } = self;
        writer.begin_write()?;
        let mut tombstones = Tombstones::new(writer.state());
        tombstones.lease = revoked.as_ref().map(|revoked| revoked.lease);
        let mut table = writer.inner().db.begin_table()?;
        let mut next_key = Some(from.to_vec());
        while let Some(from) = next_key {
            next_key = tombstones.gather(writer.inner(), &from, end);
            tombstones.write(&mut table)?;
        }
        writer.inner().db.add_table(table)?;
        let Tombstones {
            mut state,
            next,
            leased,
            ..
        } = tombstones;
        state.revision = next.main;
        let mut batch = writer.inner().db.begin();
        batch.put(schema::STATE, state.encode());
        if let Some(revoked) = &revoked {
            batch.delete(schema::meta_key(&revoked.meta_key));
        }
        writer.write(batch, applied)?;
        match revoked {
            Some(revoked) => writer
                .inner()
                .publish_revoked(&state, (from, end), revoked.lease),
            None => writer.inner().publish_deleted(&state, (from, end)),
        }
        writer.end_write(state, (0, next.sub.into(), u64::from(next.sub > 1)));
        Ok(LongDeleteResult {
            keys: next.sub.into(),
            revision: state.revision,
            leased,
        })
    }
}

/// Builds the tombstones and writes them into a table file.
struct Tombstones {
    state: State,
    /// Revision of the next tombstone.
    next: Revision,
    /// If this is set, the keys of other leases stay.
    lease: Option<i64>,
    leased: Vec<(Bytes, i64)>,
    /// Encoded tombstones that are not written yet, one after the other.
    encoded: Vec<u8>,
    /// For each tombstone in `encoded`, the offset at which it ends.
    ends: Vec<usize>,
}

impl Tombstones {
    fn new(mut state: State) -> Tombstones {
        state.accounting.begin_mutation();
        Tombstones {
            state,
            next: Revision::new(state.revision + 1, 0),
            lease: None,
            leased: Vec::new(),
            encoded: Vec::new(),
            ends: Vec::new(),
        }
    }

    /// Encodes tombstones for the next keys. Returns the key to continue from if there may be more.
    fn gather(&mut self, inner: &Inner, from: &[u8], end: Option<&[u8]>) -> Option<Vec<u8>> {
        walk_chunk(inner, from, end, |key, latest| {
            if self.lease.is_none_or(|lease| lease == latest.lease) {
                self.add(key, latest);
            }
        })
    }

    fn add(&mut self, key: &[u8], latest: &Latest) {
        let accounting = &mut self.state.accounting;
        accounting.delete(key.len(), Some(latest.value_len));
        let key = Bytes::copy_from_slice(key);
        if latest.lease != 0 && self.lease.is_none() {
            self.leased.push((key.clone(), latest.lease));
        }
        let record = Record::tombstone(
            self.next,
            key,
            latest.revision(),
            accounting.compactable_bytes(),
        );
        record.encode(&mut self.encoded);
        self.ends.push(self.encoded.len());
        self.next.sub = self.next.sub.saturating_add(1);
    }

    /// Writes the encoded tombstones into the table file.
    fn write(&mut self, table: &mut Table<'_>) -> Result<(), Error> {
        let first = self.next.sub - self.ends.len() as u32;
        let mut start = 0;
        for (sub, end) in (first..).zip(self.ends.drain(..)) {
            let record = self.encoded.get(start..end).unwrap_or_default();
            table.put(&record_key(Revision::new(self.next.main, sub)), record)?;
            start = end;
        }
        self.encoded.clear();
        Ok(())
    }
}

/// Visits the next existing keys. Returns the key to continue from if there may be more.
fn walk_chunk(
    inner: &Inner,
    from: &[u8],
    end: Option<&[u8]>,
    mut visit: impl FnMut(&[u8], &Latest),
) -> Option<Vec<u8>> {
    let (mut next_key, mut visited) = (None, 0);
    let shared = inner.shared.read();
    shared.index.tree.walk(from, end, true, |key, latest| {
        visit(key, latest);
        visited += 1;
        if visited < CHUNK_KEYS {
            return ControlFlow::Continue(());
        }
        next_key = Some([key, &[0]].concat());
        ControlFlow::Break(())
    });
    next_key
}

impl Inner {
    fn publish_revoked(&self, state: &State, (from, end): (&[u8], Option<&[u8]>), lease: i64) {
        let (mut next, mut next_key) = (Revision::new(state.revision, 0), Some(from.to_vec()));
        while let Some(from) = next_key {
            let mut keys = Vec::new();
            next_key = walk_chunk(self, &from, end, |key, latest| {
                keys.extend((latest.lease == lease).then(|| key.to_vec()));
            });
            let mut shared = self.shared.write();
            for key in keys {
                shared.index.add(&key, Latest::tombstone(next));
                (shared.newest_indexed, next) = (next, next.next());
            }
        }
        self.publish(state, &[]);
    }

    /// Makes a long delete visible, like [`Inner::publish`] for a batch.
    fn publish_deleted(&self, state: &State, (from, end): (&[u8], Option<&[u8]>)) {
        let mut next = Revision::new(state.revision, 0);
        let mut next_key = from.to_vec();
        let mut shared = self.shared.write();
        // Only the writer adds and deletes keys, so the range still has exactly the keys whose
        // tombstones were written.
        while let Some(last_key) = shared.index.tree.delete_range(
            Span {
                from: &next_key,
                end,
            },
            PUBLISH_RECORDS,
            &mut next,
        ) {
            shared.newest_indexed = Revision::new(next.main, next.sub.saturating_sub(1));
            next_key = last_key;
            next_key.push(0);
            RwLockWriteGuard::bump(&mut shared);
        }
        if let Some(last_sub) = next.sub.checked_sub(1) {
            shared.newest_indexed = Revision::new(next.main, last_sub);
        }
        drop(shared);
        self.publish(state, &[]);
    }
}

/// Removes the tombstones of long deletes that a crash interrupted. Nothing else can be durable
/// above the revision of the store. If a record above that revision is not a tombstone, the store is
/// damaged, and this function leaves it unchanged so that it can be repaired.
pub(crate) fn remove_unfinished(db: &Db, state: &State) -> Result<(), Error> {
    let first = Revision::new(state.revision + 1, 0);
    let mut last = None;
    for record in db.records(first, Revision::last_of(i64::MAX)) {
        let record = record?;
        if !record.tombstone {
            return Ok(());
        }
        last = Some(record.revision.main);
    }
    let Some(last) = last else {
        return Ok(());
    };
    tracing::info!(
        from = first.main,
        to = last,
        "removing the tombstones of long deletes that a crash interrupted"
    );
    let mut batch = db.begin();
    batch.delete_range(&record_key(first), &record_key(Revision::new(last + 1, 0)));
    db.write(batch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Store};

    fn put(writer: &mut Writer, keys: &[&'static str]) {
        let mut batch = writer.begin();
        for key in keys {
            let mut mutation = batch.mutate();
            mutation
                .put(key.as_bytes(), "value".into(), 0, false)
                .unwrap();
            mutation.finish();
        }
        batch.commit(Bytes::new()).unwrap();
    }

    #[test]
    fn a_crash_during_a_long_delete_deletes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        put(&mut writer, &["a", "b", "c"]);
        let mut tombstones = Tombstones::new(writer.state());
        assert_eq!(tombstones.gather(writer.inner(), b"a", None), None);
        let mut table = store.inner().db.begin_table().unwrap();
        tombstones.write(&mut table).unwrap();
        store.inner().db.add_table(table).unwrap();
        store.flush().unwrap();
        drop((store, writer));

        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        assert_eq!((store.revision(), store.stats().keys), (4, 3));
        // If the log lost its last entries, the next entry may be a put instead of the delete.
        put(&mut writer, &["d"]);
        let changes = store.history(5, 5, usize::MAX, false).unwrap();
        assert_eq!(changes.len(), 1);
        drop((store, writer));
        let (store, _) = Store::open(Options::new(dir.path())).unwrap();
        assert_eq!((store.revision(), store.stats().keys), (5, 4));
    }

    /// RocksDB links a new table to its final name before it removes the temporary name. After a crash
    /// between these two steps, the temporary name is a link to a table that is in use.
    #[test]
    fn a_table_in_use_is_not_overwritten_through_a_leftover_link() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        put(&mut writer, &["a", "b", "c"]);
        store.flush().unwrap();
        let database = std::fs::read_dir(dir.path().join("db-000001")).unwrap();
        let mut paths = database.map(|entry| entry.unwrap().path());
        let table = paths.find(|path| path.extension().is_some_and(|it| it == "sst"));
        let table = table.unwrap();
        std::fs::hard_link(&table, table.with_file_name("table.new")).unwrap();
        let before = std::fs::read(&table).unwrap();
        let delete = writer.long_delete(b"a", b"c", 0).unwrap();
        delete.commit(b"applied").unwrap();
        assert_eq!(std::fs::read(&table).unwrap(), before);
        store.flush().unwrap();
        drop((store, writer));
        let (store, _) = Store::open(Options::new(dir.path())).unwrap();
        assert_eq!((store.revision(), store.stats().keys), (5, 1));
    }

    /// The range has more than `CHUNK_KEYS` keys, so the long delete takes the index lock several times.
    #[test]
    fn a_long_delete_gives_the_same_store_as_a_batch() {
        let store_after_delete = |long: bool| {
            let dir = tempfile::tempdir().unwrap();
            let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
            let mut batch = writer.begin();
            for key in 0..3 * CHUNK_KEYS {
                let mut mutation = batch.mutate();
                let key = format!("{key:08}");
                mutation
                    .put(key.as_bytes(), "value".into(), 0, false)
                    .unwrap();
                mutation.finish();
            }
            batch.commit(Bytes::new()).unwrap();
            let (from, end) = (b"00000005", b"00003000");
            match long {
                true => drop(
                    writer
                        .long_delete(from, end, 0)
                        .unwrap()
                        .commit(b"")
                        .unwrap(),
                ),
                false => {
                    let mut batch = writer.begin();
                    let mut mutation = batch.mutate();
                    mutation.delete_range(from, end, false).unwrap();
                    mutation.finish();
                    batch.commit(Bytes::new()).unwrap();
                }
            }
            let revision = store.revision();
            (
                store.stats(),
                store.size().logical_bytes,
                store.hash_kv(revision).unwrap(),
                store.history(revision, revision, usize::MAX, true).unwrap(),
            )
        };
        assert_eq!(store_after_delete(true), store_after_delete(false));
    }

    #[test]
    fn a_short_range_is_not_a_long_delete() {
        let dir = tempfile::tempdir().unwrap();
        let (_store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        put(&mut writer, &["a", "b", "c"]);
        assert!(writer.long_delete(b"a", b"c", 3).is_none());
        assert!(writer.long_delete(b"a", b"", 0).is_none());
        let delete = writer.long_delete(b"a", b"\0", 3).unwrap();
        let deleted = delete.commit(b"applied").unwrap();
        assert_eq!((deleted.keys, deleted.revision), (3, 5));
    }
}
