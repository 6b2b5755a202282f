//! Decides when the next checkpoint of the index is due. Opening the store replays the records after the
//! last checkpoint. The schedule counts records and not revisions, because one txn can write many keys.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A checkpoint is due after `max(RECORDS_MIN, keys / KEYS_DIVISOR)` records. A checkpoint writes all keys,
/// so a larger store waits for more records. The average cost per record then does not grow with the
/// store.
const RECORDS_MIN: u64 = 100_000;
const KEYS_DIVISOR: u64 = 2;

#[derive(Debug)]
pub(crate) struct CheckpointSchedule {
    /// Records since the newest checkpoint began.
    records: AtomicU64,
    /// The number of records at which the next checkpoint is due.
    due: AtomicU64,
}

impl Default for CheckpointSchedule {
    fn default() -> CheckpointSchedule {
        CheckpointSchedule {
            records: AtomicU64::new(0),
            due: AtomicU64::new(RECORDS_MIN),
        }
    }
}

impl CheckpointSchedule {
    /// Counts new records. Returns true once for each checkpoint that is due.
    pub fn becomes_due(&self, records: u64) -> bool {
        let records = self.records.fetch_add(records, Relaxed) + records;
        // With `u64::MAX`, no other checkpoint becomes due until `finish` is called.
        let max_if_reached = |due| (records >= due).then_some(u64::MAX);
        let update = self.due.fetch_update(Relaxed, Relaxed, max_if_reached);
        update.is_ok()
    }

    /// Call this before a checkpoint is written.
    pub fn begin(&self) {
        self.records.store(0, Relaxed);
    }

    /// Call this after a checkpoint with this many keys was written.
    pub fn finish(&self, keys: u64) {
        self.due
            .store(RECORDS_MIN.max(keys / KEYS_DIVISOR), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_store_has_fewer_checkpoints() {
        let schedule = CheckpointSchedule::default();
        assert!(!schedule.becomes_due(RECORDS_MIN - 1));
        assert!(schedule.becomes_due(1));
        assert!(
            !schedule.becomes_due(RECORDS_MIN),
            "a checkpoint is already requested"
        );
        schedule.begin();
        assert!(
            !schedule.becomes_due(400_000),
            "the requested checkpoint is still being written"
        );
        schedule.finish(1_000_000);
        assert!(!schedule.becomes_due(99_999));
        assert!(schedule.becomes_due(1));
    }
}
