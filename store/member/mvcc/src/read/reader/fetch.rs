//! Reads the values of a list from their records, on several threads if they are not in the cache.

use mainstay_proto::mvccpb::KeyValue;

use super::{Hit, ReadRevision, Reader, must_exist};
use crate::{
    db::is_near,
    error::Error,
    format::{record::Record, revision::Revision, schema::record_key},
    shared::{
        inner::Inner,
        parallel::{PART_ITEMS, part_items},
    },
};

/// A long list checks this many of its records to guess whether all are in the cache of RocksDB.
const CACHE_SAMPLES: usize = 4;

impl Reader<'_> {
    /// Reads the missing values of the hits.
    pub fn fetch(
        &self,
        mut hits: Vec<Hit>,
        read_revision: &ReadRevision,
    ) -> Result<Vec<KeyValue>, Error> {
        let without_value = hits.iter().filter(|hit| hit.value.is_none());
        let bytes = without_value.map(|hit| hit.latest.value_len as usize).sum();
        self.memory.take(bytes)?;
        self.count_work(bytes as u64);
        let unread = hits.iter_mut().filter(|hit| hit.value.is_none());
        let place = |hit: &Hit| (hit.latest.revision(), hit.latest.value_len);
        self.inner.read_many(unread, place, |hit, found| {
            let revision = hit.latest.revision();
            let record = must_exist(self.inner, found, &hit.key, revision, read_revision.upto)?;
            hit.value = Some(record.value);
            Ok(())
        })?;
        Ok(hits.into_iter().map(Hit::into_kv).collect())
    }
}

impl Inner {
    /// Calls `take` with the record of each item. `place` gives its revision and its approximate length.
    pub fn read_many<'a, T: Send + 'a>(
        &self,
        items: impl Iterator<Item = &'a mut T>,
        place: impl Fn(&T) -> (Revision, u32) + Sync,
        take: impl Fn(&mut T, Option<Record>) -> Result<(), Error> + Sync,
    ) -> Result<(), Error> {
        let cached = self.cached_records();
        let mut unread = Vec::new();
        for item in items {
            match cached.get(place(item).0)? {
                None => unread.push(item),
                found => take(item, found)?,
            }
        }
        // Records are stored by revision. Reading them in this order is much cheaper.
        unread.sort_unstable_by_key(|item| place(item).0);
        let read = |items: &mut [&mut T]| {
            let mut records = self.db.record_reader();
            for item in items {
                let (revision, length) = place(item);
                let row = records.read_to_keep(revision, length)?;
                take(item, row.map(|row| cached.keep(revision, row)).transpose()?)?;
            }
            Ok(())
        };
        let is_cached = |item: &&mut T| self.db.is_cached(&record_key(place(item).0));
        if unread.len() < 2 * PART_ITEMS
            || unread
                .iter()
                .step_by(unread.len() / CACHE_SAMPLES)
                .all(is_cached)
        {
            return read(&mut unread);
        }
        let revisions = || unread.iter().map(|item| place(item).0);
        let pairs = revisions().zip(revisions().skip(1));
        let runs = 1 + pairs.filter(|(last, next)| !is_near(*last, *next)).count();
        let database = self.database();
        let part_items = part_items(unread.len(), runs, database.options.background_threads);
        database.helpers.share(&mut unread, part_items, read)
    }
}
