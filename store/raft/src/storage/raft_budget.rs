//! Limits the entries inside raft on the leader: those that are appended but not passed to the apply
//! thread yet. The queue of that thread has a second budget of the same size.
//!
//! Further requests wait in the queue of their proposer, where they can still be cancelled. With too
//! many entries inside raft, the member would lose its leadership: a vote is written to disk only after
//! all earlier entries, and raft's task does nothing else until the vote is written.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum entries inside raft. etcd refuses requests if more than 5,000 entries are not applied.
const ENTRIES_MAX: u32 = 8192;
/// A large entry counts as several: one more for every 2 KiB. So at most 16 MiB are inside
/// raft, which a slow disk (50 MB/s) writes in less than the default election timeout.
const BYTES_PER_UNIT: usize = 2048;

#[derive(Clone)]
pub struct RaftBudget(Arc<Semaphore>);

/// The part of the budget that one batch uses. Dropping the permit frees this part.
pub type BudgetPermit = OwnedSemaphorePermit;

impl Default for RaftBudget {
    fn default() -> RaftBudget {
        RaftBudget(Arc::new(Semaphore::new(ENTRIES_MAX as usize)))
    }
}

impl RaftBudget {
    /// Waits until there is room for entries of these sizes. Returns `None` only if the semaphore
    /// is closed, which never happens.
    pub async fn acquire(&self, sizes: impl Iterator<Item = usize>) -> Option<BudgetPermit> {
        let units = sizes.fold(0_usize, |sum, bytes| {
            sum.saturating_add(1).saturating_add(bytes / BYTES_PER_UNIT)
        });
        // A batch that is larger than the whole budget gets all of it.
        let units = u32::try_from(units).unwrap_or(u32::MAX).min(ENTRIES_MAX);
        self.0.clone().acquire_many_owned(units).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn many_or_large_entries_wait_until_others_are_applied() {
        let budget = RaftBudget::default();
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
