//! Keeps records readable for a slow client, without delaying compactions.

use std::sync::atomic::Ordering;

use mainstay_rocksdb::{ReadOptions, Snapshot};

use crate::{
    error::Error,
    format::{record::Record, revision::Revision, schema::record_key},
    read::history::Change,
    shared::database::{Database, Turn},
    store::Store,
};

/// Tells the background thread when a snapshot has ended that may have pinned a deleted store.
pub(crate) struct Release<'a>(pub &'a Database);

impl Drop for Release<'_> {
    fn drop(&mut self) {
        if self.0.has_pinned_garbage.swap(false, Ordering::SeqCst) {
            self.0.add(Turn::FreeDeleted);
        }
    }
}

type Rows<'a> = (Snapshot<'a>, Release<'a>);

self_cell::self_cell!(
    struct OwnedRows {
        owner: Store,
        #[covariant]
        dependent: Rows,
    }
);

/// The records that a store had at one moment. RocksDB cannot free their space while this exists.
pub struct KeptRecords {
    rows: OwnedRows,
    /// What a read at this revision or later needs is kept.
    pub(super) compact_revision: i64,
}

impl Store {
    pub fn keep_records(&self) -> KeptRecords {
        let rows = OwnedRows::new(self.clone(), |store| {
            (
                store.inner().db.snapshot(),
                Release(store.inner().database()),
            )
        });
        KeptRecords {
            rows,
            compact_revision: self.compact_revision(),
        }
    }
}

impl KeptRecords {
    pub(super) fn store(&self) -> &Store {
        self.rows.borrow_owner()
    }

    /// The previous records of later revisions are kept.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// The changes of one revision from this sub revision on, without previous records.
    pub fn changes(
        &self,
        main: i64,
        sub: u32,
    ) -> Result<impl Iterator<Item = Result<Change, Error>>, Error> {
        if main < self.compact_revision {
            return Err(Error::Compacted);
        }
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.rows.borrow_dependent().0);
        let records = self.store().inner().db.cursor(
            Revision::new(main, sub),
            Revision::last_of(main),
            options,
        );
        Ok(records
            .into_records()
            .map(|record| Ok(Change::of(record?, None))))
    }

    /// A record never changes, so callers need this only for one that the store no longer has.
    pub(super) fn record(&self, revision: Revision) -> Result<Record, Error> {
        let key = record_key(revision);
        let (snapshot, _) = self.rows.borrow_dependent();
        match snapshot.get(self.store().inner().db.prefix.add(&key))? {
            Some(row) => Record::decode(revision, row.into()),
            None => Err(Error::corrupt(format!("record {revision:?} is missing"))),
        }
    }
}
