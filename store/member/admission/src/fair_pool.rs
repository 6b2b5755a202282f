//! Something that the stores of a member share, such as memory or threads. No store can take all of it.
//!
//! The host may use the whole pool, and the stores together three quarters. A store gets more only while it holds no more than
//! then stays free of that part. So no setting depends on the number of stores.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use mainstay_ids::StoreId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// In whose name something is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Owner {
    /// The clients of the default store.
    Host,
    Store(StoreId),
}

/// The place of a waiter in the queue of its owner.
#[derive(Clone, Copy, Debug)]
pub enum Rank {
    First,
    /// Later waiters can go first until they have taken this much. So a large waiter lets small ones pass, but cannot starve.
    After(usize),
}

/// The rank of a waiter, and its number.
type Ticket = (u64, u64);

/// Clones share the pool.
#[derive(Clone)]
pub struct FairPool(Arc<Mutex<State>>);

struct State {
    size: usize,
    store_max: usize,
    used: usize,
    held: HashMap<Owner, usize>,
    waiting: HashMap<Owner, BTreeMap<Ticket, Waiter>>,
    next_number: u64,
    /// The sum of all that waiters have got.
    served: u64,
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
    ticket: Option<Ticket>,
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
            served: 0,
        })))
    }

    /// What the additional stores together may use of a pool of this size.
    pub fn part_of_stores(size: usize) -> usize {
        (size - size.div_ceil(4)).max(1)
    }

    pub fn size(&self) -> usize {
        self.0.lock().size
    }

    /// Existing permits stay valid.
    pub fn resize(&self, size: usize) {
        let mut state = self.0.lock();
        state.size = size;
        state.serve_waiters();
    }

    /// The size of an idle pool that serves the next waiter of any owner.
    pub fn next_size(&self) -> Option<usize> {
        let state = self.0.lock();
        let size_for = |(owner, _, amount): (Owner, Ticket, usize)| match owner {
            Owner::Host => amount,
            Owner::Store(_) => amount + amount.div_ceil(3),
        };
        state.heads().map(size_for).max()
    }

    /// Whether somebody waits who has not used up its own share.
    pub fn is_contended(&self) -> bool {
        self.0.lock().next_waiter().is_some()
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
            ticket: None,
        }
    }

    /// `None` if it would have to wait.
    pub fn try_take(&self, owner: Owner, amount: usize) -> Option<Permit> {
        let mut permit = self.empty_permit(owner);
        permit.try_resize(amount).then_some(permit)
    }

    /// Waits behind the earlier requests of this owner. The owner that holds least is served first.
    pub async fn take(&self, owner: Owner, amount: usize) -> Permit {
        self.enqueue(owner, amount, Rank::After(0)).await
    }

    /// Like [`FairPool::take`], but the waiter has its place before the result is awaited.
    pub fn enqueue(
        &self,
        owner: Owner,
        amount: usize,
        rank: Rank,
    ) -> impl Future<Output = Permit> + use<> {
        let mut permit = self.empty_permit(owner);
        let granted = (!permit.try_grow(amount, 0)).then(|| {
            let (granted, receiver) = oneshot::channel();
            let mut state = self.0.lock();
            let ticket = match rank {
                Rank::First => (0, state.next_number),
                Rank::After(others) => (state.served + others as u64, state.next_number),
            };
            state.next_number += 1;
            let queue = state.waiting.entry(owner).or_default();
            queue.insert(ticket, Waiter { amount, granted });
            (permit.amount, permit.ticket) = (amount, Some(ticket));
            state.serve_waiters();
            receiver
        });
        async move {
            if let Some(granted) = granted {
                // The sender is dropped unused only together with the permit.
                let _ = granted.await;
            }
            permit.ticket = None;
            permit
        }
    }
}

impl State {
    fn held_by(&self, owner: Owner) -> usize {
        self.held.get(&owner).copied().unwrap_or(0)
    }

    /// Whether an item of this owner may grow from `from` to `to`.
    fn fits(&self, owner: Owner, from: usize, to: usize) -> bool {
        self.fits_into(self.size.saturating_sub(self.used), owner, from, to)
    }

    fn fits_into(&self, free: usize, owner: Owner, from: usize, to: usize) -> bool {
        let (others, more) = (self.held_by(owner) - from, to - from);
        if owner == Owner::Host {
            // Even a pool of one thread has one for the host.
            return more <= free || (others == 0 && to == 1);
        }
        let of_stores = self.used - self.held_by(Owner::Host);
        let part = FairPool::part_of_stores(self.size);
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

    fn leave_queue(&mut self, owner: Owner, ticket: Ticket) -> Option<Waiter> {
        let queue = self.waiting.get_mut(&owner)?;
        let waiter = queue.remove(&ticket);
        if queue.is_empty() {
            self.waiting.remove(&owner);
        }
        waiter
    }

    /// The first waiter of each owner, with its amount.
    fn heads(&self) -> impl Iterator<Item = (Owner, Ticket, usize)> {
        self.waiting.iter().filter_map(|(owner, queue)| {
            let (ticket, waiter) = queue.first_key_value()?;
            Some((*owner, *ticket, waiter.amount))
        })
    }

    /// This waiter collects what becomes free. A store that has used up its share keeps nobody waiting.
    fn next_waiter(&self) -> Option<(Owner, Ticket, usize)> {
        self.heads()
            .filter(|(owner, _, amount)| self.fits_into(usize::MAX, *owner, 0, *amount))
            .min_by_key(|(owner, ticket, _)| (self.held_by(*owner), *owner != Owner::Host, *ticket))
    }

    fn serve_waiters(&mut self) {
        while let Some((owner, ticket, amount)) = self.next_waiter()
            && self.fits(owner, 0, amount)
            && let Some(waiter) = self.leave_queue(owner, ticket)
        {
            self.change(owner, 0, amount);
            self.served += amount as u64;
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
        self.resize_if(amount, |state, owner, from| state.fits(owner, from, amount))
    }

    /// Like [`Permit::try_resize`], but it passes no waiter, and `reserve` must fit too.
    pub fn try_grow(&mut self, amount: usize, reserve: usize) -> bool {
        self.resize_if(amount, |state, owner, from| {
            !state.waiting.contains_key(&owner)
                && state.next_waiter().is_none()
                && state.fits(owner, from, amount.saturating_add(reserve))
        })
    }

    /// For something that is in use already. The pool may then be above its size.
    pub fn overdraw(&mut self, amount: usize) {
        self.resize_if(amount, |_, _, _| true);
    }

    /// A permit for nothing, from the same pool.
    pub fn sibling(&self) -> Permit {
        self.pool.empty_permit(self.owner)
    }

    fn resize_if(
        &mut self,
        amount: usize,
        may_grow: impl Fn(&State, Owner, usize) -> bool,
    ) -> bool {
        let before = self.amount;
        if amount == before {
            return true;
        }
        let mut state = self.pool.0.lock();
        if amount > before && !may_grow(&state, self.owner, before) {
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
        if self.amount == 0 && self.ticket.is_none() {
            return;
        }
        let mut state = self.pool.0.lock();
        let queued = self
            .ticket
            .and_then(|ticket| state.leave_queue(self.owner, ticket));
        if queued.is_none() {
            state.change(self.owner, self.amount, 0);
        }
        state.serve_waiters();
    }
}

#[cfg(test)]
mod tests;
