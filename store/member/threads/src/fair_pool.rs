//! Something that the stores of a member share, such as memory or threads. No store can take all of it.
//!
//! The host may use the whole pool, and the stores together three quarters. A store gets more only while it holds no more than
//! then stays free of that part. So no setting depends on the number of stores.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// In whose name something is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Owner {
    /// The clients of the default store.
    Host,
    Store(u64),
}

/// Clones share the pool.
#[derive(Clone)]
pub struct FairPool(Arc<Mutex<State>>);

struct State {
    size: usize,
    store_max: usize,
    used: usize,
    held: HashMap<Owner, usize>,
    /// The waiters of each owner, by their number.
    waiting: HashMap<Owner, BTreeMap<u64, Waiter>>,
    next_number: u64,
}

struct Waiter {
    amount: usize,
    granted: oneshot::Sender<()>,
}

/// A part of a pool. Dropping it gives the part back.
#[must_use]
pub struct Permit {
    pool: FairPool,
    owner: Owner,
    amount: usize,
    /// Set while the permit is in the queue.
    number: Option<u64>,
}

impl FairPool {
    pub fn new(size: usize) -> FairPool {
        FairPool::with_store_max(size, usize::MAX)
    }

    /// A pool of which no store holds more than `store_max`.
    pub fn with_store_max(size: usize, store_max: usize) -> FairPool {
        FairPool(Arc::new(Mutex::new(State {
            size,
            store_max,
            used: 0,
            held: HashMap::new(),
            waiting: HashMap::new(),
            next_number: 0,
        })))
    }

    pub fn size(&self) -> usize {
        self.0.lock().size
    }

    pub fn used(&self) -> usize {
        self.0.lock().used
    }

    pub fn held_by(&self, owner: Owner) -> usize {
        self.0.lock().held_by(owner)
    }

    /// Whether somebody waits for what this owner holds: itself, or an owner that holds less.
    pub fn is_blocked_by(&self, owner: Owner) -> bool {
        let state = self.0.lock();
        let held = state.held_by(owner);
        held > 0
            && state
                .waiting
                .keys()
                .any(|waiter| state.held_by(*waiter) <= held)
    }

    /// A permit for nothing, which can [grow](Permit::try_resize).
    pub fn empty_permit(&self, owner: Owner) -> Permit {
        Permit {
            pool: self.clone(),
            owner,
            amount: 0,
            number: None,
        }
    }

    /// `None` if it would have to wait.
    pub fn try_take(&self, owner: Owner, amount: usize) -> Option<Permit> {
        let mut permit = self.empty_permit(owner);
        permit.try_resize(amount).then_some(permit)
    }

    /// Waits behind the earlier requests of this owner. The host is served first, and then the store that holds least.
    /// A store must not ask for more than it can get of an unused pool. The host always gets one item, however large.
    pub async fn take(&self, owner: Owner, amount: usize) -> Permit {
        let mut permit = self.empty_permit(owner);
        let granted = {
            let mut state = self.0.lock();
            permit.amount = amount;
            if !state.waiting.contains_key(&owner) && state.fits(owner, 0, amount) {
                state.change(owner, 0, amount);
                return permit;
            }
            let (granted, receiver) = oneshot::channel();
            let number = state.next_number;
            state.next_number += 1;
            let queue = state.waiting.entry(owner).or_default();
            queue.insert(number, Waiter { amount, granted });
            permit.number = Some(number);
            receiver
        };
        // The sender is dropped unused only together with the permit.
        let _ = granted.await;
        permit.number = None;
        permit
    }
}

impl State {
    fn held_by(&self, owner: Owner) -> usize {
        self.held.get(&owner).copied().unwrap_or(0)
    }

    /// Whether an item of this owner may grow from `from` to `to`.
    fn fits(&self, owner: Owner, from: usize, to: usize) -> bool {
        let (others, more) = (self.held_by(owner) - from, to - from);
        let free = self.size.saturating_sub(self.used);
        if owner == Owner::Host {
            // A large item must not wait until the last small one is gone.
            return more <= free || others == 0 || (to > self.size / 2 && others <= self.size / 8);
        }
        let of_stores = self.used - self.held_by(Owner::Host);
        let part = (self.size - self.size.div_ceil(4)).max(1);
        let left = free.min(part.saturating_sub(of_stores)).checked_sub(more);
        left.is_some_and(|left| others <= left) && others + to <= self.store_max
    }

    fn change(&mut self, owner: Owner, from: usize, to: usize) {
        self.used = self.used - from + to;
        match self.held_by(owner) - from + to {
            0 => self.held.remove(&owner),
            held => self.held.insert(owner, held),
        };
    }

