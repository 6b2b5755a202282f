//! Limits the entries inside raft on the leader: those that are appended but not passed to the apply
//! thread yet. The queue of that thread has a second budget of the same size.
//!
//! Further requests wait in the queue of their proposer, where they can still be cancelled. With too
//! many entries inside raft, the member would lose its leadership: a vote is written to disk only after
//! all earlier entries, and raft's task does nothing else until the vote is written.

use std::sync::Arc;

use mainstay_admission::memory::Memory;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum entries inside raft. etcd refuses requests if more than 5,000 entries are not applied.
const ENTRIES_MAX: u32 = 8192;

#[derive(Clone)]
pub struct RaftBudget {
    units: Arc<Semaphore>,
    memory: Memory,
}

/// The part of the budget that one batch uses. Dropping the permit frees this part.
pub type BudgetPermit = OwnedSemaphorePermit;

impl RaftBudget {
    pub fn new(memory: Memory) -> RaftBudget {
        RaftBudget {
            units: Arc::new(Semaphore::new(ENTRIES_MAX as usize)),
            memory,
        }
    }

    /// Waits until there is room for entries of these sizes. Returns `None` only if the semaphore
    /// is closed, which never happens.
    pub async fn acquire(&self, sizes: impl Iterator<Item = usize>) -> Option<BudgetPermit> {
        // A large entry counts as several.
        let bytes_per_unit = self.memory.shares().log_queue() / ENTRIES_MAX as usize;
        let units = sizes.fold(0_usize, |sum, bytes| {
            sum.saturating_add(1).saturating_add(bytes / bytes_per_unit)
        });
        // A batch that is larger than the whole budget gets all of it.
        let units = u32::try_from(units).unwrap_or(u32::MAX).min(ENTRIES_MAX);
        self.units.clone().acquire_many_owned(units).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn many_or_large_entries_wait_until_others_are_applied() {
        let budget = RaftBudget::new(Memory::unlimited());
        let try_acquire =
            |sizes: Vec<usize>| budget.acquire(sizes.into_iter()).now_or_never().flatten();
        let small = try_acquire(vec![100; 4096]).expect("room for half of the maximum entries");
        let large = try_acquire(vec![1 << 20; 7]).expect("room for seven MiB");
        assert!(try_acquire(vec![1 << 20]).is_none());
        drop(small);
        assert!(try_acquire(vec![1 << 20]).is_some());
        drop(large);
        let huge = try_acquire(vec![64 << 20]).expect("a huge entry gets the whole budget");
        assert!(try_acquire(vec![1]).is_none());
        drop(huge);
        assert!(try_acquire(vec![1]).is_some());
    }
}
