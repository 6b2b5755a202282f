//! Reads at a revision: first the index, then the records that it points to.
//!
//! The index is locked for a bounded number of keys at a time, and records are read from disk
//! afterwards. This is safe because a record never changes, and is removed only when the compact
//! revision has passed every revision that needs it. Each read ends with
//! [`Reader::ensure_not_compacted`], which detects a compaction that passed the revision during the read.

mod fetch;

use std::ops::ControlFlow;

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;

use crate::{
    error::Error,
    format::{record::Record, revision::Revision},
    index::{Latest, bounds::Bounds, versions::ReadStart},
    shared::{
        inner::Inner,
        pending::{Pending, PendingWrite},
    },
    store::Store,
};

/// Maximum number of keys that are read each time the index lock is taken.
const CHUNK_KEYS: usize = 1024;

/// Reads the committed state. For reads through a batch, it also sees the batch's uncommitted writes.
pub(crate) struct Reader<'a> {
    pub inner: &'a Inner,
    pub batch: Option<BatchState<'a>>,
}

/// The uncommitted state of a batch, for reads through the batch.
#[derive(Clone, Copy)]
pub(crate) struct BatchState<'a> {
    pub pending: &'a Pending,
    /// The latest revision for these reads, uncommitted writes included.
    pub revision: i64,
    /// The highest revision that a request may ask for.
    pub requestable_max: i64,
    pub compact: i64,
}

/// The revision of a read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadRevision {
    /// Latest revision of the store, uncommitted writes included.
    pub current: i64,
    /// Revision to read at.
    pub main: i64,
}

/// A key that exists at the revision of the read.
#[derive(Debug, Clone)]
pub(crate) struct Hit {
    pub key: Bytes,
    /// Its state at that revision.
    pub latest: Latest,
    /// The value, if it was read together with the state.
    value: Option<Bytes>,
}

/// A key found in the index. An older record of it may have to be read.
struct IndexEntry {
    key: Bytes,
    latest: Latest,
    /// Where to start the search for the older record. Set if the newest record is after the revision of the read.
    start: Option<ReadStart>,
}

impl Store {
    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader {
            inner: self.inner(),
            batch: None,
        }
    }
}

