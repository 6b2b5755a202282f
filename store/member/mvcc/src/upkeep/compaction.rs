//! The background work of a store. The thread of `background.rs` removes compacted records (`removal.rs`), writes
//! checkpoints of the index, and rewrites files that have much garbage (`reclaim.rs`), in turn.

use std::sync::atomic::Ordering;

use crate::{
    error::Error,
    format::{
        revision::Revision,
        schema::{DEFAULT_STORE, record_key},
    },
    options::Options,
    read::hash,
    shared::{
        compactor::{Job, Task},
        inner::Inner,
    },
    upkeep::{
        checkpoint, forgetting, full_volume, reclaim,
        removal::{progress, remove},
    },
};

/// A compaction computes etcd's hash of its revision only in a store with at most this many keys and bytes.
/// Computing the hash reads the whole store, so in a larger store it would cost much more than the compaction.
/// [`Options::hash_large_compactions`] lifts the limit on bytes.
const HASHED_KEYS_MAX: u64 = 1_000_000;
const HASHED_BYTES_MAX: u64 = 64 << 20;
/// Deleted keys leave the index only after a checkpoint. So a compaction requests one if at least this many keys,
/// and this share of all keys, are deleted.
const DELETED_KEYS_MIN: u64 = 1024;
const DELETED_KEYS_DIVISOR: u64 = 8;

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
        Task::Forget => {
            forgetting::forget_half(inner);
            Ok(true)
        }
    };
    let removed_records = inner.counters.compacted() - removed_before;
    inner.compactor.finish_task(task, result, removed_records);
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
    if !full_volume::has_room_for_checkpoint(inner) {
        inner
            .compactor
            .checkpoint_schedule
            .finish(inner.index_size_in_keys());
        return Ok(true);
    }
    let checkpoint_revision = checkpoint::write(inner, database)?;
    inner
        .compactor
        .checkpoint_revision
        .store(checkpoint_revision, Ordering::Release);
    let keys = inner.index_size_in_keys();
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
    // The hash also reads the records that this compaction frees.
    let is_small = hash_large || inner.logical_bytes() + job.freed_bytes <= HASHED_BYTES_MAX;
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
    let next = match inner.compactor.rewrite_position() {
        Some(from) => {
            let end = record_key(Revision::last_of(inner.compact_revision().max(0)));
            inner.db.rewrite(&from, &end)?
        }
        None => begin_rewrite_if_due(inner)?.then(Vec::new),
    };
    inner.compactor.advance_rewrite(next);
    Ok(())
}

/// If a rewrite is due, what was removed so far no longer counts for the next one.
fn begin_rewrite_if_due(inner: &Inner) -> Result<bool, Error> {
    let removed = inner.compactor.removed();
    // The counts of rows are those of all stores. So each of the many stores waits for garbage of its own.
    let may_be_due = inner.db.prefix.store() == DEFAULT_STORE || removed.is_worth_a_rewrite();
    let is_due = match full_volume::free_bytes(inner) {
        Some(free) => full_volume::is_rewrite_due(inner, free)?,
        None => {
            may_be_due && reclaim::is_due(removed, inner.db.row_counts()?, inner.logical_bytes())
        }
    };
    if is_due {
        inner.compactor.forget_removed(removed);
    }
    Ok(is_due)
}
