//! Decides when the next checkpoint of the index is due. Opening the store replays the records after the
//! last checkpoint. The schedule counts what that would cost, in bytes.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Replaying a record costs as much as reading this many bytes more.
const RECORD_COST: u64 = 512;
/// Loading a key from a checkpoint costs as much as replaying this many bytes.
const KEY_COST: u64 = 64;
/// A checkpoint is due when the replay would cost this many times as much as the checkpoint. So the average
/// cost of a write does not grow with the store.
const DUE_FACTOR: u64 = 5;
const DUE_MIN: u64 = 100_000 * RECORD_COST;
/// A member that stops writes a checkpoint if the replay would cost at least this much.
const CLOSING_MIN: u64 = DUE_MIN / 8;

#[derive(Debug)]
pub(crate) struct CheckpointSchedule {
    /// The cost of the records since the newest checkpoint began.
    cost: AtomicU64,
    /// The cost at which the next checkpoint is due.
    due: AtomicU64,
}

impl Default for CheckpointSchedule {
    fn default() -> CheckpointSchedule {
        CheckpointSchedule {
            cost: AtomicU64::new(0),
            due: AtomicU64::new(DUE_MIN),
        }
    }
}

impl CheckpointSchedule {
    /// Counts new records and their bytes. Returns true once for each checkpoint that is due.
    pub fn becomes_due(&self, records: u64, bytes: u64) -> bool {
        let added = records * RECORD_COST + bytes;
        let cost = self.cost.fetch_add(added, Relaxed) + added;
        // With `u64::MAX`, no other checkpoint becomes due until `finish` is called.
        let max_if_reached = |due| (cost >= due).then_some(u64::MAX);
        let update = self.due.fetch_update(Relaxed, Relaxed, max_if_reached);
        update.is_ok()
    }

    /// Whether a checkpoint of this many keys saves the next start more time than it takes now.
    pub fn is_useful_at_close(&self, keys: u64) -> bool {
        self.cost.load(Relaxed) >= CLOSING_MIN.max(keys * KEY_COST)
    }

    /// Call this before a checkpoint is written.
    pub fn begin(&self) {
        self.cost.store(0, Relaxed);
    }

    /// Call this after a checkpoint with this many keys was written or read.
    pub fn finish(&self, keys: u64) {
        self.due
            .store(DUE_MIN.max(keys * KEY_COST * DUE_FACTOR), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_store_has_fewer_checkpoints() {
        let schedule = CheckpointSchedule::default();
        assert!(!schedule.becomes_due(99_999, 0));
        assert!(schedule.becomes_due(1, 0));
        assert!(
            !schedule.becomes_due(100_000, 0),
            "a checkpoint is already requested"
        );
        schedule.begin();
        assert!(
            !schedule.becomes_due(400_000, 0),
            "the requested checkpoint is still being written"
        );
        schedule.finish(1_000_000);
        assert!(!schedule.becomes_due(224_999, 0));
        assert!(schedule.becomes_due(1, 0));
    }

    #[test]
    fn a_few_large_records_cost_as_much_as_many_small_ones() {
        let schedule = CheckpointSchedule::default();
        assert!(!schedule.is_useful_at_close(0));
        assert!(!schedule.becomes_due(10, 10 << 20));
        assert!(schedule.is_useful_at_close(10) && !schedule.is_useful_at_close(1_000_000));
        assert!(schedule.becomes_due(40, 40 << 20));
    }
}
