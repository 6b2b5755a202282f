//! The previous records of changed keys, for watchers with `prev_kv`.
//!
//! A commit reads them in advance, but only for watched keys and only up to a limit
//! ([`PrevBudget`]). A watcher reads the others when it sends its events ([`PrevReader`]).

use std::{cell::Cell, sync::Arc};

use mainstay_proto::mvccpb::KeyValue;

use crate::{
    db::RecordReader,
    error::Error,
    format::{record::Record, revision::Revision},
    read::kept::KeptRecords,
    shared::inner::Inner,
    store::Store,
};

/// Maximum size of the previous records that one commit reads for watchers, in bytes.
const COMMIT_BYTES_MAX: usize = 16 << 20;
/// Estimated memory of a record in addition to key and value.
const RECORD_OVERHEAD: usize = 128;

/// Selects keys.
pub type KeyFilter = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// Decides which changes of one commit contain their previous record.
pub(crate) struct PrevBudget {
    watched: Option<KeyFilter>,
    bytes_left: Cell<usize>,
}

impl PrevBudget {
    pub fn new(watched: Option<KeyFilter>) -> PrevBudget {
        PrevBudget {
            watched,
            bytes_left: Cell::new(COMMIT_BYTES_MAX),
        }
    }

    /// Returns true, and counts the record, if it is watched and still fits.
    pub fn admit(&self, key: &[u8], value_len: u32) -> bool {
        let Some(watched) = &self.watched else {
            return false;
        };
        let bytes = RECORD_OVERHEAD + key.len() + value_len as usize;
        let left = self.bytes_left.get().checked_sub(bytes);
        let left = left.filter(|_| watched(key));
        left.inspect(|left| self.bytes_left.set(*left)).is_some()
    }
}

/// Reads previous records one by one. It is fastest for changes in the order of their revisions.
pub struct PrevReader<'a> {
    inner: &'a Inner,
    kept: Option<&'a KeptRecords>,
    changes: RecordReader<'a>,
    previous: RecordReader<'a>,
}

impl Store {
    pub fn prev_reader(&self) -> PrevReader<'_> {
        let inner = self.inner();
        PrevReader {
            inner,
            kept: None,
            changes: inner.db.record_reader(),
            previous: inner.db.record_reader(),
        }
    }
}

impl KeptRecords {
    /// Its results do not change with a later compaction.
    pub fn prev_reader(&self) -> PrevReader<'_> {
        PrevReader {
            kept: Some(self),
            ..self.store().prev_reader()
        }
    }
}

impl PrevReader<'_> {
    /// The record that the key of a [`crate::Change`] had before the main revision of that change.
    /// `None` if the key did not exist, or if that record is compacted.
    pub fn before(&mut self, main: i64, sub: i64) -> Result<Option<KeyValue>, Error> {
        let revision = Revision::new(main, u32::try_from(sub).unwrap_or(u32::MAX));
        let found = self.follow(revision);
        // Check afterwards: a compaction may have removed the records during the read.
        if main
            <= self
                .kept
                .map_or(self.inner.compact_revision(), |kept| kept.compact_revision)
        {
            return Ok(None);
        }
        found
    }

    fn follow(&mut self, revision: Revision) -> Result<Option<KeyValue>, Error> {
        let mut record = existing(self.changes.read(revision)?, self.kept, revision)?;
        // A txn can change a key more than once.
        while let Some(prev) = record.prev
            && (prev.main == revision.main || record.follows_value())
        {
            let before = existing(self.previous.read(prev)?, self.kept, prev)?;
            if before.key != record.key || prev >= record.revision {
                let what = format!("record {:?} has a wrong link", record.revision);
                return Err(Error::corrupt(what));
            }
            if prev.main < revision.main {
                return Ok(Some(before.into_kv()));
            }
            record = before;
        }
        Ok(None)
    }
}

fn existing(
    found: Option<Record>,
    kept: Option<&KeptRecords>,
    revision: Revision,
) -> Result<Record, Error> {
    match (found, kept) {
        (Some(record), _) => Ok(record),
        (None, Some(kept)) => kept.record(revision),
        (None, None) => Err(Error::corrupt(format!("record {revision:?} is missing"))),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Change, Mutation, Options, Writer};

    const VALUE_BYTES: usize = 1 << 20;

    fn commit(writer: &mut Writer, write: impl FnOnce(&mut Mutation<'_>)) -> Vec<Change> {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        write(&mut mutation);
        mutation.finish();
        batch.commit(Bytes::new()).unwrap()
    }

    fn put_large(mutation: &mut Mutation<'_>) {
        for key in 0..24 {
            let value = vec![key; VALUE_BYTES].into();
            mutation.put(&[b'k', key], value, 0, false).unwrap();
        }
    }

    fn delete_all(mutation: &mut Mutation<'_>) {
        let deleted = mutation.delete_range(b"k", b"l", false).unwrap();
        assert!(deleted.iter().all(|kv| kv.value.is_empty()));
    }

    #[test]
    fn a_commit_reads_only_watched_values_and_only_up_to_its_limit() {
        let dir = tempfile::tempdir().unwrap();
        let (_store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        let filters: [(KeyFilter, usize); 3] = [
            (Arc::new(|key| key == b"other"), 0),
            (Arc::new(|key| key == [b'k', 20]), 1),
            (Arc::new(|_| true), COMMIT_BYTES_MAX / VALUE_BYTES - 1),
        ];
        for (watched, expected) in filters {
            writer.set_want_prev(Some(watched));
            commit(&mut writer, put_large);
            for write in [put_large, delete_all] {
                let changes = commit(&mut writer, write);
                let read = changes.iter().filter_map(|change| change.prev.as_ref());
                let is_whole = |kv: &KeyValue| kv.value == vec![kv.key[1]; VALUE_BYTES];
                assert!(read.clone().all(is_whole));
                assert_eq!(read.count(), expected);
            }
        }
    }

    #[test]
    fn the_previous_record_is_the_one_before_the_whole_revision() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        writer.put_one("k-old");
        let changes = commit(&mut writer, |mutation| {
            for key in [b"k-old", b"k-new"] {
                mutation.put(key, "second".into(), 0, false).unwrap();
            }
            delete_all(mutation);
        });
        let values = || -> Vec<_> {
            let mut reader = store.prev_reader();
            let before = |change: &Change| reader.before(change.revision, change.sub).unwrap();
            let found = changes.iter().map(before);
            found.map(|kv| kv.map(|kv| kv.value)).collect()
        };
        let old = Some(Bytes::from("k-old"));
        assert_eq!(values(), [old.clone(), None, None, old]);

        let mut batch = writer.begin();
        batch.compact(store.revision()).unwrap();
        batch.commit(Bytes::new()).unwrap();
        store.wait_compacted(store.revision()).unwrap();
        assert_eq!(values(), [None, None, None, None]);
    }
}
