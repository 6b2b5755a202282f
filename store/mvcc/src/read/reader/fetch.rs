//! Reads the values of a list from their records, on several threads if they are not in the cache.

use mainstay_proto::mvccpb::KeyValue;

use super::{Hit, ReadRevision, Reader, must_exist};
use crate::{
    error::Error,
    format::{record::Record, schema::record_key},
    shared::parallel::PART_ITEMS,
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
        let (inner, db, cached) = (self.inner, &self.inner.db, self.inner.cached_records());
        let set_value = |hit: &mut Hit, found: Option<Record>| {
            let revision = hit.latest.revision();
            let record = must_exist(inner, found, &hit.key, revision, read_revision.upto)?;
            hit.value = Some(record.value);
            Ok::<(), Error>(())
        };
        let mut unread = Vec::new();
        for hit in hits.iter_mut().filter(|hit| hit.value.is_none()) {
            match cached.get(hit.latest.revision())? {
                None => unread.push(hit),
                found => set_value(hit, found)?,
            }
        }
        // Records are stored by revision. Reading them in this order is much cheaper.
        unread.sort_unstable_by_key(|hit| hit.latest.revision());
        let read = |hits: &mut [&mut Hit]| {
            let mut records = db.record_reader();
            for hit in hits {
                let revision = hit.latest.revision();
                let row = records.read_to_keep(revision, hit.latest.value_len)?;
                set_value(hit, row.map(|row| cached.keep(revision, row)).transpose()?)?;
            }
            Ok(())
        };
        let is_cached = |hit: &&mut Hit| db.is_cached(&record_key(hit.latest.revision()));
        if unread.len() < 2 * PART_ITEMS
            || unread
                .iter()
                .step_by(unread.len() / CACHE_SAMPLES)
                .all(is_cached)
        {
            read(&mut unread)?;
        } else {
            self.inner.database().helpers.share(&mut unread, read)?;
        }
        Ok(hits.into_iter().map(Hit::into_kv).collect())
    }
}
