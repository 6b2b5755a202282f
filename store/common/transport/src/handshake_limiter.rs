//! Limits the handshakes in progress. If there are too many, the limiter ends the oldest handshake
//! that waits for its client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::HandshakeError;

/// Maximum number of handshakes in progress on one [`Side`](crate::Side). A real client answers
/// within milliseconds. So when this many are open, most clients are idle or hostile, and the
/// oldest handshake most likely belongs to such a client. If the limiter refused the newest
/// handshake instead, idle connections could keep all other clients out.
pub(crate) const HANDSHAKES_MAX: usize = 1000;

/// Timeout of one handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub(crate) struct HandshakeLimiter(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Wakes the next handshake that waits for a slot.
    freed: Notify,
}

#[derive(Default)]
struct State {
    next_number: u64,
    /// Handshakes whose cryptography runs or waits for a thread. They are never evicted, because
    /// their clients have already sent their data. Otherwise many honest clients that connect at the
    /// same time would evict each other.
    working: usize,
    /// Handshakes that wait for their client, by age. Each `Notify` evicts its handshake.
    waiting: BTreeMap<u64, Arc<Notify>>,
}

/// A handshake in progress; dropping it frees the slot.
pub(crate) struct HandshakeSlot {
    handshakes: HandshakeLimiter,
    number: u64,
    working: bool,
    evict: Arc<Notify>,
}

impl HandshakeLimiter {
    /// Takes a slot. Waits only while all slots are busy with cryptography.
    pub async fn acquire(&self) -> HandshakeSlot {
        loop {
            // Register for the wake-up before `try_acquire`: `Notify` stores only one wake-up, and
            // other threads can free several slots before this task waits.
            let mut freed = std::pin::pin!(self.0.freed.notified());
            freed.as_mut().enable();
            if let Some(slot) = self.try_acquire() {
                return slot;
            }
            freed.await;
        }
    }

    fn try_acquire(&self) -> Option<HandshakeSlot> {
        let mut state = self.0.state.lock();
        if state.waiting.len() + state.working >= HANDSHAKES_MAX {
            let (_, oldest) = state.waiting.pop_first()?;
            oldest.notify_one();
        }
        let number = state.next_number;
        state.next_number += 1;
        let evict = Arc::new(Notify::new());
        state.waiting.insert(number, evict.clone());
        if state.waiting.len() + state.working < HANDSHAKES_MAX {
            // There are more free slots, but `freed` has woken only one handshake: wake the next one.
            self.0.freed.notify_one();
        }
        Some(HandshakeSlot {
            handshakes: self.clone(),
            number,
            working: false,
            evict,
        })
    }
}

impl HandshakeSlot {
    /// Returns when this handshake must end to make room for a newer one.
    pub async fn evicted(&self) {
        self.evict.notified().await;
    }

    /// Call when the client's data has arrived: the handshake can no longer be evicted.
    pub fn start_work(&mut self) -> Result<(), HandshakeError> {
        let mut state = self.handshakes.0.state.lock();
        let waiting_entry = state.waiting.remove(&self.number);
        waiting_entry.ok_or(HandshakeError::TooManyHandshakes)?;
        state.working += 1;
        self.working = true;
        Ok(())
    }

    /// Call when the handshake waits for the client again: it can be evicted.
    pub fn mark_waiting_for_client(&mut self) {
        let mut state = self.handshakes.0.state.lock();
        if std::mem::take(&mut self.working) {
            state.working -= 1;
            state.waiting.insert(self.number, self.evict.clone());
        }
        // A new handshake that waits for a slot can evict this one now.
        self.handshakes.0.freed.notify_one();
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        let mut state = self.handshakes.0.state.lock();
        match self.working {
            true => state.working -= 1,
            false => drop(state.waiting.remove(&self.number)),
        }
        self.handshakes.0.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn is_ready_now(future: impl Future) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        pin!(future).poll(&mut context).is_ready()
    }

    #[test]
    fn the_oldest_handshake_that_waits_for_its_client_is_evicted() {
        let handshakes = HandshakeLimiter::default();
        let acquire = || handshakes.try_acquire();
        let mut open: Vec<_> = (0..HANDSHAKES_MAX).filter_map(|_| acquire()).collect();
        assert_eq!(open.len(), HANDSHAKES_MAX);
        open[0].start_work().unwrap();
        let newest = acquire().unwrap();
        assert!(!is_ready_now(open[0].evicted()) && !is_ready_now(open[2].evicted()));
        assert!(is_ready_now(open[1].evicted()));
        assert_eq!(open[1].start_work(), Err(HandshakeError::TooManyHandshakes));
        drop((open, newest));
        let state = handshakes.0.state.lock();
        assert_eq!((state.working, state.waiting.len()), (0, 0));
    }

    #[test]
    fn a_new_handshake_waits_while_all_others_are_working() {
        let handshakes = HandshakeLimiter::default();
        let acquire = |_| handshakes.try_acquire().unwrap();
        let mut open: Vec<_> = (0..HANDSHAKES_MAX).map(acquire).collect();
        open.iter_mut().for_each(|slot| slot.start_work().unwrap());
        let mut newcomer = pin!(handshakes.acquire());
        let mut context = Context::from_waker(Waker::noop());
        assert!(newcomer.as_mut().poll(&mut context).is_pending());
        open.pop();
        assert!(newcomer.as_mut().poll(&mut context).is_ready());
    }
}
