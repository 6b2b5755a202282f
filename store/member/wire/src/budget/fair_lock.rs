//! A lock whose waiting connections are grouped by the network that they come from. The networks take
//! turns, and a network with more connections does not get more turns. So a client with thousands of
//! connections cannot block others.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The host or network that a connection comes from. `None` for unix sockets.
pub type Network = Option<IpAddr>;

/// Clones share the lock.
#[derive(Clone, Default)]
pub struct FairLock(Arc<Mutex<Waiters>>);

#[derive(Default)]
struct Waiters {
    locked: bool,
    networks: VecDeque<(Network, VecDeque<oneshot::Sender<FairLockGuard>>)>,
}

/// Holds the lock. Dropping it passes the lock to the next connection.
pub struct FairLockGuard(Option<FairLock>);

impl FairLock {
    pub fn is_unlocked(&self) -> bool {
        !self.0.lock().locked
    }

    /// Waits for the lock.
    pub async fn lock(&self, network: Network) -> FairLockGuard {
        let receiver = {
            let mut waiters = self.0.lock();
            if !waiters.locked {
                waiters.locked = true;
                return FairLockGuard(Some(self.clone()));
            }
            waiters.add(network)
        };
        // Receiving fails only if the lock itself was dropped.
        receiver.await.unwrap_or(FairLockGuard(None))
    }
}

impl Waiters {
    fn add(&mut self, network: Network) -> oneshot::Receiver<FairLockGuard> {
        let (sender, receiver) = oneshot::channel();
        match self
            .networks
            .iter_mut()
            .find(|(known, _)| *known == network)
        {
            Some((_, waiters)) => waiters.push_back(sender),
            None => self.networks.push_back((network, VecDeque::from([sender]))),
        }
        receiver
    }

    fn next(&mut self) -> Option<oneshot::Sender<FairLockGuard>> {
        let (network, mut waiters) = self.networks.pop_front()?;
        let next = waiters.pop_front();
        if !waiters.is_empty() {
            self.networks.push_back((network, waiters));
        }
        next
    }
}

impl Drop for FairLockGuard {
    fn drop(&mut self) {
        let Some(lock) = self.0.take() else { return };
        loop {
            let mut waiters = lock.0.lock();
            let Some(next) = waiters.next() else {
                waiters.locked = false;
                return;
            };
            drop(waiters);
            // If the next connection stopped waiting, `send` returns the guard, and the loop tries another.
            match next.send(FairLockGuard(Some(lock.clone()))) {
                Ok(()) => return,
                Err(mut guard) => drop(guard.0.take()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::BoxFuture;

    use super::*;

    fn start_waiting(lock: &FairLock, host: u8) -> BoxFuture<'static, FairLockGuard> {
        let lock = lock.clone();
        let mut waiting = async move { lock.lock(Some([10, 0, 0, host].into())).await }.boxed();
        assert!((&mut waiting).now_or_never().is_none());
        waiting
    }

    #[test]
    fn networks_take_turns() {
        let lock = FairLock::default();
        let first_guard = lock.lock(None).now_or_never().unwrap();
        let mut host_1_waiters: Vec<_> = (0..100).map(|_| start_waiting(&lock, 1)).collect();
        let mut host_2_waiter = start_waiting(&lock, 2);
        drop(first_guard);
        let host_1_guard = (&mut host_1_waiters[0]).now_or_never().unwrap();
        assert!((&mut host_2_waiter).now_or_never().is_none());
        drop(host_1_guard);
        let host_2_guard = (&mut host_2_waiter).now_or_never().unwrap();
        // Connections that stopped waiting do not block the others.
        let last_waiter = host_1_waiters.pop().unwrap();
        drop(host_2_guard);
        drop(host_1_waiters);
        assert!(last_waiter.now_or_never().is_some());
        assert!(lock.lock(None).now_or_never().is_some());
    }
}
