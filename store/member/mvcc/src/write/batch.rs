//! Writes: one batch holds the effects of several log entries and becomes visible as a whole.

use std::{cell::Cell, collections::BTreeMap, ops::Bound, sync::Arc};

use bytes::Bytes;
use mainstay_proto::{etcdserverpb::RangeRequest, mvccpb::KeyValue};

use crate::{
    db::{RowChanges, after_prefix},
    error::Error,
    format::{schema, state::State},
    index::bounds::Bounds,
    read::{
        history::Change,
        keys::KeyMeta,
        previous::{KeyFilter, PrevBudget},
        range::{self, RangeResult},
        reader::{BatchState, Reader},
    },
    shared::{
        inner::Inner,
        pending::{Pending, PendingWrite},
    },
    store::Handle,
    write::mutation::Mutation,
};

/// The one writer of a store.
pub struct Writer {
    handle: Arc<Handle>,
    state: State,
    want_prev: Option<KeyFilter>,
    /// Set by a failed commit: the content of RocksDB is unknown until the store is opened again.
    failed: bool,
    /// Encoding buffer, reused for each record.
    buffer: Vec<u8>,
    #[cfg(feature = "planted-faults")]
    fault_split_applied: bool,
}

/// Uncommitted writes. Reads through the batch see them; other readers see them after
/// [`Batch::commit`].
pub struct Batch<'a> {
    writer: &'a mut Writer,
    core: Core,
    meta_rows: BTreeMap<Bytes, Option<Bytes>>,
    format: Option<schema::Format>,
}

/// The part of a batch that mutations work on.
pub(crate) struct Core {
    pub pending: Pending,
    pub state: State,
    pub prev_budget: PrevBudget,
    pub txns: u64,
    pub work: Cell<u64>,
}

impl Core {
    /// A reader that sees the batch's writes up to `revision`. Requests may ask for revisions up to
    /// `requestable_max`.
    pub fn reader<'a>(
        &'a self,
        inner: &'a Inner,
        revision: i64,
        requestable_max: i64,
    ) -> Reader<'a> {
        let (pending, compact) = (&self.pending, self.state.compact);
        let batch = BatchState {
            pending,
            revision,
            requestable_max,
            compact,
            work: &self.work,
        };
        Reader::new(inner, Some(batch))
    }

    pub fn count_work(&self, work: u64) {
        self.work.set(self.work.get() + work);
    }
}

impl Writer {
    pub(crate) fn new(handle: Arc<Handle>, state: State) -> Writer {
        Writer {
            handle,
            state,
            want_prev: None,
            failed: false,
            buffer: Vec::new(),
            #[cfg(feature = "planted-faults")]
            fault_split_applied: false,
        }
    }

    #[cfg(feature = "planted-faults")]
    pub(crate) fn plant_split_applied(&mut self, planted: bool) {
        self.fault_split_applied = planted;
    }

    /// Begins a batch. Dropping it without a commit discards its writes.
    pub fn begin(&mut self) -> Batch<'_> {
        let core = Core {
            pending: Pending::default(),
            state: self.state,
            prev_budget: PrevBudget::new(self.want_prev.clone()),
            txns: 0,
            work: Cell::new(0),
        };
        Batch {
            writer: self,
            core,
            meta_rows: BTreeMap::new(),
            format: None,
        }
    }

    /// The [`Change`]s of these keys contain the previous record, up to a limit for each commit.
    /// [`crate::PrevReader`] reads the others.
    pub fn set_want_prev(&mut self, keys: Option<KeyFilter>) {
        self.want_prev = keys;
    }

    pub(crate) fn inner(&self) -> &Inner {
        &self.handle.inner
    }
}

