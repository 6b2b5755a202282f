//! Takes memory from the budget, in the name of an owner.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::timeout;

use super::Memory;
use crate::{FairPool, Owner, Permit, Rank};

/// This much needs no grant: it is a part of the memory of its call or stream.
pub const SHORT_BYTES: usize = 8 << 10;

/// How often a waiter tries the lane.
const LANE_INTERVAL: Duration = Duration::from_millis(100);

/// Counts one use of one owner, such as the responses of a store. Clones share the count.
#[derive(Clone)]
pub struct Account(Arc<Holdings>);

struct Holdings {
    memory: Memory,
    owner: Owner,
    kind: Kind,
    bytes: AtomicUsize,
}

/// Decides how an account may use the lane.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Not while many earlier requests wait for more memory. These have freed their grants, but not their bytes.
    Requests,
    /// Only half of it, because slow clients can hold this memory, and the watchdog cannot take it.
    Responses,
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Queue,
    Lane,
    Kept,
    Aside,
}

impl Place {
    fn is_transit(self) -> bool {
        matches!(self, Place::Queue | Place::Lane)
    }
}

/// Dropping it gives the memory back.
#[must_use]
pub struct Grant {
    account: Account,
    place: Place,
    permit: Permit,
    /// What the account knows of `permit`.
    bytes: usize,
}

impl Account {
    pub fn new(memory: &Memory, owner: Owner) -> Account {
        Account::of_kind(memory, owner, Kind::Other)
    }

    pub fn of_kind(memory: &Memory, owner: Owner, kind: Kind) -> Account {
        Account(Arc::new(Holdings {
            memory: memory.clone(),
            owner,
            kind,
            bytes: AtomicUsize::default(),
        }))
    }

    pub fn memory(&self) -> &Memory {
        &self.0.memory
    }

    pub fn owner(&self) -> Owner {
        self.0.owner
    }

    /// The sum of all grants.
    pub fn bytes(&self) -> usize {
        self.0.bytes.load(Relaxed)
    }

    /// The most that one grant may ask for.
    pub fn grant_max(&self) -> usize {
        let memory = self.memory();
        let of_member = memory.plan().grant_max;
        match self.owner() {
            Owner::Host => of_member,
            Owner::Store(_) => {
                FairPool::part_of_stores(of_member).min(memory.shares().store_grant_max())
            }
        }
    }

    /// What all that can choose their size may still take. Half of the memory is left to those that cannot choose.
    pub fn spare_bytes(&self) -> usize {
        let inner = &self.memory().0;
        let half = inner.transit.load(Relaxed) / 2;
        let of_all = half.saturating_sub(inner.in_transit.load(Relaxed));
        match self.owner() {
            Owner::Host => of_all,
            Owner::Store(_) => of_all.min((half / 4).saturating_sub(self.bytes())),
        }
    }

    /// A grant for nothing, which can grow.
    pub fn grant(&self) -> Grant {
        Grant {
            account: self.clone(),
            place: Place::Queue,
            permit: self.memory().0.queue.empty_permit(self.owner()),
            bytes: 0,
        }
    }

    /// Waits for memory in transit. The caller must hold no other such grant, no lock and no thread.
    pub async fn take(&self, bytes: usize, rank: Rank) -> Grant {
        let mut grant = self.grant();
        grant.wait_for(bytes, rank, 0).await;
        grant
    }
}

impl Grant {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_in_transit(&self) -> bool {
        self.place.is_transit() && self.bytes > 0
    }

