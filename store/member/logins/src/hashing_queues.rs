//! Decides which password is hashed next.
//!
//! A user that has logged in from an address before is *trusted* there and has its own queue. Each
//! address has one queue for all its untrusted users. The queues take turns, and only the first
//! request of a queue is served. So this first request waits for at most one request of each other
//! queue. If its user is trusted, it waits for at most one untrusted request per thread.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::Error;
use crate::limits::{HASHING_QUEUE_LENGTH, HASHING_QUEUES};

/// A group of queues that share the hashing threads.
pub struct HashingQueues {
    /// The number of queues that are not empty.
    active_queues: Mutex<usize>,
    /// Limits how many queues can hash a password at the same time.
    slots: Semaphore,
}

/// A queue. Only its first request is served.
pub struct HashingQueue {
    queues: Arc<HashingQueues>,
    /// Requests in the queue, including the one being served. Only changed while `active_queues` is
    /// locked.
    waiting: Mutex<usize>,
    /// The first request of the queue holds the only permit.
    head: Semaphore,
}

/// The right to hash a password. Dropping it lets the next request continue.
pub struct HashingTurn<'a> {
    _entry: QueueEntry<'a>,
    _queue: SemaphorePermit<'a>,
    _slot: SemaphorePermit<'a>,
}

/// A request in a queue.
struct QueueEntry<'a>(&'a HashingQueue);

impl HashingQueues {
    pub fn new(slots: usize) -> Arc<HashingQueues> {
        Arc::new(HashingQueues {
            active_queues: Mutex::new(0),
            slots: Semaphore::new(slots),
        })
    }

    pub fn queue(self: &Arc<HashingQueues>) -> Arc<HashingQueue> {
        Arc::new(HashingQueue {
            queues: self.clone(),
            waiting: Mutex::new(0),
            head: Semaphore::new(1),
        })
    }
}

impl HashingQueue {
    /// Waits for the right to hash. Fails if too many requests are waiting.
    pub async fn wait(&self) -> Result<HashingTurn<'_>, Error> {
        let entry = self.add_entry()?;
        let queue = self.head.acquire().await.map_err(|_| Error::Stopped)?;
        let slot = self.queues.slots.acquire().await;
        Ok(HashingTurn {
            _entry: entry,
            _queue: queue,
            _slot: slot.map_err(|_| Error::Stopped)?,
        })
    }

    fn add_entry(&self) -> Result<QueueEntry<'_>, Error> {
        let mut active_queues = self.queues.active_queues.lock();
        let mut waiting = self.waiting.lock();
        let is_first = *waiting == 0;
        if *waiting >= HASHING_QUEUE_LENGTH || (is_first && *active_queues >= HASHING_QUEUES) {
            return Err(Error::TooManyRequests);
        }
        *waiting += 1;
        *active_queues += usize::from(is_first);
        Ok(QueueEntry(self))
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        let mut active_queues = self.0.queues.active_queues.lock();
        let mut waiting = self.0.waiting.lock();
        *waiting -= 1;
        *active_queues -= usize::from(*waiting == 0);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Fills a queue.
    fn fill(queue: &HashingQueue) -> Vec<QueueEntry<'_>> {
        std::iter::from_fn(|| queue.add_entry().ok()).collect()
    }

    #[test]
    fn a_full_queue_does_not_affect_others() {
        let queues = HashingQueues::new(1);
        let (flood, newcomer) = (queues.queue(), queues.queue());
        let entries = fill(&flood);
        assert_eq!(entries.len(), HASHING_QUEUE_LENGTH);
        assert!(newcomer.add_entry().is_ok());
        drop(entries);
        assert_eq!(
            (*queues.active_queues.lock(), *flood.waiting.lock()),
            (0, 0)
        );
    }

    #[test]
    fn the_number_of_active_queues_is_limited() {
        let queues = HashingQueues::new(1);
        let all_queues: Vec<_> = (0..=HASHING_QUEUES).map(|_| queues.queue()).collect();
        let entries: Vec<_> = all_queues.iter().map(|queue| queue.add_entry()).collect();
        let refusals = entries.iter().filter(|entry| entry.is_err()).count();
        assert_eq!(refusals, 1);
    }

    #[tokio::test]
    async fn queues_take_turns() {
        let queues = HashingQueues::new(1);
        let (flood, newcomer) = (queues.queue(), queues.queue());
        let first_turn = flood.wait().await.unwrap();
        let mut second = Box::pin(flood.wait());
        let mut other = Box::pin(newcomer.wait());
        assert!(second.as_mut().now_or_never().is_none());
        assert!(other.as_mut().now_or_never().is_none());
        drop(first_turn);
        // `second` arrived before `other`, but `other` became the first request of its queue earlier.
        let other = other.now_or_never().expect("the other queue is next");
        assert!(second.as_mut().now_or_never().is_none());
        drop(other);
        assert!(second.now_or_never().is_some());
    }
}