impl Batch<'_> {
    /// The latest revision, the batch's writes included.
    pub fn revision(&self) -> i64 {
        self.core.state.revision
    }

    pub fn compact_revision(&self) -> i64 {
        self.core.state.compact
    }

    fn latest_reader(&self) -> Reader<'_> {
        let revision = self.core.state.revision;
        self.core.reader(self.writer.inner(), revision, revision)
    }

    /// Like [`crate::Store::range`], but sees the batch's writes.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        range::range(&self.latest_reader(), request)
    }

    /// Whether every key of the range passes the test, or `None` if it has no key. Without `with_values`, the test may get
    /// empty values.
    pub fn all_pass(
        &self,
        (key, range_end): (&[u8], &[u8]),
        with_values: bool,
        test: &dyn Fn(&KeyValue) -> bool,
    ) -> Result<Option<bool>, Error> {
        let (reader, bounds) = (self.latest_reader(), Bounds::new(key, range_end));
        reader.all_pass(&bounds, &reader.read_revision(0)?, with_values, test)
    }

    /// The [work](crate::work) of this batch so far.
    pub fn work(&self) -> u64 {
        self.core.work.get()
    }

    /// Adds work that was done outside the store.
    pub fn count_work(&self, work: u64) {
        self.core.count_work(work);
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        let reader = self.latest_reader();
        match reader.latest(key).filter(|latest| !latest.is_tombstone()) {
            Some(latest) => reader.kv(key, &latest).map(Some),
            None => Ok(None),
        }
    }

    /// The revisions, version and lease of an existing key. Does not read from disk.
    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        self.latest_reader()
            .latest(key)
            .and_then(|latest| latest.key_meta())
    }

    /// Begins the writes of one put, delete or txn. They get the next revision. If nothing is
    /// written, the revision does not change.
    pub fn mutate(&mut self) -> Mutation<'_> {
        Mutation::new(&self.writer.handle.inner, &mut self.core)
    }

    /// Compacts to `revision`. After the commit, no older revision can be read, and the background
    /// thread removes the records that no reader needs any more.
    ///
    /// Errors: `Compacted` if `revision` is already compacted, `FutureRevision` if it is above the
    /// latest one.
    pub fn compact(&mut self, revision: i64) -> Result<(), Error> {
        if revision <= self.core.state.compact {
            return Err(Error::Compacted);
        }
        if revision > self.core.state.revision {
            return Err(Error::FutureRevision);
        }
        if let Some(compactable_bytes) = self.compactable_bytes_at(revision)? {
            self.core.state.accounting.compact(compactable_bytes);
        }
        self.core.state.compact = revision;
        Ok(())
    }

    /// Continues at `revision`, and compacts there, unless the store has reached it. As after a restore, the record of that
    /// revision has the empty key.
    pub fn raise_revision(&mut self, revision: i64) -> Result<(), Error> {
        if revision <= self.revision() {
            return Ok(());
        }
        self.core.state.revision = revision - 1;
        let mut mutation = self.mutate();
        mutation.put(&[], Bytes::new(), 0, false)?;
        mutation.finish();
        self.compact(revision)
    }

    /// The total bytes that are freed by a compaction to the revision `main` and by all earlier
    /// compactions. The last record of this revision stores that number (`format/accounting.rs`).
    fn compactable_bytes_at(&self, main: i64) -> Result<Option<u64>, Error> {
        let inner = self.writer.inner();
        if main > inner.revision() {
            let writes = self.core.pending.writes();
            let last = writes.iter().rev().find(|w| w.record.revision.main <= main);
            return Ok(last.map(|w| w.record.compactable_bytes));
        }
        match inner.db.last_record(main)? {
            Some(record) if record.revision.main == main => Ok(Some(record.compactable_bytes)),
            // Revisions 0 and 1 have no records. Every other revision above the compact revision has
            // at least one record.
            _ if main <= crate::format::revision::EMPTY_STORE => Ok(None),
            _ => Err(Error::corrupt(format!("revision {main} has no record"))),
        }
    }

    /// Sets or (with `None`) deletes a metadata row: small rows of other crates, such as leases and
    /// alarms.
    pub fn put_meta(&mut self, key: Bytes, value: Option<Bytes>) {
        self.meta_rows.insert(key, value);
    }

    /// Releases that do not know this format then refuse the database.
    pub fn raise_format(&mut self, format: schema::Format) {
        self.format = self.format.max(Some(format));
    }

    pub fn meta(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        match self.meta_rows.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.writer.inner().db.get(&schema::meta_key(key)),
        }
    }

    /// Metadata rows whose key begins with `prefix`, in order. Sees the batch's writes.
    pub fn meta_scan(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let mut rows = BTreeMap::new();
        for row in self.writer.inner().db.rows(&schema::meta_key(prefix)) {
            let (key, value) = schema::meta_row(row?);
            rows.insert(key, value);
        }
        let end = after_prefix(prefix);
        for (key, value) in self
            .meta_rows
            .range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded))
        {
            if end.as_ref().is_some_and(|end| key >= end) {
                break;
            }
            match value {
                Some(value) => rows.insert(key.clone(), value.clone()),
                None => rows.remove(key),
            };
        }
        Ok(rows.into_iter().collect())
    }

    /// Logical bytes of uncompacted records, the batch's writes included. Used for the quota; equal
    /// on every member.
    pub fn logical_bytes(&self) -> i64 {
        self.core.state.accounting.logical_bytes()
    }

    /// Writes everything together with `applied` (the applied position, opaque here) in one RocksDB
    /// batch, then updates the index and publishes the revision. Returns the changes in order.
    ///
    /// After an error the writer refuses further writes, because it is unknown what reached
    /// RocksDB.
    pub fn commit(self, applied: Bytes) -> Result<Vec<Change>, Error> {
        let Batch {
            writer,
            core,
            meta_rows,
            format,
        } = self;
        let Core {
            pending,
            state,
            txns,
            ..
        } = core;
        writer.begin_write()?;
        let mut batch = writer.inner().db.begin();
        if let Some(format) = format {
            writer.inner().db.raise_format(&mut batch, format)?;
        }
        for write in pending.writes() {
            writer.buffer.clear();
            write.record.encode(&mut writer.buffer);
            batch.put(schema::record_key(write.record.revision), &writer.buffer);
        }
        for (key, value) in meta_rows {
            match value {
                Some(value) => batch.put(schema::meta_key(&key), value),
                None => batch.delete(schema::meta_key(&key)),
            }
        }
        if state != writer.state {
            batch.put(schema::STATE, state.encode());
        }
        writer.write(batch, &applied)?;
        let writes = pending.into_writes();
        writer.inner().publish(&state, &writes);
        let (mut deletes, mut put_bytes) = (0, 0);
        let cached = writer.handle.inner.cached_records();
        for write in &writes {
            cached.replace_previous(write, &mut writer.buffer);
            match write.latest.is_tombstone() {
                true => deletes += 1,
                false => put_bytes += write.record.key.len() + write.record.value.len(),
            }
        }
        writer.inner().counters.add_put_bytes(put_bytes as u64);
        writer.end_write(state, (writes.len() as u64 - deletes, deletes, txns));
        Ok(writes.into_iter().map(Change::from).collect())
    }
}

