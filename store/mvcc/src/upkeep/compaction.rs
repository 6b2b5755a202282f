//! The background work of a store. The thread of `background.rs` removes compacted records (`removal.rs`), writes
//! checkpoints of the index, and rewrites files that have much garbage (`reclaim.rs`), in this order of priority.

use std::{
    collections::VecDeque,
    fmt,
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicI64, Ordering},
};

use parking_lot::{Condvar, Mutex, RwLock};

use crate::{
    DEFAULT_STORE,
    error::Error,
    format::{revision::Revision, schema::record_key},
    index::checkpoint,
    options::Options,
    read::hash::{self, HashKv},
    shared::checkpoint_schedule::CheckpointSchedule,
    store::Inner,
    upkeep::{
        background::Doorbell,
        reclaim::{self, Removed},
        removal::{Progress, progress, remove},
    },
};

/// Maximum number of compactions in the queue. When it is full, a new compaction replaces the newest one.
const JOBS_MAX: usize = 64;
/// Number of compaction hashes kept for HashKV, as in etcd.
const HASHES_MAX: usize = 10;
/// A compaction computes etcd's hash of its revision only in a store with at most this many keys and bytes.
/// Computing the hash reads the whole store, so in a larger store it would cost much more than the compaction.
/// [`Options::hash_large_compactions`] lifts the limit on bytes.
const HASHED_KEYS_MAX: u64 = 1_000_000;
const HASHED_BYTES_MAX: u64 = 64 << 20;
/// Deleted keys leave the index only after a checkpoint. So a compaction requests one if at least this many keys,
/// and this share of all keys, are deleted.
const DELETED_KEYS_MIN: u64 = 1024;
const DELETED_KEYS_DIVISOR: u64 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Job {
    revision: i64,
    /// The compact revision before this compaction.
    previous_compact: i64,
    /// An earlier process started this compaction, so some records that its hash needs may already
    /// be removed.
    resumed: bool,
}

#[derive(Debug, Default)]
struct Work {
    jobs: VecDeque<Job>,
    hashes: VecDeque<HashKv>,
    /// The compact revision up to which removal is finished.
    done: i64,
    /// Number of requests for an index checkpoint.
    checkpoints_requested: u64,
    /// Number of these requests that are completed. One checkpoint can complete several requests.
    checkpoints_written: u64,
    /// What compactions have removed since the last rewrite of the files began.
    removed: Removed,
    rewrite: Rewrite,
    /// Called when no rewrite is running or due.
    rewrite_waiters: Waiters,
    /// Only checkpoints are still written.
    closing: bool,
    stop: bool,
    failed: bool,
    waiters: Waiters,
}

/// The state of the rewrite of files that frees their garbage.
#[derive(Debug, Default)]
enum Rewrite {
    #[default]
    NotDue,
    MayBeDue,
    /// It continues at this key. With `again`, a compaction has finished since it began.
    Running {
        from: Vec<u8>,
        again: bool,
    },
}

impl Rewrite {
    fn request_check(&mut self) {
        match self {
            Rewrite::Running { again, .. } => *again = true,
            _ => *self = Rewrite::MayBeDue,
        }
    }
}

/// Called when everything that a compaction frees is removed. If the store closes first, the callback is dropped.
pub(crate) type CompactionCallback = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// Callbacks with the compact revision that each waits for.
#[derive(Default)]
struct Waiters(Vec<(i64, CompactionCallback)>);

impl fmt::Debug for Waiters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Waiters").field(&self.0.len()).finish()
    }
}

/// State shared with the background thread.
pub(crate) struct Compactor {
    pub doorbell: Doorbell,
    /// The store may have only a part of its last revision, so it must not get a checkpoint.
    pub is_loading: AtomicBool,
    work: Mutex<Work>,
    changed: Condvar,
    /// No record is removed while a thread holds this lock for reading.
    pub removal_lock: RwLock<()>,
    failed: AtomicBool,
    /// The path of the index checkpoint without its extension; `None` if checkpoints are off.
    database: Option<PathBuf>,
    /// Revision of the newest durable index checkpoint. Tombstones after it must not be removed.
    pub checkpoint_revision: AtomicI64,
    pub checkpoint_schedule: CheckpointSchedule,
}

