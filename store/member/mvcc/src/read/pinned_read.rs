//! Reads one revision in several chunks.

use std::ops::ControlFlow;

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;

use crate::{
    error::Error,
    index::bounds::Bounds,
    read::reader::{Hit, ReadRevision, Reader},
    store::Store,
    work::{ReadMemory, Uncounted},
};

/// Reads the store at one revision. It does not delay compaction: after a compaction beyond the
/// revision, reads fail with [`Error::Compacted`].
#[derive(Clone)]
pub struct PinnedRead {
    store: Store,
    read_revision: ReadRevision,
}

impl Store {
    /// Returns a reader that reads one revision in chunks. A `revision` of 0 or less means the latest revision.
    pub fn pin(&self, revision: i64) -> Result<PinnedRead, Error> {
        let read_revision = self.reader().read_revision(revision)?;
        Ok(PinnedRead::new(self.clone(), read_revision))
    }
}

impl PinnedRead {
    fn new(store: Store, read_revision: ReadRevision) -> PinnedRead {
        PinnedRead {
            store,
            read_revision,
        }
    }

    pub fn revision(&self) -> i64 {
        self.read_revision.upto.main
    }

    /// The latest revision of the store at the time when this `PinnedRead` was created.
    pub fn store_revision(&self) -> i64 {
        self.read_revision.current
    }

    /// Returns the first `limit` records of a range that begins at `from`. `range_end` has the same
    /// meaning as in a range request (empty means one key). If there are fewer than `limit` records, this
    /// is the last chunk. Otherwise the next one begins at the [`PinnedRead::next_key`] of the last key.
    /// With `keys_only`, the values are left out.
    ///
    /// Errors: `Compacted`, also if the compaction happened while this chunk was read.
    pub fn range_chunk(
        &self,
        from: &[u8],
        range_end: &[u8],
        limit: usize,
        keys_only: bool,
    ) -> Result<Vec<KeyValue>, Error> {
        self.short_chunk(
            (from, range_end),
            (limit, usize::MAX),
            keys_only,
            &Uncounted,
        )
    }

    /// Like [`PinnedRead::range_chunk`], but also ends with the record that takes its values above `bytes_max`.
    pub fn short_chunk(
        &self,
        (from, range_end): (&[u8], &[u8]),
        (limit, bytes_max): (usize, usize),
        keys_only: bool,
        memory: &dyn ReadMemory,
    ) -> Result<Vec<KeyValue>, Error> {
        let reader = Reader {
            memory,
            ..self.store.reader()
        };
        let bounds = Bounds::new(from, range_end);
        let (mut hits, mut bytes) = (Vec::new(), 0);
        reader.scan(&bounds, self.read_revision.upto, limit, |hit| {
            bytes += hit.key.len()
                + if keys_only {
                    0
                } else {
                    hit.latest.value_len as usize
                };
            let hit = if keys_only { hit.without_value() } else { hit };
            memory.take(hit.memory())?;
            hits.push(hit);
            Ok(if bytes > bytes_max {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        let kvs = match keys_only {
            true => hits.into_iter().map(Hit::into_keys_only_kv).collect(),
            false => reader.fetch(hits, &self.read_revision)?,
        };
        reader.ensure_not_compacted(&self.read_revision)?;
        Ok(kvs)
    }

    /// See [`crate::Batch::all_pass`].
    pub fn all_pass(
        &self,
        (key, range_end): (&[u8], &[u8]),
        with_values: bool,
        test: &dyn Fn(&KeyValue) -> bool,
    ) -> Result<Option<bool>, Error> {
        let bounds = Bounds::new(key, range_end);
        self.store
            .reader()
            .all_pass(&bounds, &self.read_revision, with_values, test)
    }

    /// Number of keys in the range at this revision.
    pub fn count(&self, key: &[u8], range_end: &[u8]) -> Result<i64, Error> {
        let reader = self.store.reader();
        let count = reader.count(&Bounds::new(key, range_end), &self.read_revision)?;
        reader.ensure_not_compacted(&self.read_revision)?;
        Ok(count as i64)
    }

    /// The smallest key greater than `key`.
    pub fn next_key(key: &[u8]) -> Bytes {
        [key, &[0]].concat().into()
    }
}