    /// Changes the grant to this much memory in transit, if that needs no wait. Such a grant can always shrink.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        if bytes <= self.bytes && self.place.is_transit() {
            self.overdraw(bytes);
            return true;
        }
        self.try_in(Place::Queue, bytes, 0) || self.try_lane(bytes)
    }

    /// Like [`Grant::try_resize`], for work that can do without.
    pub fn try_spare(&mut self, bytes: usize) -> bool {
        bytes <= self.account.spare_bytes() && self.try_in(Place::Queue, bytes, 0)
    }

    /// In the lane, each grant leaves as much as it takes. So a smaller one always fits.
    fn try_lane(&mut self, bytes: usize) -> bool {
        let inner = &self.account.memory().0;
        let size = inner.lane.size();
        match self.account.0.kind {
            Kind::Requests if inner.growing.used() > size => false,
            Kind::Responses => self.try_in(Place::Lane, bytes, bytes + size / 2),
            Kind::Requests | Kind::Other => self.try_in(Place::Lane, bytes, bytes),
        }
    }

    /// Changes the grant to resident memory, for a call or a reader that waits.
    pub fn try_set_aside(&mut self, bytes: usize) -> bool {
        self.try_in(Place::Aside, bytes, 0)
    }

    /// Like [`Grant::try_set_aside`], for something that can stay for ever. It has its own pool, so leaks refuse no call.
    pub fn try_keep(&mut self, bytes: usize) -> bool {
        self.try_in(Place::Kept, bytes, 0)
    }

    /// Like [`Grant::try_keep`], for a small part of something that was admitted already.
    pub fn keep_anyway(&mut self, bytes: usize) {
        let mut permit = self
            .account
            .memory()
            .0
            .kept
            .empty_permit(self.account.owner());
        permit.overdraw(bytes);
        self.replace(Place::Kept, permit);
    }

    /// Like [`Grant::try_set_aside`], for something that can also stay in transit. It leaves room for all that cannot.
    pub fn try_step_aside(&mut self, bytes: usize) -> bool {
        let reserve = self.account.memory().0.aside.size() / 2;
        self.try_in(Place::Aside, bytes, reserve)
    }

    /// Like [`Grant::try_resize`], but it waits. Meanwhile the grant is `kept` bytes of resident memory.
    ///
    /// [`Account::grant_max`] can fall during the wait. A caller that can give up must look at it again.
    pub async fn wait_for(&mut self, bytes: usize, rank: Rank, kept: usize) {
        if self.try_resize(bytes) {
            return;
        }
        let (memory, owner) = (self.account.memory().clone(), self.account.owner());
        let mut asked = bytes.min(self.account.grant_max());
        let mut queued = pin!(memory.0.queue.enqueue(owner, asked, rank));
        let [mut aside, mut growing] =
            [&memory.0.aside, &memory.0.growing].map(|pool| pool.empty_permit(owner));
        growing.overdraw(kept);
        aside.overdraw(kept);
        self.replace(Place::Aside, aside);
        while !self.try_lane(bytes) {
            if let Ok(permit) = timeout(LANE_INTERVAL, &mut queued).await {
                self.replace(Place::Queue, permit);
                return self.overdraw(bytes);
            }
            // Otherwise it would wait for ever, and all others behind it.
            if asked > self.account.grant_max() {
                asked = self.account.grant_max();
                queued.set(memory.0.queue.enqueue(owner, asked, Rank::First));
            }
        }
    }

    /// Counts memory that is in use already, even if the budget has none left.
    pub fn overdraw(&mut self, bytes: usize) {
        self.permit.overdraw(bytes);
        self.count(self.place, bytes);
    }

    /// Another grant from the same pool, for memory that is in use already.
    pub fn sibling(&self, bytes: usize) -> Grant {
        let mut grant = Grant {
            account: self.account.clone(),
            place: self.place,
            permit: self.permit.sibling(),
            bytes: 0,
        };
        grant.overdraw(bytes);
        grant
    }

    /// Moves up to this many bytes to another grant.
    pub fn split_off(&mut self, bytes: usize) -> Grant {
        let part = self.sibling(bytes.min(self.bytes));
        self.overdraw(self.bytes - part.bytes);
        part
    }

    /// `account` must have the same owner.
    pub fn move_to(mut self, account: &Account) -> Grant {
        self.count(self.place, 0);
        self.account = account.clone();
        self.count(self.place, self.permit.amount());
        self
    }

    fn try_in(&mut self, place: Place, bytes: usize, reserve: usize) -> bool {
        let more = bytes.saturating_sub(if place == self.place { self.bytes } else { 0 });
        let memory = self.account.memory();
        let has_room = match place {
            Place::Queue | Place::Lane => true,
            Place::Kept => memory.has_room(|held| held.kept += more),
            Place::Aside => memory.has_room(|held| held.aside += more),
        };
        if !has_room {
            return false;
        }
        if place == self.place {
            let fits = self.permit.try_grow(bytes, reserve);
            self.count(place, self.permit.amount());
            return fits;
        }
        let inner = &self.account.memory().0;
        let pool = match place {
            Place::Queue => &inner.queue,
            Place::Lane => &inner.lane,
            Place::Kept => &inner.kept,
            Place::Aside => &inner.aside,
        };
        let mut permit = pool.empty_permit(self.account.owner());
        let fits = permit.try_grow(bytes, reserve);
        if fits {
            self.replace(place, permit);
        }
        fits
    }

    fn replace(&mut self, place: Place, permit: Permit) {
        self.count(place, permit.amount());
        self.permit = permit;
    }

    fn count(&mut self, place: Place, bytes: usize) {
        let change = |sum: &AtomicUsize, from: usize, to: usize| {
            if from != to {
                sum.fetch_add(to.wrapping_sub(from), Relaxed);
            }
        };
        let inner = &*self.account.memory().0;
        let sum_of = |place| match place {
            Place::Queue | Place::Lane => &inner.in_transit,
            Place::Kept => &inner.resident.kept,
            Place::Aside => &inner.resident.aside,
        };
        change(&self.account.0.bytes, self.bytes, bytes);
        if place == self.place {
            change(sum_of(place), self.bytes, bytes);
        } else {
            change(sum_of(place), 0, bytes);
            change(sum_of(self.place), self.bytes, 0);
        }
        (self.place, self.bytes) = (place, bytes);
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.count(self.place, 0);
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Grant({})", self.bytes)
    }
}
