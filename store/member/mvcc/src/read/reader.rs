//! Reads at a revision: first the index, then the records that it points to.
//!
//! The index is locked for a bounded number of keys at a time, and records are read from disk
//! afterwards. This is safe because a record never changes, and is removed only when the compact
//! revision has passed every revision that needs it. Each read ends with
//! [`Reader::ensure_not_compacted`], which detects a compaction that passed the revision during the read.

mod count;
mod fetch;
mod hit;

use std::{cell::Cell, ops::ControlFlow};

use bytes::Bytes;
use mainstay_proto::mvccpb::KeyValue;

pub(crate) use self::hit::Hit;
use crate::{
    error::Error,
    format::{record::Record, revision::Revision},
    index::{KeyState, Latest, bounds::Bounds, summary::Summary},
    shared::{
        inner::Inner,
        pending::{Pending, PendingWrite},
    },
    store::Store,
    work::{self, ReadMemory, Uncounted},
};

/// Maximum number of keys that are read each time the index lock is taken.
const CHUNK_KEYS: usize = 1024;

/// Reads the committed state. For reads through a batch, it also sees the batch's uncommitted writes.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub inner: &'a Inner,
    pub batch: Option<BatchState<'a>>,
    /// The position of all reads, if a [`crate::Hold`] keeps it.
    pub held: Option<Revision>,
    pub memory: &'a dyn ReadMemory,
    /// A scan may leave out keys whose newest record is before this main revision.
    pub written_since: i64,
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
    pub work: &'a Cell<u64>,
}

/// The revision of a read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadRevision {
    /// Latest revision of the store, uncommitted writes included.
    pub current: i64,
    /// The last record that the read sees.
    pub upto: Revision,
}

impl ReadRevision {
    pub fn new(current: i64, main: i64) -> ReadRevision {
        let upto = Revision::last_of(main);
        ReadRevision { current, upto }
    }
}

/// The keys that were found while the lock of the index was held once.
struct Found {
    keys: Vec<(Bytes, KeyState)>,
    /// Where the search continues. `None` at the end.
    next_key: Option<Vec<u8>>,
}

impl Store {
    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader::new(self.inner(), None)
    }
}

