//! The public API of the log. It checks each change, makes it visible to readers, and queues it for the
//! writer thread.

use std::sync::Arc;

use bytes::Bytes;

use crate::manual_writer::ManualWriter;
use crate::recovery::{CheckedLog, RecoveredLog};
use crate::segments::Segments;
use crate::shared::{LogState, Op, Shared};
use crate::spare::Spares;
use crate::sync::thread::{self, JoinHandle};
use crate::sync::{Condvar, Mutex, MutexGuard};
use crate::writer::Writer;
use crate::{
    BATCH_BYTES_MAX, Callback, Entry, EntryId, Error, Options, RECORD_BYTES_MAX, State, read,
};

/// The raft log on disk. Clones are handles to the same log. Dropping the last one closes it.
#[derive(Clone)]
pub struct Wal(Arc<Handle>);

struct Handle {
    dir: std::path::PathBuf,
    shared: Arc<Shared>,
    spares: Arc<Spares>,
    writer: Mutex<Option<JoinHandle<()>>>,
}

impl Wal {
    /// Opens the log in `options.dir`, creates it if there is none, and starts the writer thread. The
    /// caller must have locked the directory.
    ///
    /// # Errors
    /// See [`CheckedLog::read`] and [`Wal::open_checked`].
    pub fn open(options: Options) -> Result<Self, Error> {
        Self::open_checked(CheckedLog::read(options, |_, _, _| {})?)
    }

    /// Like [`Wal::open`], for a log that was already read.
    ///
    /// # Errors
    /// [`Error::Io`] or [`Error::NoSpace`] if a system call fails.
    pub fn open_checked(log: CheckedLog) -> Result<Self, Error> {
        let (wal, writer) = Self::with_writer(log)?;
        let options = writer.options.clone();
        *wal.0.writer.lock() = Some(spawn(&options, "wal", move || writer.run())?);
        Ok(wal)
    }

    /// Like [`Wal::open_checked`], for a simulation: the caller does the work of the writer thread.
    ///
    /// # Errors
    /// See [`Wal::open_checked`].
    pub fn open_without_thread(log: CheckedLog) -> Result<(Self, ManualWriter), Error> {
        let (wal, writer) = Self::with_writer(log)?;
        Ok((wal, ManualWriter::new(writer)))
    }

