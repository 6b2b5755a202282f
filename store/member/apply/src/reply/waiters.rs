//! Requests that this member received and that wait until their entry is applied.

use std::{fmt, sync::Arc};

use fnv::FnvHashMap;
use tokio::sync::{oneshot, watch};

use crate::{Reply, sync::Mutex};

/// All client threads and the apply thread use the waiters. With this many shards, each with its own
/// lock, two threads rarely need the same lock at the same time.
const SHARDS: usize = 16;

/// Clients cannot choose request numbers, so a simple hash is safe.
type Shard = Mutex<FnvHashMap<u64, oneshot::Sender<Reply>>>;

/// The waiting requests, by request number. Cheap to clone. The proposer limits how many requests wait.
#[derive(Clone, Default)]
pub struct Waiters {
    shards: Arc<[Shard; SHARDS]>,
    answered_term: watch::Sender<u64>,
}

impl Waiters {
    /// Must be called before the proposal, because the entry may be applied immediately. The
    /// number must be unique, also across restarts of this member.
    pub fn register(&self, request_number: u64) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        let shard = self.shard(request_number);
        shard.lock().insert(request_number, sender);
        receiver
    }

    pub(crate) fn is_waiting(&self, request_number: u64) -> bool {
        self.shard(request_number)
            .lock()
            .contains_key(&request_number)
    }

    /// Sends the reply if the request is still waiting.
    pub fn reply(&self, request_number: u64, reply: Reply) {
        let waiter = self.shard(request_number).lock().remove(&request_number);
        if let Some(waiter) = waiter {
            // The client may be gone. The entry is applied anyway.
            drop(waiter.send(reply));
        }
    }

    pub(crate) fn reply_all(&self, replies: Vec<(u64, Reply)>) {
        for (request_number, reply) in replies {
            self.reply(request_number, reply);
        }
    }

    /// Each entry of an earlier term has been answered, or never will be applied. Unlike the applied term, this one rises only
    /// after the replies.
    pub fn answered_term(&self) -> watch::Receiver<u64> {
        self.answered_term.subscribe()
    }

    pub(crate) fn set_answered_term(&self, term: u64) {
        self.answered_term
            .send_if_modified(|old| std::mem::replace(old, term) != term);
    }

    /// Stops waiting: the request timed out or was never proposed.
    pub fn forget(&self, request_number: u64) {
        self.shard(request_number).lock().remove(&request_number);
    }

    /// Closes the channels of all waiting requests.
    pub(crate) fn forget_all(&self) {
        self.shards.iter().for_each(|shard| shard.lock().clear());
    }

    /// Number of waiting requests.
    pub fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn shard(&self, request_number: u64) -> &Shard {
        &self.shards[request_number as usize % SHARDS]
    }
}

impl fmt::Debug for Waiters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Waiters")
            .field("waiting", &self.len())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ApplyError, Outcome};

    #[test]
    fn a_reply_reaches_its_request_and_no_other() {
        // One run is enough: with only one thread, the steps always have the same order.
        shuttle::check_random(check_replies, 1);
    }

    fn check_replies() {
        let waiters = Waiters::default();
        let mut first = waiters.register(1);
        let mut second = waiters.register(2);
        let mut third = waiters.register(3);
        waiters.forget(3);
        waiters.reply_all(vec![(2, Ok(Outcome::Done)), (9, Ok(Outcome::Done))]);
        assert_eq!(second.try_recv(), Ok(Ok(Outcome::Done)));
        assert!(first.try_recv().is_err());
        assert!(third.try_recv().is_err());
        waiters.reply(1, Err(ApplyError::NoSpace));
        assert_eq!(first.try_recv(), Ok(Err(ApplyError::NoSpace)));
        assert!(waiters.is_empty());
    }
}
