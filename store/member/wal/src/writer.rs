//! The writer thread. It takes everything in the queue, writes it as one batch, syncs it with one
//! fdatasync, and calls the callbacks. It never waits for a batch to fill: new changes accumulate in the
//! queue while a sync runs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use crate::batch::{self, BATCH_HEADER};
use crate::record::{Encoder, RECORD_HEADER};
use crate::segments::Segments;
use crate::shared::{Op, QueuedChange, Shared};
use crate::sync::thread::JoinHandle;
use crate::{BATCH_BYTES_MAX, Entry, EntryId, Error, Options};

/// With the planted fault `ack_before_sync`, the writer syncs only once in this many batches. The number is
/// large, so that a test can kill the process between the acknowledgement and the sync.
#[cfg(feature = "planted-faults")]
const LATE_SYNC_BATCHES: u64 = 64;

/// The state of the writer thread.
pub(crate) struct Writer {
    pub shared: Arc<Shared>,
    pub options: Options,
    pub segments: Segments,
    pub meta: Meta,
    /// The thread that zeroes spare files.
    pub helper: Option<JoinHandle<()>>,
    /// Buffer for the next batch. It is reused to avoid allocations.
    pub buf: Vec<u8>,
    /// Number of written batches, for the planted fault.
    #[cfg(feature = "planted-faults")]
    pub batches: u64,
}

/// The state that the first batch of every segment repeats.
#[derive(Clone, Default)]
pub(crate) struct Meta {
    pub vote: Option<Bytes>,
    /// The committed hint: the last index known to be committed.
    pub committed: Option<Bytes>,
    pub purged: Option<EntryId>,
}

impl Meta {
    fn body_len(&self) -> usize {
        let bytes = [&self.vote, &self.committed].into_iter().flatten();
        let purged = self.purged.map_or(0, |_| RECORD_HEADER);
        bytes
            .map(|bytes| RECORD_HEADER + bytes.len())
            .sum::<usize>()
            + purged
    }

    /// Encodes this state and returns the number of records.
    fn encode(&self, to: &mut Encoder<'_>) -> u32 {
        let mut count = 0;
        if let Some(vote) = &self.vote {
            to.put_vote(vote);
            count += 1;
        }
        if let Some(purged) = self.purged {
            to.put_purge(purged);
            count += 1;
        }
        if let Some(hint) = &self.committed {
            to.put_committed(hint);
            count += 1;
        }
        count
    }
}

/// The content of the batch in the buffer.
struct EncodedBatch {
    /// Number of queued changes in it.
    changes: usize,
    /// The offset in the segment at which the queued changes begin. Only the records of [`Meta`] can come before it.
    first_record: u64,
    records: u32,
}

impl Writer {
    /// Runs until the log is closed or fails.
    pub fn run(mut self) {
        let mut work = VecDeque::new();
        loop {
            let closing = self.take(&mut work);
            while !work.is_empty() {
                self.options.observer.busy(true);
                let written = self.write_batch(&mut work);
                self.options.observer.busy(false);
                if let Err(error) = written {
                    self.fail(error, work);
                    self.stop_helper();
                    return;
                }
            }
            if closing {
                if let Err(error) = self.write_closing() {
                    self.fail(error, work);
                }
                self.stop_helper();
                return;
            }
        }
    }

    /// Waits for changes and moves all of them to `work`. True if the log must be closed after they are written.
    pub fn take(&self, work: &mut VecDeque<QueuedChange>) -> bool {
        let mut state = self.shared.state.lock();
        while state.queue.is_empty() && !state.closing {
            self.shared.work.wait(&mut state);
        }
        state.push_hint();
        std::mem::swap(&mut state.queue, work);
        state.closing
    }

    pub fn write_batch(&mut self, work: &mut VecDeque<QueuedChange>) -> Result<(), Error> {
        let first_len = work.front().map_or(0, |queued| queued.body_len);
        let bytes_at_start = batch::padded(self.meta.body_len() + first_len);
        self.segments
            .make_room(batch::padded(first_len), bytes_at_start)?;
        let is_first_batch = self.segments.at_start();
        let encoded = self.encode_batch(work);
        if encoded.records > 0 {
            let start = Instant::now();
            self.segments.write(&self.buf)?;
            let took = start.elapsed();
            self.options
                .observer
                .written(encoded.records as usize, self.buf.len(), took);
            self.sync()?;
        }
        let has_purge = self.complete(work, &encoded)?;
        for queued in work.drain(..encoded.changes) {
            if let Some(done) = queued.done {
                done(Ok(()));
            }
        }
        self.shrink_buffer();
        // Older segments can become free after a purge, and after the first batch of a segment: that batch repeats
        // the vote, the purge point and the committed hint.
        match self.meta.purged {
            Some(upto) if has_purge || is_first_batch => self.segments.reclaim(upto.index),
            _ => Ok(()),
        }
    }

