//! Removes compacted records in the background.
//!
//! A compaction takes effect when its batch is committed; this module only frees the space. It reads the
//! records since the previous compact revision once. Each record links to the record that it supersedes,
//! so no search is needed. The cost depends on what was written since the last compaction, not on the
//! size of the store. Every step may be repeated: after a crash, removal resumes from the progress row.
//!
//! Tombstones that are newer than the index checkpoint must not be removed. So after a new checkpoint,
//! this module reads the records since the previous checkpoint again, and removes the compacted tombstones.
//!
//! Every record of the compact revision itself stays until the next compaction, tombstones
//! included, so that a watch from that revision still sees them.

use std::{
    collections::VecDeque,
    fmt,
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicI64, Ordering},
};

use mainstay_rocksdb::WriteBatch;
use parking_lot::{Condvar, Mutex, RwLock};

use crate::{
    Error, HashKv,
    db::Db,
    hash,
    index::{checkpoint, checkpoint_schedule::CheckpointSchedule},
    record::Record,
    revision::{NEVER_COMPACTED, Revision},
    schema::{self, record_key},
    store::{CompactionObserver, Inner},
};

/// Number of records that one step reads. A step removes at most twice as many. A writer waits for at
/// most one step.
const STEP_RECORDS: usize = 512;
/// Index entries that are changed each time the index lock is taken.
const INDEX_CHANGES_PER_LOCK: usize = 64;
/// Maximum number of compactions in the queue. When it is full, a new compaction replaces the newest one.
const JOBS_MAX: usize = 64;
/// Number of compaction hashes kept for HashKV, as in etcd.
const HASHES_MAX: usize = 10;
/// A compaction computes etcd's hash of its revision only in a store with at most this many keys.
/// Computing the hash reads the whole store, so in a larger store it would cost much more than the compaction.
const HASHED_KEYS_MAX: u64 = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Job {
    revision: i64,
    /// The compact revision before this compaction.
    previous_compact: i64,
    /// An earlier process started this compaction, so some records that its hash needs may already
    /// be removed.
    resumed: bool,
}

/// How far removal has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Records that were superseded up to this main revision are removed.
    pub superseded_through: i64,
    /// Tombstones below this main revision are removed.
    pub tombstones_below: i64,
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
    stop: bool,
    failed: bool,
    waiters: Waiters,
}

/// Called when everything that a compaction frees is removed. If the store closes first, the callback is dropped.
type CompactionCallback = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// Callbacks with the compact revision that each waits for.
#[derive(Default)]
struct Waiters(Vec<(i64, CompactionCallback)>);

impl fmt::Debug for Waiters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Waiters").field(&self.0.len()).finish()
    }
}

/// State shared with the background thread.
#[derive(Debug, Default)]
pub(crate) struct Compactor {
    work: Mutex<Work>,
    changed: Condvar,
    /// No record is removed while a thread holds this lock for reading.
    removal_lock: RwLock<()>,
    failed: AtomicBool,
    /// The directory of the database whose index is checkpointed; `None` if checkpoints are off.
    database: Option<PathBuf>,
    /// Revision of the newest durable index checkpoint. Tombstones after it must not be removed.
    checkpoint_revision: AtomicI64,
    checkpoint_schedule: CheckpointSchedule,
}

/// The revision that means "no checkpoint".
const NO_CHECKPOINT: i64 = i64::MAX;

