//! The writes of one put, delete or txn.

use bytes::Bytes;
use mainstay_proto::{etcdserverpb::RangeRequest, mvccpb::KeyValue};

use crate::{
    error::Error,
    format::{accounting::Accounting, record::Record, revision::Revision},
    index::bounds::Bounds,
    read::{
        held::Position,
        keys::KeyMeta,
        range::{self, RangeResult},
        reader::{Hit, ReadRevision, Reader},
    },
    shared::inner::Inner,
    work,
    write::batch::Core,
};

/// Writes that share one main revision, with sub revisions in order. If a mutation is dropped before
/// [`Mutation::finish`], its writes are discarded. So to undo a txn that fails halfway, it is enough to
/// drop its mutation.
pub struct Mutation<'a> {
    inner: &'a Inner,
    core: &'a mut Core,
    /// Number of writes in the batch when this mutation began.
    writes_before: usize,
    /// Byte totals when this mutation began.
    accounting_before: Accounting,
    /// Main revision of the writes.
    main: i64,
    finished: bool,
}

impl<'a> Mutation<'a> {
    pub(crate) fn new(inner: &'a Inner, core: &'a mut Core) -> Mutation<'a> {
        let (writes_before, accounting_before) = (core.pending.len(), core.state.accounting);
        let main = core.state.revision + 1;
        core.state.accounting.begin_mutation();
        Mutation {
            inner,
            core,
            writes_before,
            accounting_before,
            main,
            finished: false,
        }
    }

    fn has_writes(&self) -> bool {
        self.core.pending.len() > self.writes_before
    }

    fn latest_reader(&self) -> Reader<'_> {
        self.core
            .reader(self.inner, self.current_revision(), self.main - 1)
    }

    /// Like [`crate::Store::range`], but sees uncommitted writes. A request cannot ask for the revision
    /// of this mutation by its number.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        range::range(&self.latest_reader(), request)
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        let reader = self.latest_reader();
        match reader.latest(key).filter(|latest| !latest.is_tombstone()) {
            Some(latest) => reader.kv(key, &latest).map(Some),
            None => Ok(None),
        }
    }

    /// The latest state of a key, uncommitted writes included. Does not read from disk.
    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        self.latest_reader()
            .latest(key)
            .and_then(|latest| latest.key_meta())
    }

    /// Writes a key and returns its previous state, if it existed. The previous value is included only
    /// with `want_value` or for a watcher, because it costs a read from disk.
    /// The new `value` is copied at commit.
    pub fn put(
        &mut self,
        key: &[u8],
        value: Bytes,
        lease: i64,
        want_value: bool,
    ) -> Result<Option<KeyValue>, Error> {
        let reader = self.latest_reader();
        let latest_or_tombstone = reader.latest(key);
        let live_state = latest_or_tombstone.filter(|latest| !latest.is_tombstone());
        let budget = &self.core.prev_budget;
        let is_watched = live_state.is_some_and(|latest| budget.admit(key, latest.value_len));
        let key = Bytes::copy_from_slice(key);
        let prev_kv = match &live_state {
            Some(latest) if want_value || is_watched => Some(reader.kv(&key, latest)?),
            Some(latest) => Some(latest.keys_only_kv(key.clone())),
            None => None,
        };
        self.core
            .count_work(work::of_writes(1, (key.len() + value.len()) as u64));
        let accounting = &mut self.core.state.accounting;
        let value_len = u32::try_from(value.len()).unwrap_or(u32::MAX);
        accounting.put(
            key.len(),
            value_len,
            live_state.map(|latest| latest.value_len),
        );
        let record = Record {
            revision: self.next_revision(),
            key,
            value,
            create: live_state.map_or(self.main, |latest| latest.create),
            version: live_state.map_or(1, |latest| latest.version.saturating_add(1)),
            lease,
            tombstone: false,
            prev: latest_or_tombstone.map(|latest| latest.revision()),
            compactable_bytes: self.core.state.accounting.compactable_bytes(),
        };
        self.core
            .pending
            .push(record, prev_kv.clone().filter(|_| is_watched));
        Ok(prev_kv)
    }

    /// Deletes the keys of a range (bounds as in a range request) and returns their previous state
    /// in key order. Values are included only with `want_values`.
    pub fn delete_range(
        &mut self,
        key: &[u8],
        range_end: &[u8],
        want_values: bool,
    ) -> Result<Vec<KeyValue>, Error> {
        let bounds = Bounds::new(key, range_end);
        let reader = self.latest_reader();
        let current = self.current_revision();
        let read_revision = ReadRevision::new(current, current);
        let hits = reader.gather(&bounds, &read_revision, usize::MAX)?;
        let states: Vec<_> = hits.iter().map(|hit| hit.latest).collect();
        let budget = &self.core.prev_budget;
        let is_watched = |hit: &&Hit| budget.admit(&hit.key, hit.latest.value_len);
        let watched = hits.iter().filter(is_watched).cloned().collect();
        let mut watched = reader
            .fetch(watched, &read_revision)?
            .into_iter()
            .peekable();
        let prev_kvs: Vec<KeyValue> = match want_values {
            true => reader.fetch(hits, &read_revision)?,
            false => hits
                .into_iter()
                .map(|hit| hit.latest.keys_only_kv(hit.key))
                .collect(),
        };
        for (kv, latest) in prev_kvs.iter().zip(states) {
            self.core
                .count_work(work::of_writes(1, kv.key.len() as u64));
            self.core
                .state
                .accounting
                .delete(kv.key.len(), Some(latest.value_len));
            let record = Record::tombstone(
                self.next_revision(),
                Bytes::copy_from_slice(&kv.key),
                latest.revision(),
                self.core.state.accounting.compactable_bytes(),
            );
            let before = watched.next_if(|watched| watched.key == kv.key);
            self.core.pending.push(record, before);
        }
        Ok(prev_kvs)
    }

    /// The position after the writes so far.
    pub fn position(&self) -> Position {
        match self.next_revision().sub.checked_sub(1) {
            Some(sub) => Position(Revision::new(self.main, sub)),
            None => Position::after(self.main - 1),
        }
    }

    fn next_revision(&self) -> Revision {
        let sub = self.core.pending.len() - self.writes_before;
        // Sub revisions count the writes of one mutation. All these writes are kept in memory, so `sub`
        // stays far below `u32::MAX`.
        Revision::new(self.main, u32::try_from(sub).unwrap_or(u32::MAX))
    }

    /// The new revision if something was written, else the previous one.
    pub fn current_revision(&self) -> i64 {
        if self.has_writes() {
            self.main
        } else {
            self.main - 1
        }
    }

    /// Keeps the writes. Returns the revision, which is unchanged if there were no writes.
    pub fn finish(mut self) -> i64 {
        self.finished = true;
        self.core.state.revision = self.current_revision();
        self.core.txns += u64::from(self.core.pending.len() - self.writes_before > 1);
        self.core.state.revision
    }
}

impl Drop for Mutation<'_> {
    fn drop(&mut self) {
        if !self.finished {
            self.core.pending.truncate(self.writes_before);
            self.core.state.accounting = self.accounting_before;
        }
    }
}