    fn with_writer(log: CheckedLog) -> Result<(Self, Writer), Error> {
        let (options, mark, max_index) = (log.options.clone(), log.mark, log.max_index());
        let RecoveredLog {
            replay,
            segments,
            end,
            recorded_durable_offset,
            spares,
            spare_number,
            recovery,
        } = log.repair()?;
        let spares = Arc::new(Spares::new(&options, spares, spare_number));
        let mut segments = Segments::open(
            options.clone(),
            Arc::clone(&spares),
            segments,
            end,
            recorded_durable_offset,
        )?;
        segments.start_marking(mark, max_index)?;
        let state = LogState {
            vote: replay.meta.vote.clone(),
            committed: replay.meta.committed.clone(),
            visible: replay.visible,
            index: replay.index,
            recovered: recovery,
            ..LogState::default()
        };
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            work: Condvar::new(),
        });
        let helper = match options.zero_next_segment {
            true => Some(spawn(&options, "wal-zero", move || spares.run())?),
            false => None,
        };
        let writer = Writer {
            shared: Arc::clone(&shared),
            options: options.clone(),
            segments,
            meta: replay.meta,
            helper,
            buf: Vec::new(),
            #[cfg(feature = "planted-faults")]
            batches: 0,
        };
        let handle = Handle {
            dir: options.dir,
            spares: Arc::clone(&writer.segments.spares),
            shared,
            writer: Mutex::new(None),
        };
        Ok((Self(Arc::new(handle)), writer))
    }

    /// While this is on, the log has no spare files and writes small segments, whose syncs are slower.
    ///
    /// # Errors
    /// If a spare file cannot be removed.
    pub fn save_space(&self, is_on: bool) -> Result<(), Error> {
        self.0.spares.save_space(is_on)
    }

    /// The directory of the segments.
    pub fn dir(&self) -> &std::path::Path {
        &self.0.dir
    }

    /// The current state, with the changes that are still in the queue.
    pub fn state(&self) -> State {
        let state = self.0.shared.state.lock();
        State {
            purged: state.visible.purged(),
            last: state.visible.last(),
            vote: state.vote.clone(),
            committed: state.committed.clone(),
            recovered: state.recovered.clone(),
        }
    }

    /// Appends entries. Readers see them immediately. `done` is called when they and all earlier changes
    /// are durable. Like every call that changes the log, this call never waits for the disk. So the caller
    /// must limit the number of bytes for which `done` was not called yet.
    ///
    /// # Errors
    /// [`Error::Gap`] if the entries do not follow the last one, [`Error::TooLarge`], or the error
    /// that stopped the log. After an error nothing has changed, and `done` is not called.
    pub fn append(&self, mut entries: Vec<Entry>, done: Callback) -> Result<(), Error> {
        for entry in &entries {
            check_size(entry.payload.len())?;
        }
        let mut state = self.lock_for_change()?;
        state.visible.check(&entries)?;
        state.visible.append(&entries)?;
        while let Some(rest) = split(&mut entries) {
            state.push(Op::Append(std::mem::replace(&mut entries, rest)), None);
        }
        let op = if entries.is_empty() {
            Op::Barrier
        } else {
            Op::Append(entries)
        };
        state.push(op, Some(done));
        self.wake(state);
        Ok(())
    }

    /// Saves the vote; `done` is called when it is durable.
    ///
    /// # Errors
    /// [`Error::TooLarge`] or the error that stopped the log. After an error `done` is not called.
    pub fn save_vote(&self, vote: Bytes, done: Callback) -> Result<(), Error> {
        check_size(vote.len())?;
        let mut state = self.lock_for_change()?;
        state.vote = Some(vote.clone());
        state.push(Op::Vote(vote), Some(done));
        self.wake(state);
        Ok(())
    }

    /// Saves the committed hint: the last index known to be committed. It is not written immediately.
    /// The next batch or [`Wal::close`] writes the newest hint. A hint is written after all entries that
    /// were appended before it. So after a crash the hint may be old, but it never refers to a missing entry.
    ///
    /// # Errors
    /// [`Error::TooLarge`] or the error that stopped the log.
    pub fn save_committed(&self, hint: Bytes) -> Result<(), Error> {
        check_size(hint.len())?;
        let mut state = self.lock_for_change()?;
        state.committed = Some(hint);
        state.hint_pending = true;
        Ok(())
    }

    /// Removes the entries after `index`; `None` removes all. Changes take effect in the order of the calls.
    ///
    /// # Errors
    /// [`Error::Purged`] if `index` is below the purge point, or the error that stopped the log.
    /// After an error `done` is not called.
    pub fn truncate_after(&self, index: Option<u64>, done: Callback) -> Result<(), Error> {
        let mut state = self.lock_for_change()?;
        let op = if state.visible.truncate_after(index)? {
            state.truncations += 1;
            Op::Truncate(index)
        } else {
            Op::Barrier
        };
        state.push(op, Some(done));
        self.wake(state);
        Ok(())
    }

    /// Removes the entries up to and including `upto`. After a snapshot was installed, `upto` may be
    /// after the last entry. Then the log is empty, and the next entry follows `upto`. When the purge is
    /// durable, segments that have only purged entries are released. If `upto` is already purged, nothing
    /// changes.
    ///
    /// # Errors
    /// The error that stopped the log. After an error `done` is not called.
    pub fn purge(&self, upto: EntryId, done: Callback) -> Result<(), Error> {
        let mut state = self.lock_for_change()?;
        let op = if state.visible.purge(upto) {
            Op::Purge(upto)
        } else {
            Op::Barrier
        };
        state.push(op, Some(done));
        self.wake(state);
        Ok(())
    }

    /// Reads entries of `from..to_exclusive`, starting with `from`. The result is empty if `from` is
    /// purged or after the last entry. Otherwise it has at least one entry. More entries are added while
    /// the total size of the payloads is at most `bytes_max`. Entries that are no longer in memory are
    /// read from disk and checked; several of them may share one buffer.
    ///
    /// # Errors
    /// [`Error::Checksum`] or [`Error::Malformed`] if the bytes on disk are damaged, [`Error::Io`], or
    /// the error that stopped the log.
    pub fn read(
        &self,
        from: u64,
        to_exclusive: u64,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, Error> {
        read::read(&self.0.shared, from, to_exclusive, bytes_max)
    }

    /// Like [`Wal::read`], but never reads from disk: `None` if the first entry is no longer in memory.
    ///
    /// # Errors
    /// The error that stopped the log.
    pub fn read_cached(
        &self,
        from: u64,
        to_exclusive: u64,
        bytes_max: usize,
    ) -> Result<Option<Vec<Entry>>, Error> {
        read::read_cached(&self.0.shared, from, to_exclusive, bytes_max)
    }

    /// The id of the entry at `index`, if the log has this entry or if it is the purge point; otherwise `None`.
    ///
    /// # Errors
    /// The error that stopped the log.
    pub fn id_of(&self, index: u64) -> Result<Option<EntryId>, Error> {
        let state = self.0.shared.state.lock();
        state.check_healthy()?;
        Ok(state.visible.id_of(index))
    }

    /// The index up to which the log must be purged so that the size of its segments on disk is at most `bytes`;
    /// `None` if they are small enough. The newest segment counts with its full size and is always kept.
    pub fn purge_point_for_size(&self, bytes: u64) -> Option<u64> {
        self.0.shared.state.lock().index.purge_point_for_size(bytes)
    }

    /// Whether the payloads of the written entries in this range have more than `bytes`.
    pub fn exceeds(&self, range: std::ops::Range<u64>, bytes: u64) -> bool {
        self.0.shared.state.lock().index.exceeds(range, bytes)
    }

    /// The error that stopped the log, if there is one. If there is, the process must end.
    pub fn poisoned(&self) -> Option<Error> {
        self.0.shared.state.lock().poisoned.clone()
    }

    /// Writes and syncs the queued changes, then ends the writer thread. Other handles can still read, but
    /// their changes fail with [`Error::Closed`].
    pub fn close(self) {
        self.0.close();
    }

    /// Locks the state. Returns an error if the log has failed or is closed.
    fn lock_for_change(&self) -> Result<MutexGuard<'_, LogState>, Error> {
        let state = self.0.shared.state.lock();
        state.check_healthy()?;
        if state.closing {
            return Err(Error::Closed);
        }
        Ok(state)
    }

    fn wake(&self, state: MutexGuard<'_, LogState>) {
        drop(state);
        self.0.shared.work.notify_one();
    }
}