    fn leave_queue(&mut self, owner: Owner, number: u64) -> Option<Waiter> {
        let queue = self.waiting.get_mut(&owner)?;
        let waiter = queue.remove(&number);
        if queue.is_empty() {
            self.waiting.remove(&owner);
        }
        waiter
    }

    fn next_waiter(&self) -> Option<(Owner, u64)> {
        let fitting = self.waiting.iter().filter_map(|(owner, queue)| {
            let (number, waiter) = queue.first_key_value()?;
            self.fits(*owner, 0, waiter.amount)
                .then_some((*owner, *number))
        });
        fitting.min_by_key(|(owner, number)| (*owner != Owner::Host, self.held_by(*owner), *number))
    }

    fn serve_waiters(&mut self) {
        while let Some((owner, number)) = self.next_waiter()
            && let Some(waiter) = self.leave_queue(owner, number)
        {
            self.change(owner, 0, waiter.amount);
            // If the waiter has just given up, its permit gives the amount back.
            let _ = waiter.granted.send(());
        }
    }
}

impl Permit {
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Changes the amount if that needs no wait. A permit can always shrink.
    pub fn try_resize(&mut self, amount: usize) -> bool {
        let (before, mut state) = (self.amount, self.pool.0.lock());
        if amount > before && !state.fits(self.owner, before, amount) {
            return false;
        }
        state.change(self.owner, before, amount);
        self.amount = amount;
        if amount < before {
            state.serve_waiters();
        }
        true
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.amount == 0 && self.number.is_none() {
            return;
        }
        let mut state = self.pool.0.lock();
        let queued = self
            .number
            .and_then(|number| state.leave_queue(self.owner, number));
        if queued.is_none() {
            state.change(self.owner, self.amount, 0);
        }
        state.serve_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    const A: Owner = Owner::Store(1);
    const B: Owner = Owner::Store(2);

    fn poll(future: Pin<&mut impl Future<Output = Permit>>) -> Option<Permit> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(permit) => Some(permit),
            Poll::Pending => None,
        }
    }

    fn take_all(pool: &FairPool, owner: Owner) -> Vec<Permit> {
        std::iter::from_fn(|| poll(pin!(pool.take(owner, 1)))).collect()
    }

    #[test]
    fn each_store_leaves_half_and_all_leave_the_reserve_of_the_host() {
        let pool = FairPool::new(64);
        let held = Vec::from_iter((1..=7).map(|id| take_all(&pool, Owner::Store(id))));
        assert_eq!(
            Vec::from_iter(held.iter().map(Vec::len)),
            [24, 12, 6, 3, 2, 1, 0]
        );
        assert_eq!(take_all(&pool, Owner::Host).len(), 16);
        drop(held);
        assert_eq!(take_all(&pool, Owner::Host).len(), 64);
        assert_eq!(pool.used(), 0);
        assert_eq!(take_all(&FairPool::with_store_max(64, 5), A).len(), 5);
    }

    #[test]
    fn the_host_gets_one_item_of_a_full_pool() {
        let pool = FairPool::new(1);
        let of_store = take_all(&pool, A);
        assert_eq!((of_store.len(), take_all(&pool, Owner::Host).len()), (1, 1));
        assert!(pool.empty_permit(Owner::Host).try_resize(9));
        assert!(!pool.empty_permit(B).try_resize(1));
    }

    #[test]
    fn a_store_that_holds_least_is_next_however_long_another_queue_is() {
        let pool = FairPool::new(4);
        let (mut of_a, _of_c) = (take_all(&pool, A), take_all(&pool, Owner::Store(3)));
        let (mut more_of_a, mut of_b) = (pin!(pool.take(A, 1)), pin!(pool.take(B, 1)));
        assert!(poll(more_of_a.as_mut()).is_none() && poll(of_b.as_mut()).is_none());
        of_a.pop();
        let _of_b = poll(of_b).expect("the turn of B");
        assert!(poll(more_of_a).is_none());
    }

    #[test]
    fn a_waiter_that_gives_up_keeps_nothing() {
        for is_granted in [false, true] {
            let pool = FairPool::with_store_max(100, 10);
            let mut first = poll(pin!(pool.take(A, 5))).unwrap();
            let (mut large, mut small) = (Box::pin(pool.take(A, 10)), pin!(pool.take(A, 1)));
            assert!(poll(large.as_mut()).is_none());
            assert!(poll(small.as_mut()).is_none(), "it must not overtake");
            assert!(first.try_resize(if is_granted { 0 } else { 5 }));
            drop(large);
            drop((poll(small).unwrap(), first));
            assert_eq!(pool.used(), 0);
        }
    }
}
