//! Reads many records. This is fastest in the order of their revisions, because they are stored in
//! that order.
//!
//! A lookup searches the memtables and files for each record. An iterator that is already near the
//! record needs only a few steps, which is much cheaper.

use bytes::Bytes;
use mainstay_rocksdb::{DBRawIterator, ReadOptions};

use super::{Db, tuning::BLOCK_BYTES};
use crate::{
    error::Error,
    format::{record::Record, revision::Revision, schema::record_key},
};

/// Two records are near each other if their main revisions differ by at most this number. It is also
/// the maximum number of rows that the iterator moves over to reach the next record. More steps would
/// cost more than a lookup.
const NEAR: u64 = 8;
/// The iterator is used only after this many successive reads of records that are near each other,
/// because creating an iterator costs as much as several lookups.
const NEAR_READS_MIN: u32 = 8;
/// Maximum number of removed rows that the iterator skips in one step. Removed rows stay in a file until
/// RocksDB rewrites it, and millions of them can be next to each other.
const SKIPPED_ROWS_MAX: u64 = 64;

/// Created by [`Db::record_reader`].
pub(crate) struct RecordReader<'a> {
    db: &'a Db,
    /// The revision of the last read.
    last: Revision,
    /// Number of successive reads that were near their previous read. Any other read resets it to 0.
    near_reads: u32,
    /// The iterator. It is at the row of `last` if `near_reads` is at least [`NEAR_READS_MIN`].
    rows: Option<DBRawIterator<'a>>,
    /// Whether the caller keeps the records in its own cache.
    is_kept: bool,
}

/// Whether the second record can be reached with a few steps from the first.
pub(crate) fn is_near(first: Revision, second: Revision) -> bool {
    second > first && second.main.abs_diff(first.main) <= NEAR
}

impl Db {
    pub fn record_reader(&self) -> RecordReader<'_> {
        RecordReader {
            db: self,
            last: Revision::default(),
            near_reads: 0,
            rows: None,
            is_kept: false,
        }
    }

    /// An iterator that fails instead of skipping many removed rows.
    fn near_rows(&self, fills_cache: bool) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.fill_cache(fills_cache);
        options.set_max_skippable_internal_keys(SKIPPED_ROWS_MAX);
        self.rocks.raw_iterator_opt(options)
    }
}

impl RecordReader<'_> {
    /// Like [`Db::record`].
    pub fn read(&mut self, revision: Revision) -> Result<Option<Record>, Error> {
        let row = self.read_row(revision, &self.db.settings.read_options)?;
        row.map(|row| Record::decode(revision, row)).transpose()
    }

    /// The encoded record, for a caller that caches it. RocksDB does not also keep a block that has little else.
    pub fn read_to_keep(
        &mut self,
        revision: Revision,
        value_len: u32,
    ) -> Result<Option<Bytes>, Error> {
        let settings = &self.db.settings;
        self.is_kept = true;
        match value_len as usize > BLOCK_BYTES / 2 {
            true => self.read_row(revision, &settings.uncached),
            false => self.read_row(revision, &settings.read_options),
        }
    }

    fn read_row(
        &mut self,
        revision: Revision,
        lookup: &ReadOptions,
    ) -> Result<Option<Bytes>, Error> {
        self.near_reads = match is_near(self.last, revision) {
            true => self.near_reads.saturating_add(1),
            false => 0,
        };
        self.last = revision;
        if self.near_reads >= NEAR_READS_MIN {
            if self.move_to(revision)
                && let Some(row) = self.rows.as_ref().and_then(|rows| rows.value())
            {
                return Ok(Some(Bytes::copy_from_slice(row)));
            }
            self.near_reads = 0;
        }
        // Use a lookup. It also finds a record that the iterator did not reach.
        let key = record_key(revision);
        self.db.look_up(&self.db.prefix.add(&key), lookup)
    }

    /// Moves the iterator to a record. Returns false if the record is not near, if a large row is
    /// between the iterator and the record, or if the record does not exist.
    fn move_to(&mut self, revision: Revision) -> bool {
        let db = self.db;
        let rows = self.rows.get_or_insert_with(|| db.near_rows(!self.is_kept));
        let key = record_key(revision);
        let key = &*db.prefix.add(&key);
        if self.near_reads == NEAR_READS_MIN {
            rows.seek(key);
        }
        for step in 0..=NEAR {
            match rows.key() {
                // The first row is that of the last read. Its size does not matter.
                Some(found) if found < key && (step == 0 || !is_large(rows)) => {
                    rows.next();
                }
                found => return found == Some(key),
            }
        }
        false
    }
}

/// Whether a row is larger than a block. RocksDB reads every row that the iterator moves over, so
/// several large rows can cost much more than a lookup.
fn is_large(rows: &DBRawIterator<'_>) -> bool {
    rows.value().is_some_and(|row| row.len() > BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use mainstay_rocksdb::WriteBatch;

    use super::*;
    use crate::Options;

    fn record(revision: Revision) -> Record {
        Record::first_version(revision, "key".into(), format!("{revision:?}").into())
    }

    /// Writes the main revisions 2 to 99. Revision 50 has more than [`NEAR`] records. The records of
    /// revisions 30 and 70 are removed. Revision 70 has more than [`SKIPPED_ROWS_MAX`] removed rows.
    fn fill(db: &Db) {
        let mut batch = WriteBatch::default();
        for main in 2..100 {
            let records = match main {
                50 => 3 * NEAR as u32,
                70 => 3 * SKIPPED_ROWS_MAX as u32,
                _ => 1,
            };
            for sub in 0..records {
                let revision = Revision::new(main, sub);
                let mut row = Vec::new();
                record(revision).encode(&mut row);
                batch.put(record_key(revision), row);
                if main == 30 || main == 70 {
                    batch.delete(record_key(revision));
                }
            }
        }
        db.write(batch).unwrap();
    }

    #[test]
    fn every_order_gives_the_same_records_as_lookups() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path(), &Options::new(dir.path())).unwrap();
        fill(&db);
        let steps = [1, 2, NEAR as usize, NEAR as usize + 1];
        for step in steps {
            let ascending: Vec<i64> = (0..105).step_by(step).collect();
            let descending: Vec<i64> = ascending.iter().rev().copied().collect();
            let mut records = db.record_reader();
            for main in [ascending.clone(), descending, ascending].concat() {
                let revision = Revision::new(main, 0);
                let found = records.read(revision).unwrap();
                assert_eq!(found, db.record(revision).unwrap(), "{revision:?}");
            }
            assert_eq!(records.rows.is_some(), step <= NEAR as usize);
        }
    }

    #[test]
    fn large_records_between_the_needed_ones_are_not_read() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path(), &Options::new(dir.path())).unwrap();
        let mut batch = WriteBatch::default();
        for main in 1..100 {
            let revision = Revision::new(main, 0);
            let mut record = record(revision);
            if main % 4 != 0 {
                record.value = vec![7; 2 * BLOCK_BYTES].into();
            }
            let mut row = Vec::new();
            record.encode(&mut row);
            batch.put(record_key(revision), row);
        }
        db.write(batch).unwrap();
        db.flush().unwrap();
        let mut records = db.record_reader();
        for main in (4..100).step_by(4) {
            let found = records.read(Revision::new(main, 0)).unwrap();
            assert!(found.is_some());
        }
        // A small record shares its block with the large one after it, but not with the next two.
        let others = (1..100_i64).filter(|main| main % 4 > 1);
        let cached = others.filter(|main| db.is_cached(&record_key(Revision::new(*main, 0))));
        assert_eq!(cached.count(), 0);
    }
}
