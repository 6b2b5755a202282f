//! The background work on a volume with little space. Even little garbage is then worth a rewrite, but none may fail: after
//! that, RocksDB merges nothing until more than twice the size of the files is free.

use std::sync::atomic::Ordering;

use crate::{error::Error, shared::inner::Inner, store::Store};

/// RocksDB writes up to this many bytes of merged files before it deletes the old ones.
pub const MERGE_BYTES_MAX: u64 = 384 * MIB;
const MIB: u64 = 1 << 20;
/// More than a usual key needs in an index checkpoint.
const CHECKPOINT_KEY_BYTES: u64 = 128;

impl Store {
    /// While space is scarce, call this often with the bytes that a flush would leave free. It holds for all stores of the database.
    pub fn save_space(&self, free_bytes: Option<u64>) -> Result<(), Error> {
        let (db, database) = (&self.inner().db, self.inner().database());
        let previous = std::mem::replace(&mut *database.scarce_bytes.lock(), free_bytes);
        let old_garbage = match (previous, free_bytes) {
            (_, None) => return Ok(()),
            (Some(_), Some(_)) => 0,
            (None, Some(_)) => {
                let rows = db.row_counts()?;
                (db.table_bytes() / rows.stored.max(1)).saturating_mul(rows.removals)
            }
        };
        for store in database
            .stores()
            .iter()
            .filter(|store| store.compact_revision() > 0)
        {
            store.compactor.assume_removed(old_garbage);
            if has_garbage(store) {
                store.compactor.check_for_rewrite();
            }
        }
        Ok(())
    }
}

/// `None` unless space is scarce.
pub(super) fn free_bytes(inner: &Inner) -> Option<u64> {
    *inner.database().scarce_bytes.lock()
}

fn has_garbage(inner: &Inner) -> bool {
    inner.compactor.removed().bytes >= MIB.max(inner.logical_bytes() / 100)
}

pub(super) fn is_rewrite_due(inner: &Inner, free: u64) -> Result<bool, Error> {
    // A backup keeps the removed rows.
    if !has_garbage(inner) || inner.db.has_snapshots() {
        return Ok(false);
    }
    if inner.db.row_counts()?.removals == 0 {
        inner.compactor.forget_removed(inner.compactor.removed());
        return Ok(false);
    }
    let database = inner.database();
    let kept: u64 = database
        .stores()
        .iter()
        .map(|store| store.logical_bytes())
        .sum();
    let needed = (kept + database.removal_backlog.get().bytes)
        .min(inner.db.bytes())
        .min(MERGE_BYTES_MAX)
        + MIB;
    if needed > free && database.reported_need.swap(needed / MIB, Ordering::Relaxed) != needed / MIB
    {
        tracing::warn!(
            free_bytes = free,
            needed_bytes = needed,
            "there is too little space to rewrite the files without the compacted data; delete more keys and compact, or free space on the volume"
        );
    }
    Ok(needed <= free)
}

/// A failed checkpoint would stop the store.
pub(super) fn has_room_for_checkpoint(inner: &Inner) -> bool {
    let keys = inner.index_size_in_keys();
    free_bytes(inner).is_none_or(|free| free > MIB + keys * CHECKPOINT_KEY_BYTES)
}