impl Reader<'_> {
    /// Checks the revision of a request; 0 or less means the latest.
    pub fn read_revision(&self, requested: i64) -> Result<ReadRevision, Error> {
        let (current, requestable_max, compact) = match &self.batch {
            Some(batch) => (batch.revision, batch.requestable_max, batch.compact),
            None => {
                let shared = self.inner.shared.read();
                (shared.revision, shared.revision, shared.compact)
            }
        };
        if requested <= 0 {
            return Ok(ReadRevision {
                current,
                main: current,
            });
        }
        if requested > requestable_max {
            return Err(Error::FutureRevision);
        }
        if requested < compact {
            return Err(Error::Compacted);
        }
        Ok(ReadRevision {
            current,
            main: requested,
        })
    }

    /// Fails with `Compacted` if the compact revision has moved past `read_revision` during the read.
    pub fn ensure_not_compacted(&self, read_revision: &ReadRevision) -> Result<(), Error> {
        let compact = match &self.batch {
            Some(batch) => batch.compact,
            None => self.inner.compact_revision(),
        };
        if read_revision.main < compact {
            Err(Error::Compacted)
        } else {
            Ok(())
        }
    }

    /// Returns the uncommitted writes that this read sees, and the committed revision at which all other
    /// keys must be read.
    fn uncommitted_writes(
        &self,
        bounds: &Bounds<'_>,
        read_revision: &ReadRevision,
    ) -> (Vec<&PendingWrite>, i64) {
        match &self.batch {
            Some(batch) => {
                let committed = self.inner.revision();
                let writes = match read_revision.main > committed {
                    true => batch.pending.within(bounds, read_revision.main),
                    false => Vec::new(),
                };
                (writes, read_revision.main.min(committed))
            }
            None => (Vec::new(), read_revision.main),
        }
    }

    /// Existing keys in order, at most `limit`.
    pub fn gather(
        &self,
        bounds: &Bounds<'_>,
        read_revision: &ReadRevision,
        limit: usize,
    ) -> Result<Vec<Hit>, Error> {
        let (writes, main) = self.uncommitted_writes(bounds, read_revision);
        let hits = self.gather_committed(bounds, main, limit.saturating_add(writes.len()))?;
        if writes.is_empty() {
            return Ok(hits);
        }
        let mut merged = merge(hits, writes);
        merged.truncate(limit);
        Ok(merged)
    }

    fn gather_committed(
        &self,
        bounds: &Bounds<'_>,
        main: i64,
        limit: usize,
    ) -> Result<Vec<Hit>, Error> {
        let mut hits = Vec::new();
        self.scan(bounds, main, limit, |hit| hits.push(hit))?;
        Ok(hits)
    }

    /// Calls `take` for each committed key that exists at the revision `main`, in order and for at most `limit` keys.
    pub fn scan(
        &self,
        bounds: &Bounds<'_>,
        main: i64,
        limit: usize,
        mut take: impl FnMut(Hit),
    ) -> Result<(), Error> {
        let mut taken = 0;
        let mut next_key: Option<Vec<u8>> = None;
        loop {
            let bounds = match (&next_key, bounds) {
                (Some(from), Bounds::Span { end, .. }) => Bounds::Span { from, end: *end },
                _ => *bounds,
            };
            let keys_max = CHUNK_KEYS.min(limit - taken);
            let found = self.find(&bounds, main, keys_max);
            let last = found.last().map(|f| f.key.clone());
            let may_have_more = found.len() == keys_max && matches!(bounds, Bounds::Span { .. });
            for key in found {
                if let Some(hit) = self.resolve(key, main)? {
                    taken += 1;
                    take(hit);
                }
            }
            match last {
                Some(last) if may_have_more && taken < limit => {
                    next_key = Some([&last[..], &[0]].concat())
                }
                _ => return Ok(()),
            }
        }
    }

    /// Returns the last `limit` keys of a range in ascending order, and the number of keys in the whole
    /// range. Returns `None` if the range has at most `limit` keys. Also returns `None` if the read is not
    /// at the latest committed revision, because the index knows the positions of keys only at that revision.
    pub fn tail(
        &self,
        bounds: &Bounds<'_>,
        read_revision: &ReadRevision,
        limit: usize,
    ) -> Result<Option<(Vec<Hit>, u64)>, Error> {
        let (Bounds::Span { from, end }, None) = (bounds, &self.batch) else {
            return Ok(None);
        };
        let (first, count) = {
            let shared = self.inner.shared.read();
            let tree = &shared.index.tree;
            let count = tree.count(from, *end);
            let Some(skipped) = count
                .checked_sub(limit as u64)
                .filter(|skipped| *skipped > 0)
            else {
                return Ok(None);
            };
            match tree.nth(tree.rank(from) + skipped) {
                Some(first) if shared.is_newest(read_revision.main) => (first.to_vec(), count),
                _ => return Ok(None),
            }
        };
        let bounds = Bounds::Span {
            from: &first,
            end: *end,
        };
        Ok(Some((
            self.gather_committed(&bounds, read_revision.main, limit)?,
            count,
        )))
    }

    /// Up to `keys_max` keys of the index that may exist at the revision `main`.
    fn find(&self, bounds: &Bounds<'_>, main: i64, keys_max: usize) -> Vec<IndexEntry> {
        let mut found = Vec::with_capacity(if matches!(bounds, Bounds::One(_)) {
            1
        } else {
            16
        });
        if keys_max == 0 {
            return found;
        }
        let shared = self.inner.shared.read();
        // If the index has nothing newer than `main`, a key with a tombstone does not exist at `main`.
        // So the walk can skip these keys.
        let live_only = shared.is_newest(main);
        shared.index.walk(bounds, live_only, |key, latest| {
            let start = (latest.main > main).then(|| shared.index.start(key, latest, main));
            found.push(IndexEntry {
                key: Bytes::copy_from_slice(key),
                latest: *latest,
                start,
            });
            match found.len() < keys_max {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        });
        found
    }

    /// The state of the key at the revision `main`, if it existed then.
    fn resolve(&self, found: IndexEntry, main: i64) -> Result<Option<Hit>, Error> {
        let IndexEntry { key, latest, start } = found;
        let Some(start) = start else {
            return Ok((!latest.is_tombstone()).then_some(Hit {
                key,
                latest,
                value: None,
            }));
        };
        let record = match start {
            ReadStart::Exact(version) if version.tombstone => None,
            ReadStart::Exact(version) => Some(self.must_read(&key, version.revision, main)?),
            ReadStart::Follow(newer) => self.follow(&key, newer, main)?,
        };
        Ok(record.map(|record| {
            let latest = Latest::of(&record);
            Hit {
                key: record.key,
                latest,
                value: Some(record.value),
            }
        }))
    }

    /// Follows the links in `Record::prev` from `newer`, which is after `main`, back to the record that is
    /// valid at `main`.
    ///
    /// Every followed link leads to a record after `main`, or to the value that is valid at `main`.
    /// Neither is removed while `main` can be read, so a missing record means corruption. A link to
    /// a tombstone at or before `main` is not followed: the key did not exist.
    fn follow(&self, key: &Bytes, newer: Revision, main: i64) -> Result<Option<Record>, Error> {
        let mut record = self.must_read(key, newer, main)?;
        loop {
            let Some(prev) = record.prev else {
                return Ok(None);
            };
            if prev >= record.revision {
                return Err(Error::corrupt(format!(
                    "record {:?} links forward",
                    record.revision
                )));
            }
            if prev.main <= main && !record.follows_value() {
                return Ok(None);
            }
            record = self.must_read(key, prev, main)?;
            if record.revision.main <= main {
                return Ok(Some(record));
            }
        }
    }

    /// Reads a record that must exist.
    fn must_read(&self, key: &[u8], revision: Revision, main: i64) -> Result<Record, Error> {
        self.must_exist(self.inner.db.record(revision)?, key, revision, main)
    }

    /// Checks the result of reading a record that must exist. A missing record gives the error
    /// `Compacted` if a compaction has passed the revision of the read, and `Corrupt` otherwise.
    fn must_exist(
        &self,
        found: Option<Record>,
        key: &[u8],
        revision: Revision,
        main: i64,
    ) -> Result<Record, Error> {
        match found {
            Some(record) if record.key == key => Ok(record),
            Some(_) => Err(Error::corrupt(format!(
                "record {revision:?} is of another key"
            ))),
            None if self.inner.compact_revision() > main => Err(Error::Compacted),
            None => Err(Error::corrupt(format!("record {revision:?} is missing"))),
        }
    }

    /// Number of existing keys in the bounds.
    pub fn count(&self, bounds: &Bounds<'_>, read_revision: &ReadRevision) -> Result<u64, Error> {
        let (writes, main) = self.uncommitted_writes(bounds, read_revision);
        let mut count = self.count_committed(bounds, main)?;
        for write in writes {
            let shared = self.inner.shared.read();
            let existed = shared
                .index
                .get(&write.record.key)
                .is_some_and(|l| !l.is_tombstone());
            count = count + u64::from(!write.latest.is_tombstone()) - u64::from(existed);
        }
        Ok(count)
    }

    fn count_committed(&self, bounds: &Bounds<'_>, main: i64) -> Result<u64, Error> {
        let (count, newest_indexed, is_newest) = {
            let shared = self.inner.shared.read();
            (
                shared.index.count(bounds),
                shared.newest_indexed,
                shared.is_newest(main),
            )
        };
        if is_newest {
            return Ok(count);
        }
        match bounds {
            Bounds::Empty => Ok(0),
            // If there are fewer changes since `main` than keys, read the changes instead of the keys.
            Bounds::Span { .. } if newest_indexed.main.abs_diff(main) < count => {
                self.count_back(bounds, main, count, newest_indexed)
            }
            _ => Ok(self.gather_committed(bounds, main, usize::MAX)?.len() as u64),
        }
    }

    /// Computes the number of keys at the revision `main`. Starts with `count`, the number of keys at the
    /// revision `newest`, and undoes the changes between the two revisions.
    fn count_back(
        &self,
        bounds: &Bounds<'_>,
        main: i64,
        count: u64,
        newest: Revision,
    ) -> Result<u64, Error> {
        let mut count = count as i64;
        let from = Revision::new(main + 1, 0);
        for record in self.inner.db.records(from, newest) {
            let record = record?;
            if bounds.contains(&record.key) {
                let (existed, exists) = (record.follows_value(), !record.tombstone);
                count += i64::from(existed) - i64::from(exists);
            }
        }
        // `count` can be negative only if a compaction has removed records. `ensure_not_compacted` detects
        // such a compaction at the end of the read.
        Ok(u64::try_from(count).unwrap_or(0))
    }

    /// The latest state of a key, uncommitted writes included.
    pub fn latest(&self, key: &[u8]) -> Option<Latest> {
        if let Some(write) = self
            .batch
            .as_ref()
            .and_then(|batch| batch.pending.latest(key))
        {
            return Some(write.latest);
        }
        self.inner.shared.read().index.get(key).copied()
    }

    /// Reads the record for a state that [`Reader::latest`] returned.
    pub fn kv(&self, key: &[u8], latest: &Latest) -> Result<KeyValue, Error> {
        if let Some(write) = self
            .batch
            .as_ref()
            .and_then(|batch| batch.pending.latest(key))
            && write.latest.revision() == latest.revision()
        {
            return Ok(write.record.clone().into_kv());
        }
        Ok(self.must_read(key, latest.revision(), i64::MAX)?.into_kv())
    }
}