impl<'a> Reader<'a> {
    pub fn new(inner: &'a Inner, batch: Option<BatchState<'a>>) -> Reader<'a> {
        Reader {
            inner,
            batch,
            held: None,
            memory: &Uncounted,
            written_since: 0,
        }
    }

    fn count_work(&self, work: u64) {
        if let Some(batch) = &self.batch {
            batch.work.set(batch.work.get() + work);
        }
    }

    /// Checks the revision of a request; 0 or less means the latest.
    pub fn read_revision(&self, requested: i64) -> Result<ReadRevision, Error> {
        let (current, requestable_max, compact) = match &self.batch {
            Some(batch) => (batch.revision, batch.requestable_max, batch.compact),
            None => {
                let shared = self.inner.shared.read();
                (shared.revision, shared.revision, shared.compact)
            }
        };
        if let Some(upto) = self.held {
            return Ok(ReadRevision { current, upto });
        }
        if requested <= 0 {
            return Ok(ReadRevision::new(current, current));
        }
        if requested > requestable_max {
            return Err(Error::FutureRevision);
        }
        if requested < compact {
            return Err(Error::Compacted);
        }
        Ok(ReadRevision::new(current, requested))
    }

    /// Fails with `Compacted` if the compact revision has moved past `read_revision` during the read.
    pub fn ensure_not_compacted(&self, read_revision: &ReadRevision) -> Result<(), Error> {
        let compact = match &self.batch {
            Some(batch) => batch.compact,
            None => self.inner.compact_revision(),
        };
        if read_revision.upto.main < compact && self.held.is_none() {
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
    ) -> (Vec<&PendingWrite>, Revision) {
        let (upto, committed) = (read_revision.upto, self.inner.revision());
        match &self.batch {
            Some(batch) if upto.main > committed => (
                batch.pending.within(bounds, upto.main),
                Revision::last_of(committed),
            ),
            _ => (Vec::new(), upto),
        }
    }

    /// Whether every existing key passes the test, or `None` if no key exists. It keeps one value at a time in memory.
    pub fn all_pass(
        &self,
        bounds: &Bounds<'_>,
        read_revision: &ReadRevision,
        with_values: bool,
        test: &dyn Fn(&KeyValue) -> bool,
    ) -> Result<Option<bool>, Error> {
        let (writes, upto) = self.uncommitted_writes(bounds, read_revision);
        let key_bytes = writes.iter().map(|write| write.record.key.len() as u64);
        self.count_work(work::of_visits(writes.len() as u64, key_bytes.sum()));
        let mut live = writes
            .iter()
            .filter(|write| !write.latest.is_tombstone())
            .peekable();
        let has_live = live.peek().is_some();
        let mut result = has_live.then(|| live.all(|write| test(&write.record.clone().into_kv())));
        if result == Some(false) {
            return Ok(result);
        }
        self.scan(bounds, upto, usize::MAX, |mut hit| {
            if writes
                .binary_search_by_key(&&hit.key, |write| &write.record.key)
                .is_ok()
            {
                return Ok(ControlFlow::Continue(()));
            }
            if with_values && hit.value.is_none() {
                hit.value = Some(self.must_read(&hit.key, hit.latest.revision(), upto)?.value);
            }
            let passes = test(&hit.into_kv());
            result = Some(passes);
            Ok(if passes {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            })
        })?;
        self.ensure_not_compacted(read_revision)?;
        Ok(result)
    }

    /// Calls `take` for the existing keys in order, at most `limit`.
    pub fn for_each(
        &self,
        bounds: &Bounds<'_>,
        read_revision: &ReadRevision,
        limit: usize,
        mut take: impl FnMut(Hit) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (writes, upto) = self.uncommitted_writes(bounds, read_revision);
        if writes.is_empty() {
            return self.scan(bounds, upto, limit, |hit| {
                take(hit).map(ControlFlow::Continue)
            });
        }
        let mut hits = Vec::new();
        self.scan(bounds, upto, limit.saturating_add(writes.len()), |hit| {
            hits.push(hit);
            Ok(ControlFlow::Continue(()))
        })?;
        merge(hits, writes)
            .into_iter()
            .take(limit)
            .try_for_each(take)
    }

    /// Existing keys in order, at most `limit`.
    pub fn gather(
        &self,
        bounds: &Bounds<'_>,
        read_revision: &ReadRevision,
        limit: usize,
    ) -> Result<Vec<Hit>, Error> {
        let mut hits = Vec::new();
        self.for_each(bounds, read_revision, limit, |hit| {
            hits.push(hit);
            Ok(())
        })?;
        Ok(hits)
    }

    pub fn value(&self, hit: &Hit, at: &ReadRevision) -> Result<Bytes, Error> {
        match &hit.value {
            Some(value) => Ok(value.clone()),
            None => Ok(self
                .must_read(&hit.key, hit.latest.revision(), at.upto)?
                .value),
        }
    }

    /// Calls `take` for each committed key that exists at `upto`, in order and for at most `limit` keys.
    pub fn scan(
        &self,
        bounds: &Bounds<'_>,
        upto: Revision,
        limit: usize,
        mut take: impl FnMut(Hit) -> Result<ControlFlow<()>, Error>,
    ) -> Result<(), Error> {
        let mut taken = 0;
        let mut next_key: Option<Vec<u8>> = None;
        while taken < limit {
            let found = self.find(&bounds.continued(next_key.as_deref()), upto, limit - taken);
            self.inner.ensure_index()?;
            let key_bytes = found.keys.iter().map(|(key, _)| key.len() as u64);
            self.count_visits(found.keys.len() as u64, key_bytes.sum())?;
            for (key, state) in found.keys {
                if let Some(hit) = self.resolve(key, state, upto)? {
                    taken += 1;
                    if take(hit)?.is_break() {
                        return Ok(());
                    }
                }
            }
            next_key = found.next_key;
            if next_key.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn count_visits(&self, keys: u64, key_bytes: u64) -> Result<(), Error> {
        let work = work::of_visits(keys, key_bytes);
        self.count_work(work);
        self.memory.visit(work)
    }

    /// Returns a key from which on the range has at least `limit` keys, and usually not many more. Returns `None` if
    /// that would leave out no key.
    pub fn tail(
        &self,
        bounds: &Bounds<'_>,
        read_revision: &ReadRevision,
        limit: usize,
    ) -> Result<Option<Vec<u8>>, Error> {
        let Bounds::Span { from, end } = *bounds else {
            return Ok(None);
        };
        // The index knows the positions of keys only at the newest revision.
        let before_last = |keys: u64| {
            let tree = &self.inner.shared.read().index.tree;
            let skipped = tree
                .count(from, end)
                .checked_sub(keys)
                .filter(|it| *it > 0)?;
            tree.nth(tree.rank(from) + skipped).map(<[u8]>::to_vec)
        };
        let mut newest_keys = limit as u64;
        while let Some(first) = before_last(newest_keys) {
            if self.count(&bounds.continued(Some(&first)), read_revision)? >= limit as u64 {
                return Ok(Some(first));
            }
            newest_keys *= 2;
        }
        Ok(None)
    }

    /// Up to `keys_max` keys of the index that may exist at `upto`.
    fn find(&self, bounds: &Bounds<'_>, upto: Revision, keys_max: usize) -> Found {
        let (mut keys, mut next_key, mut visited) = (Vec::new(), None, 0);
        let index = &self.inner.shared.read().index;
        let enter = |summary: &Summary| {
            summary.newest >= self.written_since
                && (summary.may_have_keys_at(upto) || !index.knows(upto))
        };
        index.walk_where(bounds, enter, |slot| {
            if keys.len() == keys_max || visited == CHUNK_KEYS {
                next_key = Some(slot.key().to_vec());
                return ControlFlow::Break(());
            }
            visited += 1;
            if slot.latest.main >= self.written_since
                && let Some(state) = index.state(slot, upto)
            {
                keys.push((Bytes::copy_from_slice(slot.key()), state));
            }
            ControlFlow::Continue(())
        });
        Found { keys, next_key }
    }

    /// The state of the key at `upto`, if it existed then.
    fn resolve(&self, key: Bytes, state: KeyState, upto: Revision) -> Result<Option<Hit>, Error> {
        Ok(match state {
            KeyState::Exists(latest) => Some(Hit {
                key,
                latest,
                value: None,
            }),
            KeyState::Before(newer) => self.follow(&key, newer, upto)?.map(|record| Hit {
                latest: Latest::of(&record),
                key: record.key,
                value: Some(record.value),
            }),
        })
    }

    /// Follows the links in `Record::prev` from `newer`, which is after `upto`, back to the record that is
    /// valid at `upto`.
    ///
    /// Every followed link leads to a record after `upto`, or to the value that is valid at `upto`.
    /// Neither is removed while `upto` can be read, so a missing record means corruption. A link to
    /// a tombstone at or before `upto` is not followed: the key did not exist.
    fn follow(
        &self,
        key: &Bytes,
        newer: Revision,
        upto: Revision,
    ) -> Result<Option<Record>, Error> {
        let mut record = self.must_read(key, newer, upto)?;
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
            if prev <= upto && !record.follows_value() {
                return Ok(None);
            }
            record = self.must_read(key, prev, upto)?;
            if record.revision <= upto {
                return Ok(Some(record));
            }
        }
    }

    /// Reads a record that must exist.
    fn must_read(&self, key: &[u8], revision: Revision, upto: Revision) -> Result<Record, Error> {
        let found = self.inner.record(revision)?;
        let record = must_exist(self.inner, found, key, revision, upto)?;
        self.count_work(record.value.len() as u64);
        self.memory.visit(work::of_record(record.value.len()))?;
        Ok(record)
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
        Ok(self
            .must_read(key, latest.revision(), Revision::last_of(i64::MAX))?
            .into_kv())
    }
}

/// Checks the result of reading a record that must exist. A missing record gives the error
/// `Compacted` if a compaction has passed the revision of the read, and `Corrupt` otherwise.
pub(super) fn must_exist(
    inner: &Inner,
    found: Option<Record>,
    key: &[u8],
    revision: Revision,
    upto: Revision,
) -> Result<Record, Error> {
    match found {
        Some(record) if record.key == key => Ok(record),
        Some(_) => Err(Error::corrupt(format!(
            "record {revision:?} is of another key"
        ))),
        None if inner.compact_revision() > upto.main => Err(Error::Compacted),
        None => Err(Error::corrupt(format!("record {revision:?} is missing"))),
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
