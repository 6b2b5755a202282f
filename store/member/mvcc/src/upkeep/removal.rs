//! Removes compacted records. `compaction.rs` runs this on the background thread.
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

use std::sync::atomic::Ordering;

use crate::{
    db::Db,
    error::Error,
    format::{
        progress::Progress,
        record::Record,
        revision::Revision,
        schema::{self, record_key},
    },
    shared::inner::Inner,
};

/// Number of records that one step reads. A step removes at most twice as many. A writer waits for at
/// most one step.
const STEP_RECORDS: usize = 512;
/// Index entries that are changed each time the index lock is taken.
const INDEX_CHANGES_PER_LOCK: usize = 64;

/// Removes the records that a compaction to `target` frees. Keeps the tombstones that are newer than
/// the index checkpoint. Returns false if the store is closing.
pub(crate) fn remove(inner: &Inner, target: i64) -> Result<bool, Error> {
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
    let mut batch = inner.db.begin();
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
            // A long delete leaves its entries, and a reader can add one just after the next write of the key.
            inner.cached_records().remove(prev);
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

/// Reads the progress row.
pub(crate) fn progress(db: &Db) -> Result<Progress, Error> {
    Progress::decode(db.get(schema::PROGRESS)?.as_deref())
}