/// The revision that means "no checkpoint".
const NO_CHECKPOINT: i64 = i64::MAX;

impl Compactor {
    /// `checkpoint_revision` is the revision of the index checkpoint that was read at the start.
    pub fn new(
        doorbell: Doorbell,
        store: u64,
        progress: Progress,
        database: Option<PathBuf>,
        checkpoint_revision: Option<i64>,
    ) -> Compactor {
        let work = Work {
            done: progress.superseded_through,
            ..Work::default()
        };
        Compactor {
            work: Mutex::new(work),
            database,
            checkpoint_revision: AtomicI64::new(checkpoint_revision.unwrap_or(NO_CHECKPOINT)),
            checkpoint_schedule: CheckpointSchedule::of_store(store),
            doorbell,
            is_loading: AtomicBool::new(false),
            changed: Condvar::new(),
            removal_lock: RwLock::new(()),
            failed: AtomicBool::new(false),
        }
    }

    pub fn finish_loading(&self, compact: i64) {
        self.is_loading.store(false, Ordering::Release);
        self.resume(compact, compact);
        self.request_checkpoint();
    }

    /// Counts the records of a commit, or those that were replayed when the store was opened.
    /// Requests an index checkpoint if one is due.
    pub fn count_records(&self, records: u64, bytes: u64) {
        if self.database.is_some() && self.checkpoint_schedule.becomes_due(records, bytes) {
            self.request_checkpoint();
        }
    }

    fn request_checkpoint(&self) -> u64 {
        let mut work = self.work.lock();
        work.checkpoints_requested += 1;
        self.doorbell.ring();
        work.checkpoints_requested
    }

    pub fn submit(&self, revision: i64, previous_compact: i64, freed_bytes: u64) {
        let mut work = self.work.lock();
        work.removed.bytes += freed_bytes;
        let full = work.jobs.len() >= JOBS_MAX;
        match work.jobs.back_mut() {
            Some(last) if full => last.revision = revision,
            _ => work.jobs.push_back(Job {
                revision,
                previous_compact,
                resumed: false,
            }),
        }
        self.doorbell.ring();
    }

    /// Continues a compaction that was not finished when the last process ended.
    pub fn resume(&self, revision: i64, previous_compact: i64) {
        let mut work = self.work.lock();
        work.jobs.push_back(Job {
            revision,
            previous_compact,
            resumed: true,
        });
        self.doorbell.ring();
    }

    pub fn stop(&self) {
        let waiters = {
            let mut work = self.work.lock();
            work.stop = true;
            (
                std::mem::take(&mut work.waiters),
                std::mem::take(&mut work.rewrite_waiters),
            )
        };
        drop(waiters);
        self.changed.notify_all();
    }

    pub fn failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Whether the removal of records must end.
    pub fn stopped(&self) -> bool {
        let work = self.work.lock();
        work.stop || work.closing
    }

    pub fn when_reclaimed(&self, callback: CompactionCallback) {
        let mut work = self.work.lock();
        if work.failed || work.stop {
            drop(work);
            return callback(Err(Error::Failed));
        }
        work.rewrite_waiters.0.push((0, callback));
        work.rewrite.request_check();
        self.doorbell.ring();
    }

    /// No record is removed while the guard exists, even if compactions are committed.
    pub fn block_removal(&self) -> parking_lot::RwLockReadGuard<'_, ()> {
        self.removal_lock.read()
    }

    /// The hash that was computed by a compaction to exactly this revision.
    pub fn hash_of(&self, revision: i64) -> Option<HashKv> {
        let work = self.work.lock();
        work.hashes
            .iter()
            .find(|hash| hash.hash_revision == revision)
            .copied()
    }

    fn next_task(&self) -> Option<Task> {
        let mut work = self.work.lock();
        if work.stop || work.failed {
            return None;
        }
        if !work.closing
            && let Some(job) = work.jobs.pop_front()
        {
            return Some(Task::Compact(job));
        }
        if work.checkpoints_written < work.checkpoints_requested {
            return Some(Task::Checkpoint(work.checkpoints_requested));
        }
        (!work.closing && !matches!(work.rewrite, Rewrite::NotDue)).then_some(Task::Rewrite)
    }

    fn keep_hash(&self, hash: HashKv) {
        let mut work = self.work.lock();
        work.hashes.push_back(hash);
        if work.hashes.len() > HASHES_MAX {
            work.hashes.pop_front();
        }
    }
}