impl Handle {
    fn close(&self) {
        self.shared.state.lock().closing = true;
        self.shared.work.notify_one();
        let Some(writer) = self.writer.lock().take() else {
            return;
        };
        // If a callback drops the last handle, this code runs on the writer thread, which cannot wait for itself.
        if writer.thread().id() != thread::current().id() && writer.join().is_err() {
            tracing::error!("the thread that writes the log has panicked");
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}

fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes <= RECORD_BYTES_MAX {
        Ok(())
    } else {
        Err(Error::TooLarge {
            bytes,
            max: RECORD_BYTES_MAX,
        })
    }
}

/// Shortens `entries` to at most half of `BATCH_BYTES_MAX`, so that they fit into one batch. Returns the
/// entries that were cut off, if there are any.
fn split(entries: &mut Vec<Entry>) -> Option<Vec<Entry>> {
    let mut bytes = 0;
    let first_over_limit = entries.iter().position(|entry| {
        bytes += crate::record::RECORD_HEADER + entry.payload.len();
        bytes > BATCH_BYTES_MAX / 2
    })?;
    // Keep at least one entry, even if it is larger than a batch.
    let keep = first_over_limit.max(1);
    (keep < entries.len()).then(|| entries.split_off(keep))
}

fn spawn(
    options: &Options,
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, Error> {
    let thread = thread::Builder::new().name(name.to_owned());
    thread
        .spawn(run)
        .map_err(|e| Error::io("start the log thread for", &options.dir, e))
}
