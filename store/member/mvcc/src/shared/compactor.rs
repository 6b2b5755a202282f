//! The background work that a store has requested, and its results. `upkeep/compaction.rs` does the work.

pub(crate) mod waits;

use std::{
    collections::VecDeque,
    fmt,
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicI64, Ordering},
};

use mainstay_ids::StoreId;
use parking_lot::{Condvar, Mutex, RwLock};

use crate::shared::removal_delays::{AWAITED_DELAY_MAX, DELAY_MAX};
use crate::{
    error::Error,
    format::progress::Progress,
    shared::{
        checkpoint_schedule::CheckpointSchedule, database::Doorbell, removal_backlog::SharedBacklog,
    },
};

/// Maximum number of compactions in the queue. When it is full, a new compaction replaces the newest one.
const JOBS_MAX: usize = 64;
/// Number of compaction hashes kept for HashKV, as in etcd.
const HASHES_MAX: usize = 10;

/// Response to HashKV.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// -1 when the store was never compacted.
    pub compact_revision: i64,
    /// The revision that was hashed.
    pub hash_revision: i64,
}

/// What compactions have removed since the last rewrite.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Removed {
    pub records: u64,
    pub bytes: u64,
}

pub(crate) enum Task {
    Compact(Job),
    /// Writes an index checkpoint, which completes the requests up to this number.
    Checkpoint(u64),
    Rewrite,
    /// The index forgets its oldest versions.
    Forget,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Job {
    pub revision: i64,
    /// The compact revision before this compaction.
    pub previous_compact: i64,
    /// An earlier process started this compaction, so some records that its hash needs may already
    /// be removed.
    pub resumed: bool,
    /// Logical bytes; 0 if the compaction is resumed.
    pub freed_bytes: u64,
    /// The time of the readers when the job first met one of them.
    delayed_since: Option<std::time::Instant>,
}

#[derive(Debug, Default)]
struct Work {
    jobs: VecDeque<Job>,
    /// The revision of each [`crate::Hold`].
    held: Vec<i64>,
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
    must_forget: bool,
    /// Only checkpoints are still written.
    closing: bool,
    stop: bool,
    failed: bool,
    waiters: Waiters,
    /// The kind of task that comes next.
    turn: usize,
}

impl Work {
    fn take_job(&mut self, compactor: &Compactor) -> Option<Task> {
        let (job, now) = (
            self.jobs.front_mut()?,
            compactor.doorbell.database.time_of_readers(),
        );
        job.delayed_since = job.delayed_since.or(now);
        let age = now.zip(job.delayed_since).map(|(now, since)| now - since);
        let (revision, age) = (job.revision, age.unwrap_or_default());
        let is_awaited = !self.waiters.0.is_empty() || !self.rewrite_waiters.0.is_empty();
        let may_wait = age
            < if is_awaited {
                AWAITED_DELAY_MAX
            } else {
                DELAY_MAX
            };
        let is_held = self.held.iter().any(|held| *held < revision);
        if self.closing || is_held || (may_wait && compactor.is_delayed(revision)) {
            return None;
        }
        compactor
            .removal_begun
            .fetch_max(revision, Ordering::SeqCst);
        self.jobs.pop_front().map(Task::Compact)
    }

    fn checkpoint(&mut self, _: &Compactor) -> Option<Task> {
        let is_requested = self.checkpoints_written < self.checkpoints_requested;
        is_requested.then_some(Task::Checkpoint(self.checkpoints_requested))
    }

    fn forget(&mut self, _: &Compactor) -> Option<Task> {
        (!self.closing && self.must_forget).then_some(Task::Forget)
    }

