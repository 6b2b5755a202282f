//! Removes compacted records. `compaction.rs` runs this on the background thread.
//!
//! A compaction takes effect when its batch is committed; this module only frees the space. The index names the records, so
//! none is read, and the cost depends only on what is removed. Of each key, the oldest records go first. Every step may be
//! repeated: the progress row changes at the end, and after a crash the removal begins again with the records that are left.
//!
//! A tombstone that is newer than the index checkpoint stays while it is the valid record of its key, because the next start
//! must replay it. So the removal runs again after a new checkpoint.
//!
//! The tombstones of the compact revision itself stay until the next compaction, so that a watch from that revision still sees
//! them.

use std::sync::atomic::Ordering;

use parking_lot::RwLockWriteGuard;

use crate::{
    db::Db,
    error::Error,
    format::{
        progress::Progress,
        revision::Revision,
        schema::{self, record_key},
    },
    shared::inner::Inner,
};

/// A step takes about this many versions from the index. RocksDB is quicker with sorted revisions that are near each other.
const STEP_VERSIONS: usize = 32 << 10;
/// The records that one write removes. A writer waits for at most one such write.
const WRITE_RECORDS: usize = 1024;

/// Removes the records that a compaction to `target` frees. Keeps the tombstones that are newer than
/// the index checkpoint. Returns false if the store is closing.
pub(crate) fn remove(inner: &Inner, target: i64) -> Result<bool, Error> {
    let progress = progress(&inner.db)?;
    let checkpoint_revision = inner.compactor.checkpoint_revision.load(Ordering::Acquire);
    let tombstones_below = target.min(checkpoint_revision.saturating_add(1));
    let goal = Progress {
        superseded_through: target.max(progress.superseded_through),
        tombstones_below: tombstones_below.max(progress.tombstones_below),
    };
    if goal == progress {
        return Ok(true);
    }
    if !remove_forgotten(inner, progress, target)? {
        return Ok(false);
    }
    let mut next_key = Some(Vec::new());
    while let Some(from) = next_key {
        if inner.compactor.stopped() {
            return Ok(false);
        }
        next_key = step(inner, goal, from)?;
    }
    // An index that was released meanwhile has looked empty.
    if inner.compactor.stopped() {
        return Ok(false);
    }
    let mut batch = inner.db.begin();
    batch.put(schema::PROGRESS, goal.encode());
    inner.db.write(batch)?;
    Ok(true)
}

/// Does one step, beginning at the key `from`. Returns where the next step begins, or `None` at the end.
fn step(inner: &Inner, goal: Progress, from: Vec<u8>) -> Result<Option<Vec<u8>>, Error> {
    let _guard = inner.compactor.removal_lock.write();
    let (mut revisions, mut next_key) = (Vec::new(), Some(from));
    while let Some(from) = next_key.take_if(|_| revisions.len() < STEP_VERSIONS) {
        let mut shared = inner.shared.write();
        next_key = shared.index.remove(goal, &from, &mut revisions);
        RwLockWriteGuard::unlock_fair(shared);
    }
    revisions.sort_unstable();
    for revisions in revisions.chunks(WRITE_RECORDS) {
        delete(inner, revisions)?;
    }
    Ok(next_key)
}

fn delete(inner: &Inner, revisions: &[Revision]) -> Result<(), Error> {
    let mut batch = inner.db.begin();
    for revision in revisions {
        batch.delete(record_key(*revision));
        // A long delete leaves its entries, and a reader can add one just after the next write of the key.
        inner.cached_records().remove(*revision);
    }
    inner.db.write(batch)?;
    inner.counters.count_compacted(revisions.len() as u64);
    Ok(())
}

/// Removes the records whose versions the index has forgotten. It reads the records that supersede them, and follows their
/// links. Returns false if the store is closing.
fn remove_forgotten(inner: &Inner, progress: Progress, target: i64) -> Result<bool, Error> {
    let last = target.min(inner.shared.read().index.forgotten_through());
    if last <= progress.superseded_through {
        return Ok(true);
    }
    let mut next = Revision::new(progress.superseded_through.max(0), 0);
    loop {
        if inner.compactor.stopped() {
            return Ok(false);
        }
        let (mut superseded, mut keys, from) = (Vec::new(), Vec::new(), next);
        let mut records = inner.db.scan(from, Revision::last_of(last));
        for _ in 0..WRITE_RECORDS {
            let Some(record) = records.next_record()? else {
                break;
            };
            next = record.revision.next();
            let is_new = record.revision.main > progress.superseded_through;
            let is_due = |prev: &Revision| match record.follows_value() {
                true => is_new,
                false => prev.main < target && (is_new || prev.main == record.revision.main),
            };
            if let Some(prev) = record.prev.filter(is_due) {
                superseded.push(prev);
                keys.push(record.key.to_vec());
            }
        }
        if next == from {
            return Ok(true);
        }
        let _guard = inner.compactor.removal_lock.write();
        delete(inner, &superseded)?;
        for key in keys {
            inner.shared.write().index.tree.count_removed(&key);
        }
    }
}

/// Reads the progress row.
pub(crate) fn progress(db: &Db) -> Result<Progress, Error> {
    Progress::decode(db.get(schema::PROGRESS)?.as_deref())
}