/// Calls `callback` when everything that a compaction to `revision` frees is removed.
pub(crate) fn when_done(inner: &Inner, revision: i64, callback: CompactionCallback) {
    let mut work = inner.compactor.work.lock();
    if work.done >= revision {
        drop(work);
        callback(Ok(()));
    } else if work.failed || work.stop {
        drop(work);
        callback(Err(Error::Failed));
    } else {
        work.waiters.0.push((revision, callback));
    }
}

/// Takes the callbacks that can be called now.
fn take_finished(work: &mut Work) -> Vec<CompactionCallback> {
    let (done, failed) = (work.done, work.failed);
    let waiters = &mut work.waiters.0;
    let mut finished: Vec<_> = waiters
        .extract_if(.., |(revision, _)| failed || *revision <= done)
        .collect();
    if failed || (work.jobs.is_empty() && matches!(work.rewrite, Rewrite::NotDue)) {
        finished.append(&mut work.rewrite_waiters.0);
    }
    finished.into_iter().map(|(_, callback)| callback).collect()
}

/// Blocks until everything that a compaction to `revision` frees is removed.
pub(crate) fn wait(inner: &Inner, revision: i64) -> Result<(), Error> {
    let mut work = inner.compactor.work.lock();
    loop {
        if work.done >= revision {
            return Ok(());
        }
        if work.failed || work.stop {
            return Err(Error::Failed);
        }
        inner.compactor.changed.wait(&mut work);
    }
}

/// Blocks until a checkpoint of the current index is on disk.
pub(crate) fn checkpoint_index(inner: &Inner) -> Result<(), Error> {
    if inner.compactor.database.is_none() {
        return Ok(());
    }
    let request_number = inner.compactor.request_checkpoint();
    let mut work = inner.compactor.work.lock();
    while work.checkpoints_written < request_number {
        if work.failed || work.stop {
            return Err(Error::Failed);
        }
        inner.compactor.changed.wait(&mut work);
    }
    Ok(())
}

pub(crate) fn prepare_to_close(inner: &Inner) -> Result<(), Error> {
    let mut stores = inner.database().stores();
    stores.retain(|store| !store.compactor.stopped());
    for store in &stores {
        store.compactor.work.lock().closing = true;
    }
    inner.db.flush()?;
    for store in &stores {
        let keys = store.shared.read().index.tree.len();
        if store.compactor.checkpoint_schedule.is_useful_at_close(keys) {
            checkpoint_index(store)?;
        }
    }
    Ok(())
}

enum Task {
    Compact(Job),
    /// Writes an index checkpoint, which completes the requests up to this number.
    Checkpoint(u64),
    Rewrite,
}

/// Does one task. Returns false if there was none. A failure ends all work, and makes the writer refuse further writes.
pub(crate) fn run_next(inner: &Inner, options: &Options) -> bool {
    let Some(task) = inner.compactor.next_task() else {
        return false;
    };
    let removed_before = inner.counters.compacted();
    let result = match &task {
        Task::Compact(job) => {
            (options.on_compaction.0)(true);
            let result = compact(inner, *job, options.hash_large_compactions);
            (options.on_compaction.0)(false);
            result
        }
        Task::Checkpoint(_) => write_checkpoint(inner),
        Task::Rewrite => rewrite(inner).map(|()| true),
    };
    let mut work = inner.compactor.work.lock();
    work.removed.records += inner.counters.compacted() - removed_before;
    match (result, task) {
        (Ok(true), Task::Compact(job)) => {
            work.done = work.done.max(job.revision);
            work.rewrite.request_check();
        }
        (Ok(_), Task::Checkpoint(request_number)) => work.checkpoints_written = request_number,
        (Ok(_), _) => {}
        (Err(error), _) => {
            tracing::error!(%error, "the store's background work failed");
            work.failed = true;
            inner.compactor.failed.store(true, Ordering::Release);
        }
    }
    let finished = take_finished(&mut work);
    drop(work);
    inner.compactor.changed.notify_all();
    let failed = inner.compactor.failed();
    for callback in finished {
        callback(if failed { Err(Error::Failed) } else { Ok(()) });
    }
    true
}