    fn rewrite(&mut self, _: &Compactor) -> Option<Task> {
        (!self.closing && !matches!(self.rewrite, Rewrite::NotDue)).then_some(Task::Rewrite)
    }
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
    store: StoreId,
    /// The highest compact revision whose records may have been removed.
    pub removal_begun: AtomicI64,
    /// The store may have only a part of its last revision, so it must not get a checkpoint.
    pub is_loading: AtomicBool,
    work: Mutex<Work>,
    /// This store's part of the backlog of the database.
    pub backlog: SharedBacklog,
    changed: Condvar,
    /// No record is removed while a thread holds this lock for reading.
    pub removal_lock: RwLock<()>,
    failed: AtomicBool,
    /// The path of the index checkpoint without its extension; `None` if checkpoints are off.
    pub database: Option<PathBuf>,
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
        store: StoreId,
        progress: Progress,
        database: Option<PathBuf>,
        checkpoint_revision: Option<i64>,
    ) -> Compactor {
        let work = Work {
            done: progress.superseded_through,
            ..Work::default()
        };
        Compactor {
            store,
            removal_begun: AtomicI64::new(progress.superseded_through),
            work: Mutex::new(work),
            backlog: SharedBacklog::default(),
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

    pub fn request_checkpoint(&self) -> u64 {
        let mut work = self.work.lock();
        work.checkpoints_requested += 1;
        self.doorbell.ring();
        work.checkpoints_requested
    }

    /// A request that comes while the task runs is dropped, because it is based on the memory before.
    pub fn request_forgetting(&self) {
        self.work.lock().must_forget = true;
        self.doorbell.ring();
    }

    pub fn submit(&self, revision: i64, previous_compact: i64, freed_bytes: u64) {
        let mut work = self.work.lock();
        if work.stop {
            return;
        }
        let full = work.jobs.len() >= JOBS_MAX;
        self.add_to_backlog(u64::from(!full), freed_bytes);
        match work.jobs.back_mut() {
            Some(last) if full => {
                last.revision = revision;
                last.freed_bytes += freed_bytes;
            }
            _ => work.jobs.push_back(Job {
                revision,
                previous_compact,
                resumed: false,
                freed_bytes,
                delayed_since: self.doorbell.database.time_of_readers(),
            }),
        }
        self.doorbell.ring();
        self.doorbell.database.retry_delayed_removals();
    }

    fn is_delayed(&self, revision: i64) -> bool {
        let (database, turn) = (&self.doorbell.database, self.doorbell.turn());
        database.delays_removal(self.store, revision, self.backlog.get(), turn)
    }

    /// Continues a compaction that was not finished when the last process ended.
    pub fn resume(&self, revision: i64, previous_compact: i64) {
        let mut work = self.work.lock();
        self.removal_begun.fetch_max(revision, Ordering::SeqCst);
        self.add_to_backlog(1, 0);
        work.jobs.push_back(Job {
            revision,
            previous_compact,
            resumed: true,
            freed_bytes: 0,
            delayed_since: self.doorbell.database.time_of_readers(),
        });
        self.doorbell.ring();
    }

    pub fn stop(&self) {
        let waiters = {
            let mut work = self.work.lock();
            work.stop = true;
            for job in work.jobs.drain(..) {
                self.remove_from_backlog(job.freed_bytes);
            }
            (
                std::mem::take(&mut work.waiters),
                std::mem::take(&mut work.rewrite_waiters),
            )
        };
        drop(waiters);
        self.changed.notify_all();
    }

    fn add_to_backlog(&self, compactions: u64, bytes: u64) {
        self.backlog.add(compactions, bytes);
        self.doorbell
            .database
            .removal_backlog
            .add(compactions, bytes);
    }

    fn remove_from_backlog(&self, bytes: u64) {
        self.backlog.remove_compaction(bytes);
        self.doorbell
            .database
            .removal_backlog
            .remove_compaction(bytes);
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

    /// Compactions beyond this revision wait until [`Compactor::release`].
    pub fn hold(&self, revision: i64) {
        self.work.lock().held.push(revision);
    }

    pub fn release(&self, revision: i64) {
        let mut work = self.work.lock();
        if let Some(at) = work.held.iter().position(|held| *held == revision) {
            work.held.swap_remove(at);
        }
        if !work.jobs.is_empty() {
            self.doorbell.ring();
        }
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

    pub fn next_task(&self) -> Option<Task> {
        let mut work = self.work.lock();
        if work.stop || work.failed {
            return None;
        }
        // The kinds take turns. Otherwise a steady stream of compactions would keep deleted keys and garbage for ever.
        let kinds = [
            Work::take_job,
            Work::checkpoint,
            Work::rewrite,
            Work::forget,
        ];
        (0..kinds.len()).find_map(|_| {
            let kind = kinds[work.turn];
            work.turn = (work.turn + 1) % kinds.len();
            kind(&mut work, self)
        })
    }

    pub fn keep_hash(&self, hash: HashKv) {
        let mut work = self.work.lock();
        work.hashes.push_back(hash);
        if work.hashes.len() > HASHES_MAX {
            work.hashes.pop_front();
        }
    }

    /// Records the result of a task, and wakes those that wait for it.
    pub fn finish_task(&self, task: Task, result: Result<bool, Error>, removed_records: u64) {
        let mut work = self.work.lock();
        work.removed.records += removed_records;
        if let Task::Compact(job) = &task {
            work.removed.bytes += job.freed_bytes;
            self.remove_from_backlog(job.freed_bytes);
        }
        match (result, task) {
            (Ok(true), Task::Compact(job)) => {
                work.done = work.done.max(job.revision);
                work.rewrite.request_check();
            }
            (Ok(_), Task::Checkpoint(request_number)) => work.checkpoints_written = request_number,
            (Ok(_), Task::Forget) => work.must_forget = false,
            (Ok(_), _) => {}
            (Err(error), _) => {
                tracing::error!(%error, "the store's background work failed");
                work.failed = true;
                self.failed.store(true, Ordering::Release);
            }
        }
        let finished = take_finished(&mut work);
        drop(work);
        self.changed.notify_all();
        let failed = self.failed();
        for callback in finished {
            callback(if failed { Err(Error::Failed) } else { Ok(()) });
        }
    }

    /// The key at which a running rewrite continues.
    pub fn rewrite_position(&self) -> Option<Vec<u8>> {
        match &self.work.lock().rewrite {
            Rewrite::Running { from, .. } => Some(from.clone()),
            _ => None,
        }
    }

    /// The rewrite continues at `next`. `None` ends it.
    pub fn advance_rewrite(&self, next: Option<Vec<u8>>) {
        let mut work = self.work.lock();
        let again = matches!(work.rewrite, Rewrite::Running { again: true, .. });
        work.rewrite = match next {
            Some(from) => Rewrite::Running { from, again },
            None if again => Rewrite::MayBeDue,
            None => Rewrite::NotDue,
        };
    }

    pub fn removed(&self) -> Removed {
        self.work.lock().removed
    }

    /// For garbage that no compaction of this process has counted.
    pub fn assume_removed(&self, bytes: u64) {
        let mut work = self.work.lock();
        work.removed.bytes = work.removed.bytes.max(bytes);
    }

    pub fn check_for_rewrite(&self) {
        self.work.lock().rewrite.request_check();
        self.doorbell.ring();
    }

    pub fn forget_removed(&self, removed: Removed) {
        let mut work = self.work.lock();
        work.removed.bytes -= removed.bytes;
        work.removed.records -= removed.records;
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
