//! Reads the whole store at one commit, while writes continue.

mod read_ahead;

use std::sync::Arc;

use bytes::Bytes;
use mainstay_ids::StoreId;
use mainstay_proto::mvccpb::{Event, event::EventType};
use mainstay_rocksdb::{Direction, IteratorMode, Snapshot};

use crate::{
    db::{Prefix, Row, scan_options},
    error::Error,
    format::{
        backend_row,
        progress::Progress,
        record::Record,
        revision::Revision,
        schema::{self, record_key, record_revision},
        state::State,
    },
    read::kept::Release,
    store::Store,
};

/// All rows of the store at one commit. RocksDB cannot free overwritten data while a `FrozenStore`
/// exists, so callers drop it as soon as they have copied the rows.
pub struct FrozenStore<'a> {
    snapshot: Arc<Snapshot<'a>>,
    /// Dropped after `snapshot`.
    release: Arc<Release<'a>>,
    prefix: Prefix,
    state: State,
}

impl Store {
    /// Freezes the store at the latest commit.
    pub fn freeze(&self) -> Result<FrozenStore<'_>, Error> {
        let db = &self.inner().db;
        let release = Arc::new(Release(self.inner().database()));
        FrozenStore::of(Arc::new(db.snapshot()), release, db.prefix)
    }
}

