//! Reads consecutive records in the memory of RocksDB, so that a caller copies only what it keeps.

use bytes::Bytes;
use mainstay_rocksdb::{DBRawIterator, ReadOptions};

use super::{Db, Prefix};
use crate::{
    error::Error,
    format::{record::Record, revision::Revision, schema::record_key},
};

/// Without a read-ahead, each block of a scan costs a system call.
const SCAN_READAHEAD_BYTES: usize = 128 << 10;

/// It does not see later writes and removals.
pub(crate) struct RecordCursor<'a> {
    rows: DBRawIterator<'a>,
    prefix: Prefix,
    has_begun: bool,
}

/// For work that reads many rows once: it must not evict blocks that others read often.
pub(crate) fn scan_options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_readahead_size(SCAN_READAHEAD_BYTES);
    // Otherwise RocksDB searches the index and the cache for each block a second time, to shorten the read-ahead.
    options.set_auto_readahead_size(false);
    options
}

impl Db {
    /// The records from `from` to `to`, both inclusive, in order.
    pub fn cursor(
        &self,
        from: Revision,
        to: Revision,
        mut options: ReadOptions,
    ) -> RecordCursor<'_> {
        let mut end = self.prefix.add(&record_key(to)).into_owned();
        end.push(0);
        options.set_iterate_upper_bound(end);
        let mut rows = self.rocks.raw_iterator_opt(options);
        rows.seek(self.prefix.add(&record_key(from)));
        RecordCursor {
            rows,
            prefix: self.prefix,
            has_begun: false,
        }
    }
}

impl RecordCursor<'_> {
    fn next_row(&mut self) -> Result<Option<(Revision, &[u8])>, Error> {
        if std::mem::replace(&mut self.has_begun, true) && self.rows.valid() {
            self.rows.next();
        }
        match self.rows.item() {
            Some((key, row)) => Ok(Some((self.prefix.revision(key)?, row))),
            None => Ok(self.rows.status().map(|()| None)?),
        }
    }

    pub fn next_record(&mut self) -> Result<Option<Record<&[u8]>>, Error> {
        let row = self.next_row()?;
        row.map(|(revision, row)| Record::parse(revision, row))
            .transpose()
    }

    /// Copies each record. The iterator ends after an error of RocksDB.
    pub fn into_records(mut self) -> impl Iterator<Item = Result<Record, Error>> {
        let mut has_failed = false;
        std::iter::from_fn(move || {
            let row = (!has_failed).then(|| self.next_row())?.transpose()?;
            has_failed = row.is_err();
            Some(
                row.and_then(|(revision, row)| {
                    Record::decode(revision, Bytes::copy_from_slice(row))
                }),
            )
        })
    }
}