/// Writes an index checkpoint, then removes the compacted tombstones that only the previous checkpoint
/// needed. Returns false if the store is closing.
fn write_checkpoint(inner: &Inner) -> Result<bool, Error> {
    let is_loading = inner.compactor.is_loading.load(Ordering::Acquire);
    let (Some(database), false) = (&inner.compactor.database, is_loading) else {
        return Ok(true);
    };
    inner.compactor.checkpoint_schedule.begin();
    let checkpoint_revision = checkpoint::write(inner, database)?;
    inner
        .compactor
        .checkpoint_revision
        .store(checkpoint_revision, Ordering::Release);
    let keys = inner.shared.read().index.tree.len();
    inner.compactor.checkpoint_schedule.finish(keys);
    let progress = progress(&inner.db)?;
    // Records that were superseded up to `superseded_through` are already removed. So the tombstones below
    // that revision can be removed too, if the checkpoint contains them.
    remove(inner, progress.superseded_through)
}

/// Returns whether the compaction finished; false if the store is closing.
fn compact(inner: &Inner, job: Job, hash_large: bool) -> Result<bool, Error> {
    let (keys, live_keys) = {
        let tree = &inner.shared.read().index.tree;
        (tree.len(), tree.live_count())
    };
    let is_small = hash_large || inner.logical_bytes() <= HASHED_BYTES_MAX;
    if keys <= HASHED_KEYS_MAX && is_small && !job.resumed {
        inner.compactor.keep_hash(hash::of_compaction(
            inner,
            job.revision,
            job.previous_compact,
        )?);
    }
    let compactor = &inner.compactor;
    if keys - live_keys >= DELETED_KEYS_MIN.max(keys / DELETED_KEYS_DIVISOR)
        && compactor.checkpoint_revision.load(Ordering::Acquire) < job.revision
    {
        compactor.request_checkpoint();
    }
    remove(inner, job.revision)
}

/// Does the next step of a running rewrite, or decides whether one is due.
fn rewrite(inner: &Inner) -> Result<(), Error> {
    let running_from = match &inner.compactor.work.lock().rewrite {
        Rewrite::Running { from, .. } => Some(from.clone()),
        _ => None,
    };
    let next = match running_from {
        Some(from) => {
            let end = record_key(Revision::last_of(inner.compact_revision().max(0)));
            inner.db.rewrite(&from, &end)?
        }
        None => begin_rewrite_if_due(inner)?.then(Vec::new),
    };
    let mut work = inner.compactor.work.lock();
    let again = matches!(work.rewrite, Rewrite::Running { again: true, .. });
    work.rewrite = match next {
        Some(from) => Rewrite::Running { from, again },
        None if again => Rewrite::MayBeDue,
        None => Rewrite::NotDue,
    };
    Ok(())
}

/// If a rewrite is due, what was removed so far no longer counts for the next one.
fn begin_rewrite_if_due(inner: &Inner) -> Result<bool, Error> {
    let removed = inner.compactor.work.lock().removed;
    // The counts of rows are those of all stores. So each of the many stores waits for garbage of its own.
    let may_be_due = inner.db.prefix.store() == DEFAULT_STORE || removed.is_worth_a_rewrite();
    let is_due =
        may_be_due && reclaim::is_due(removed, inner.db.row_counts()?, inner.logical_bytes());
    if is_due {
        let mut work = inner.compactor.work.lock();
        work.removed.bytes -= removed.bytes;
        work.removed.records -= removed.records;
    }
    Ok(is_due)
}