impl Compactor {
    /// `checkpoint_revision` is the revision of the index checkpoint that was read at the start.
    pub fn new(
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
            ..Compactor::default()
        }
    }

    /// Counts the records of a commit, or those that were replayed when the store was opened.
    /// Requests an index checkpoint if one is due.
    pub fn count_records(&self, records: u64) {
        if self.database.is_some() && self.checkpoint_schedule.becomes_due(records) {
            self.request_checkpoint();
        }
    }

    fn request_checkpoint(&self) -> u64 {
        let mut work = self.work.lock();
        work.checkpoints_requested += 1;
        self.changed.notify_all();
        work.checkpoints_requested
    }

    pub fn submit(&self, revision: i64, previous_compact: i64) {
        let mut work = self.work.lock();
        let full = work.jobs.len() >= JOBS_MAX;
        match work.jobs.back_mut() {
            Some(last) if full => last.revision = revision,
            _ => work.jobs.push_back(Job {
                revision,
                previous_compact,
                resumed: false,
            }),
        }
        self.changed.notify_all();
    }

    /// Continues a compaction that was not finished when the last process ended.
    pub fn resume(&self, revision: i64, previous_compact: i64) {
        let mut work = self.work.lock();
        work.jobs.push_back(Job {
            revision,
            previous_compact,
            resumed: true,
        });
        self.changed.notify_all();
    }

    pub fn stop(&self) {
        let waiters = {
            let mut work = self.work.lock();
            work.stop = true;
            std::mem::take(&mut work.waiters)
        };
        drop(waiters);
        self.changed.notify_all();
    }

    pub fn failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    fn stopped(&self) -> bool {
        self.work.lock().stop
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
        loop {
            if work.stop {
                return None;
            }
            if let Some(job) = work.jobs.pop_front() {
                return Some(Task::Compact(job));
            }
            if work.checkpoints_written < work.checkpoints_requested {
                return Some(Task::Checkpoint(work.checkpoints_requested));
            }
            self.changed.wait(&mut work);
        }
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
    waiters
        .extract_if(.., |(revision, _)| failed || *revision <= done)
        .map(|(_, callback)| callback)
        .collect()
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

enum Task {
    Compact(Job),
    /// Writes an index checkpoint, which completes the requests up to this number.
    Checkpoint(u64),
}

/// The background thread. A failure stops it and makes the writer refuse further writes.
pub(crate) fn run(inner: &Inner, on_compaction: &CompactionObserver) {
    while let Some(task) = inner.compactor.next_task() {
        let result = match &task {
            Task::Compact(job) => {
                (on_compaction.0)(true);
                let result = compact(inner, *job);
                (on_compaction.0)(false);
                result
            }
            Task::Checkpoint(_) => write_checkpoint(inner),
        };
        let mut work = inner.compactor.work.lock();
        match (result, task) {
            (Ok(true), Task::Compact(job)) => work.done = work.done.max(job.revision),
            (Ok(_), Task::Checkpoint(request_number)) => work.checkpoints_written = request_number,
            (Ok(false), _) => {}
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
        if failed {
            return;
        }
    }
}

/// Writes an index checkpoint, then removes the compacted tombstones that only the previous checkpoint
/// needed. Returns false if the store is closing.
fn write_checkpoint(inner: &Inner) -> Result<bool, Error> {
    let Some(database) = &inner.compactor.database else {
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
fn compact(inner: &Inner, job: Job) -> Result<bool, Error> {
    let keys = inner.shared.read().index.tree.len();
    if keys <= HASHED_KEYS_MAX && !job.resumed {
        inner.compactor.keep_hash(hash::of_compaction(
            inner,
            job.revision,
            job.previous_compact,
        )?);
    }
    remove(inner, job.revision)
}

/// Removes the records that a compaction to `target` frees. Keeps the tombstones that are newer than
/// the index checkpoint. Returns false if the store is closing.
fn remove(inner: &Inner, target: i64) -> Result<bool, Error> {
    let mut progress = progress(&inner.db)?;
    let checkpoint_revision = inner.compactor.checkpoint_revision.load(Ordering::Acquire);
    let tombstones_below = target.min(checkpoint_revision.saturating_add(1));
    if progress.superseded_through >= target && progress.tombstones_below >= tombstones_below {
        return Ok(true);
    }
    let goal = Progress {
        superseded_through: target,
        tombstones_below,
    };
    // Read older records again only if more of their tombstones may be removed now.
    let mut first = progress.superseded_through;
    if progress.tombstones_below < tombstones_below {
        first = first.min(progress.tombstones_below);
    }
    let mut next = Revision::new(first.max(0), 0);
    loop {
        if inner.compactor.stopped() {
            return Ok(false);
        }
        match step(inner, &mut progress, goal, next)? {
            Some(next_start) => next = next_start,
            None => return Ok(true),
        }
    }
}

enum Removal {
    /// A superseded record, by key and revision.
    Version(Vec<u8>, Revision),
    Tombstone(Record),
}

/// Does one step, beginning at `from`. Returns where the next step begins, or `None` at the end.
fn step(
    inner: &Inner,
    progress: &mut Progress,
    goal: Progress,
    from: Revision,
) -> Result<Option<Revision>, Error> {
    let mut batch = WriteBatch::default();
    let (mut removals, mut last, mut records_read) = (Vec::new(), None, 0);
    for record in inner
        .db
        .records_uncached(from, Revision::last_of(goal.superseded_through))
        .take(STEP_RECORDS)
    {
        let record = record?;
        (last, records_read) = (Some(record.revision), records_read + 1);
        if record.revision.main > progress.superseded_through
            && record.follows_value()
            && let Some(prev) = record.prev
        {
            batch.delete(record_key(prev));
            // A copy of the key, because a slice of the record would keep its value in memory.
            removals.push(Removal::Version(record.key.to_vec(), prev));
        }
        if record.tombstone && record.revision.main < goal.tombstones_below {
            batch.delete(record_key(record.revision));
            removals.push(Removal::Tombstone(record));
        }
    }
    let next = last
        .filter(|_| records_read == STEP_RECORDS)
        .map(|r| Revision::new(r.main, r.sub + 1));
    // This step may have ended in the middle of a main revision, so only the earlier revisions are complete.
    let reached = next.map_or(goal.superseded_through, |next| next.main - 1);
    let new_progress = Progress {
        superseded_through: progress.superseded_through.max(reached),
        tombstones_below: progress
            .tombstones_below
            .max(goal.tombstones_below.min(reached + 1)),
    };
    batch.put(schema::PROGRESS, new_progress.encode());
    let _guard = inner.compactor.removal_lock.write();
    inner.db.write(batch)?;
    inner.counters.count_compacted(removals.len() as u64);
    for chunk in removals.chunks(INDEX_CHANGES_PER_LOCK) {
        let index = &mut inner.shared.write().index;
        for removal in chunk {
            match removal {
                Removal::Version(key, revision) => index.forget_version(key, *revision),
                Removal::Tombstone(record) => index.forget_tombstone(&record.key, record.revision),
            }
        }
    }
    *progress = new_progress;
    Ok(next)
}

impl Progress {
    pub fn encode(&self) -> Vec<u8> {
        [
            self.superseded_through.to_le_bytes(),
            self.tombstones_below.to_le_bytes(),
        ]
        .concat()
    }

    /// A store that was never compacted has no row.
    pub fn decode(row: Option<&[u8]>) -> Result<Progress, Error> {
        let Some(row) = row else {
            return Ok(Progress {
                superseded_through: NEVER_COMPACTED,
                tombstones_below: NEVER_COMPACTED,
            });
        };
        let wrong_length = || Error::corrupt("the progress row has the wrong length");
        let (superseded_through, tombstones_below) =
            row.split_first_chunk::<8>().ok_or_else(wrong_length)?;
        let tombstones_below = <[u8; 8]>::try_from(tombstones_below).map_err(|_| wrong_length())?;
        Ok(Progress {
            superseded_through: i64::from_le_bytes(*superseded_through),
            tombstones_below: i64::from_le_bytes(tombstones_below),
        })
    }
}

/// Reads the progress row.
pub(crate) fn progress(db: &Db) -> Result<Progress, Error> {
    Progress::decode(db.get(schema::PROGRESS)?.as_deref())
}