impl<'a> FrozenStore<'a> {
    /// Another store of the same database, at the same commit.
    pub fn other(&self, id: StoreId) -> Result<FrozenStore<'a>, Error> {
        FrozenStore::of(self.snapshot.clone(), self.release.clone(), Prefix::of(id))
    }

    pub fn id(&self) -> StoreId {
        self.prefix.store()
    }

    fn of(
        snapshot: Arc<Snapshot<'a>>,
        release: Arc<Release<'a>>,
        prefix: Prefix,
    ) -> Result<FrozenStore<'a>, Error> {
        let state = match snapshot.get(prefix.add(schema::STATE))? {
            Some(row) => State::decode(&row)?,
            None => State::default(),
        };
        Ok(FrozenStore {
            snapshot,
            release,
            prefix,
            state,
        })
    }

    /// The sorted revisions of the superseded records that are compacted but not removed yet.
    fn superseded(&self) -> Result<Vec<Revision>, Error> {
        let progress = self.snapshot.get(self.prefix.add(schema::PROGRESS))?;
        let main = Progress::decode(progress.as_deref())?.superseded_through;
        if main >= self.state.compact {
            return Ok(Vec::new());
        }
        let first = Revision::new(main.saturating_add(1).max(0), 0);
        let mut superseded = Vec::new();
        for record in self.records(first, Revision::last_of(self.state.compact)) {
            let record = record?;
            if record.follows_value() {
                superseded.extend(record.prev);
            }
        }
        superseded.sort_unstable();
        Ok(superseded)
    }

    pub fn revision(&self) -> i64 {
        self.state.revision
    }

    /// -1 when the store was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.state.compact
    }

    /// The applied position of the commit. Only the default store has one.
    pub fn applied(&self) -> Result<Option<Bytes>, Error> {
        Ok(self
            .snapshot
            .get(self.prefix.add(schema::APPLIED))?
            .map(Bytes::from))
    }

    pub fn meta(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let row = self.snapshot.get(self.prefix.add(&schema::meta_key(key)))?;
        Ok(row.map(Bytes::from))
    }

    /// Metadata rows whose key begins with `prefix`, in order.
    pub fn meta_scan(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let first = schema::meta_key(prefix);
        let rows = self.rows(&first, self.prefix.end(&first));
        rows.map(|row| row.map(schema::meta_row)).collect()
    }

    /// Converts every uncompacted record to a row of etcd's bucket `key`. Calls `visit` with the key and
    /// value of each row, in order. Stops if `visit` returns an error.
    pub fn backend_rows<E: From<Error>>(
        &self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let (compact, superseded) = (self.state.compact, self.superseded()?);
        let (mut key, mut value) = (Vec::new(), Vec::new());
        // Stop at the revision of the store: an unfinished long delete may have written tombstones
        // above this revision.
        let extent = (
            self.state.revision,
            self.state.accounting.logical_bytes().unsigned_abs(),
        );
        let read = |from, to| self.records(from, to);
        read_ahead::visit_records(extent, read, |record| {
            let main = record.revision.main;
            // A tombstone below the compact revision is compacted. It still exists only because its removal
            // waits for an index checkpoint.
            let compacted = main <= compact
                && ((record.tombstone && main < compact)
                    || superseded.binary_search(&record.revision).is_ok());
            if !compacted {
                key.clear();
                value.clear();
                backend_row::put_key(&record, &mut key);
                backend_row::put_value(&record, &mut value);
                visit(&key, &value)?;
            }
            Ok(())
        })
    }

    /// The events after `revision` and after the first `events` of the next one, compacted or not. Each comes with its place in
    /// its revision. `None` if some of them may have been removed.
    pub fn events_after(
        &self,
        revision: i64,
        events: u32,
    ) -> Option<impl Iterator<Item = Result<(u32, Event), Error>> + '_> {
        let next = revision.saturating_add(1).max(0);
        let first_whole = || self.release.0.first_whole_revision(self.prefix.store());
        if next < self.state.compact && first_whole().is_none_or(|first| next < first) {
            return None;
        }
        let last = Revision::last_of(self.state.revision);
        let to_event = |record: Record| {
            let kind = match record.tombstone {
                true => EventType::Delete,
                false => EventType::Put,
            };
            let sub = record.revision.sub;
            let event = Event {
                r#type: kind.into(),
                kv: Some(record.into_kv()),
                prev_kv: None,
            };
            (sub, event)
        };
        let records = self.records(Revision::new(next, events), last);
        Some(records.map(move |record| record.map(to_event)))
    }

    fn records(
        &self,
        from: Revision,
        to: Revision,
    ) -> impl Iterator<Item = Result<Record, Error>> + '_ {
        let mut end = self.prefix.add(&record_key(to)).into_owned();
        end.push(0);
        self.rows(&record_key(from), end).map(|row| {
            let (key, value) = row?;
            Record::decode(record_revision(&key)?, value)
        })
    }

    fn rows<'s>(
        &'s self,
        from: &[u8],
        end: Vec<u8>,
    ) -> impl Iterator<Item = Result<Row, Error>> + use<'s, 'a> {
        let mut options = scan_options();
        options.set_iterate_upper_bound(end);
        let from = self.prefix.add(from);
        let mode = IteratorMode::From(&from, Direction::Forward);
        let rows = self.snapshot.iterator_opt(mode, options);
        rows.map(|row| Ok(self.prefix.row(row?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Writer};

    fn delete(writer: &mut Writer, key: &str) {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        mutation.delete_range(key.as_bytes(), b"", false).unwrap();
        mutation.finish();
        batch.commit(Bytes::new()).unwrap();
    }

    fn keys(frozen: &FrozenStore<'_>) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        let visit = |key: &[u8], _: &[u8]| {
            keys.push(key.to_vec());
            Ok::<_, Error>(())
        };
        frozen.backend_rows(visit).unwrap();
        keys
    }

    #[test]
    fn compacted_records_that_are_not_removed_yet_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        for key in ["a", "b", "a", "c"] {
            writer.put_one(key);
        }
        delete(&mut writer, "b");
        delete(&mut writer, "c");
        writer.put_one("a");
        let guard = store.inner().compactor.block_removal();
        let mut batch = writer.begin();
        batch.compact(7).unwrap();
        batch.commit(Bytes::new()).unwrap();
        let before_removal = keys(&store.freeze().unwrap());
        drop(guard);
        store.wait_compacted(7).unwrap();
        let frozen = store.freeze().unwrap();
        assert_eq!(before_removal, keys(&frozen));
        // Three records remain: the value that exists at the compact revision, the tombstone of that
        // revision, and the later put.
        let mains: Vec<u8> = before_removal.iter().map(|key| key[7]).collect();
        assert_eq!(mains, [4, 7, 8]);
        writer.put_one("later");
        assert_eq!((frozen.revision(), keys(&frozen).len()), (8, 3));
    }
}