/// Merges uncommitted writes into committed hits; both are in key order.
fn merge(hits: Vec<Hit>, writes: Vec<&PendingWrite>) -> Vec<Hit> {
    let mut merged = Vec::with_capacity(hits.len() + writes.len());
    let mut hits = hits.into_iter().peekable();
    for write in writes {
        while let Some(hit) = hits.next_if(|hit| hit.key < write.record.key) {
            merged.push(hit);
        }
        hits.next_if(|hit| hit.key == write.record.key);
        if !write.latest.is_tombstone() {
            merged.push(Hit {
                key: write.record.key.clone(),
                latest: write.latest,
                value: Some(write.record.value.clone()),
            });
        }
    }
    merged.extend(hits);
    merged
}

impl Latest {
    /// What a client gets for a request with `keys_only`: no value, no lease.
    pub fn keys_only_kv(&self, key: Bytes) -> KeyValue {
        KeyValue {
            key,
            create_revision: self.create,
            mod_revision: self.main,
            version: self.version,
            value: Bytes::new(),
            lease: 0,
        }
    }
}

impl Hit {
    fn into_kv(mut self) -> KeyValue {
        KeyValue {
            value: self.value.take().unwrap_or_default(),
            ..self.into_kv_without_value()
        }
    }

    pub fn into_keys_only_kv(self) -> KeyValue {
        self.latest.keys_only_kv(self.key)
    }

    /// Like [`Hit::into_keys_only_kv`], but with the lease.
    pub fn into_kv_without_value(self) -> KeyValue {
        KeyValue {
            lease: self.latest.lease,
            ..self.latest.keys_only_kv(self.key)
        }
    }
}
