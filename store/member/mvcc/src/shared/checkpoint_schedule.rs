//! Decides when the next checkpoint of the index is due. Opening the store replays the records after the
//! last checkpoint. The schedule counts what that would cost, in bytes.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use mainstay_ids::StoreId;

use crate::format::schema::DEFAULT_STORE;

/// Replaying a record costs as much as reading this many bytes more.
const RECORD_COST: u64 = 512;
/// Loading a key from a checkpoint costs as much as replaying this many bytes.
const KEY_COST: u64 = 64;
/// A checkpoint is due when the replay would cost this many times as much as the checkpoint. So the average
/// cost of a write does not grow with the store.
const DUE_FACTOR: u64 = 5;
const DUE_MIN: u64 = 100_000 * RECORD_COST;
/// A start opens hundreds of other stores, so each must be cheaper than the default store.
const DUE_MIN_OF_OTHERS: u64 = 4 << 20;
/// A member that stops writes a checkpoint if the replay would cost at least this part of the minimum.
const CLOSING_DIVISOR: u64 = 8;

#[derive(Debug)]
pub(crate) struct CheckpointSchedule {
    /// The cost of the records since the newest checkpoint began.
    cost: AtomicU64,
    /// The cost at which the next checkpoint is due.
    due: AtomicU64,
    due_min: u64,
}

impl CheckpointSchedule {
    pub fn of_store(id: StoreId) -> CheckpointSchedule {
        let due_min = match id {
            DEFAULT_STORE => DUE_MIN,
            _ => DUE_MIN_OF_OTHERS,
        };
        CheckpointSchedule {
            cost: AtomicU64::new(0),
            due: AtomicU64::new(due_min),
            due_min,
        }
    }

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
        self.cost.load(Relaxed) >= (self.due_min / CLOSING_DIVISOR).max(keys * KEY_COST)
    }

    /// Call this before a checkpoint is written.
    pub fn begin(&self) {
        self.cost.store(0, Relaxed);
    }

    /// Call this after a checkpoint with this many keys was written or read.
    pub fn finish(&self, keys: u64) {
        self.due
            .store(self.due_min.max(keys * KEY_COST * DUE_FACTOR), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_store_has_fewer_checkpoints() {
        let schedule = CheckpointSchedule::of_store(DEFAULT_STORE);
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
        let schedule = CheckpointSchedule::of_store(DEFAULT_STORE);
        assert!(!schedule.is_useful_at_close(0));
        assert!(!schedule.becomes_due(10, 10 << 20));
        assert!(schedule.is_useful_at_close(10) && !schedule.is_useful_at_close(1_000_000));
        assert!(schedule.becomes_due(40, 40 << 20));
    }
}