    /// Encodes as many changes as fit into one batch.
    fn encode_batch(&mut self, work: &VecDeque<QueuedChange>) -> EncodedBatch {
        let (at_start, base) = (self.segments.at_start(), self.segments.end());
        let generation = self.segments.active().header.generation;
        let limit = self.segments.free_bytes().min(BATCH_BYTES_MAX);
        self.buf.clear();
        self.buf.resize(BATCH_HEADER, 0);
        let mut to = Encoder {
            buf: &mut self.buf,
            generation,
            base,
        };
        let mut records = if at_start {
            self.meta.encode(&mut to)
        } else {
            0
        };
        let first_record = base + to.buf.len() as u64;
        let mut changes = 0;
        for queued in work {
            let body_len = to.buf.len() - BATCH_HEADER + queued.body_len;
            if changes > 0 && batch::padded(body_len) > limit {
                break;
            }
            records += encode(&queued.op, &mut to);
            changes += 1;
        }
        batch::seal(
            &mut self.buf,
            generation,
            base,
            self.segments.durable_offset(),
            records,
        );
        EncodedBatch {
            changes,
            first_record,
            records,
        }
    }

    fn sync(&mut self) -> Result<(), Error> {
        #[cfg(feature = "planted-faults")]
        {
            self.batches += 1;
            let skips_sync = !self.batches.is_multiple_of(LATE_SYNC_BATCHES);
            if self.options.faults.ack_before_sync && skips_sync {
                return Ok(());
            }
        }
        self.segments.sync()
    }

    /// Updates the shared state after a batch is durable. True if the batch contained a purge.
    fn complete(
        &mut self,
        work: &VecDeque<QueuedChange>,
        encoded: &EncodedBatch,
    ) -> Result<bool, Error> {
        let segment = Arc::clone(self.segments.active());
        let (mut offset, mut has_purge, mut durable_end) = (encoded.first_record, false, 0);
        let mut guard = self.shared.state.lock();
        let state = &mut *guard;
        for queued in work.iter().take(encoded.changes) {
            let no_later_truncation = queued.truncations == state.truncations;
            match &queued.op {
                Op::Append(entries) => {
                    for Entry { id, payload, .. } in entries {
                        if !state.index.put(id.index, &segment, offset, payload.len()) {
                            let (file, what) = (
                                segment.path.clone(),
                                "an entry does not follow the previous one",
                            );
                            return Err(Error::Malformed { file, offset, what });
                        }
                        self.segments.update_max_index(id.index);
                        offset += (RECORD_HEADER + payload.len()) as u64;
                        if no_later_truncation {
                            durable_end = id.index + 1;
                        }
                    }
                }
                op => {
                    offset += queued.body_len as u64;
                    match op {
                        Op::Vote(vote) => self.meta.vote = Some(vote.clone()),
                        Op::Committed(hint) => self.meta.committed = Some(hint.clone()),
                        Op::Truncate(index) => {
                            state.index.truncate_after(*index);
                            durable_end = index
                                .filter(|_| no_later_truncation)
                                .map_or(0, |index| index + 1);
                        }
                        Op::Purge(upto) => {
                            state.index.purge(upto.index);
                            self.meta.purged = Some(*upto);
                            has_purge = true;
                        }
                        Op::Append(_) | Op::Barrier => {}
                    }
                }
            }
        }
        state
            .visible
            .tail
            .evict(durable_end, self.options.tail_bytes_max);
        drop(guard);
        Ok(has_purge)
    }

    /// Frees the buffer if a very large record made it grow.
    fn shrink_buffer(&mut self) {
        if self.buf.capacity() > 2 * BATCH_BYTES_MAX {
            self.buf = Vec::new();
        }
    }

    /// Writes a last batch without entries, which records that everything before it is durable. So the next
    /// start knows that damage to the last entries is corruption, and not a torn tail.
    fn write_closing(&mut self) -> Result<(), Error> {
        if !self.segments.needs_closing_batch() || self.segments.free_bytes() < batch::padded(0) {
            return Ok(());
        }
        self.encode_batch(&VecDeque::new());
        self.segments.write(&self.buf)?;
        self.segments.sync()
    }

    /// Stops the log permanently. All waiting and all later callers get the error.
    fn fail(&self, error: Error, work: VecDeque<QueuedChange>) {
        let error = error.poison();
        let mut state = self.shared.state.lock();
        state.poisoned = Some(error.clone());
        let queue = std::mem::take(&mut state.queue);
        drop(state);
        self.options.observer.failed(&error);
        for done in work
            .into_iter()
            .chain(queue)
            .filter_map(|queued| queued.done)
        {
            done(Err(error.clone()));
        }
    }

    fn stop_helper(&mut self) {
        self.segments.spares.close();
        if let Some(helper) = self.helper.take()
            && helper.join().is_err()
        {
            tracing::error!("the thread that prepares log segments has panicked");
        }
    }
}

impl Drop for Writer {
    /// If a callback panics, the thread ends. The log must fail too, so that no caller waits forever.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.fail(Error::Panicked, VecDeque::new());
        }
    }
}

/// Encodes a change and returns the number of records.
fn encode(op: &Op, to: &mut Encoder<'_>) -> u32 {
    match op {
        Op::Append(entries) => {
            entries.iter().for_each(|entry| to.put_entry(entry));
            return entries.len() as u32;
        }
        Op::Vote(vote) => to.put_vote(vote),
        Op::Committed(hint) => to.put_committed(hint),
        Op::Truncate(index) => to.put_truncate(*index),
        Op::Purge(upto) => to.put_purge(*upto),
        Op::Barrier => return 0,
    }
    1
}