#[cfg(test)]
impl Writer {
    /// Commits a key whose value is the key itself.
    pub(crate) fn put_one(&mut self, key: &'static str) {
        let mut batch = self.begin();
        let mut mutation = batch.mutate();
        mutation.put(key.as_bytes(), key.into(), 0, false).unwrap();
        mutation.finish();
        batch.commit(Bytes::new()).unwrap();
    }
}

impl Writer {
    /// Marks the writer as failed until [`Writer::end_write`] is called. If an error happens before that call,
    /// the writer stays failed, because the content of RocksDB is unknown.
    pub(crate) fn begin_write(&mut self) -> Result<(), Error> {
        if self.failed || self.inner().compactor.failed() {
            return Err(Error::Failed);
        }
        self.failed = true;
        Ok(())
    }

    /// Remembers the state that was written and published. Counts the puts, deletes and txns of the commit.
    pub(crate) fn end_write(&mut self, state: State, (puts, deletes, txns): (u64, u64, u64)) {
        let previous_compact = self.state.compact;
        let (written, freed) = state.accounting.since(&self.state.accounting);
        self.state = state;
        self.failed = false;
        let inner = self.inner();
        inner.compactor.count_records(puts + deletes, written);
        if state.compact > previous_compact {
            inner
                .compactor
                .submit(state.compact, previous_compact, freed);
        }
        inner.counters.count_writes(puts, deletes, txns);
    }

    /// Like [`Writer::end_write`], but starts no background work.
    pub(crate) fn end_load(&mut self, state: State) {
        self.state = state;
        self.failed = false;
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    pub(crate) fn write(&self, mut batch: RowChanges, applied: &[u8]) -> Result<(), Error> {
        #[cfg(feature = "planted-faults")]
        if self.fault_split_applied {
            return self.write_apart(batch, applied);
        }
        batch.put_shared(schema::APPLIED, applied);
        self.inner().db.write(batch)
    }

    /// With the planted fault, the batch and the applied position are two separate writes. A crash between
    /// them loses the applied position, and the log entries are applied again.
    #[cfg(feature = "planted-faults")]
    fn write_apart(&self, batch: RowChanges, applied: &[u8]) -> Result<(), Error> {
        self.inner().db.write(batch)?;
        self.inner().db.flush()?;
        let mut second_batch = self.inner().db.begin();
        second_batch.put_shared(schema::APPLIED, applied);
        self.inner().db.write(second_batch)
    }
}

impl From<PendingWrite> for Change {
    fn from(write: PendingWrite) -> Change {
        let (revision, delete) = (write.record.revision, write.record.tombstone);
        Change {
            revision: revision.main,
            sub: revision.sub.into(),
            delete,
            kv: write.record.into_kv(),
            prev: write.before,
        }
    }
}
