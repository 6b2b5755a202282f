//! The one memory budget of a member. `docs/internals/memory.md` explains it.
//!
//! Whatever a client makes the member hold is a [`Grant`] of an [`Account`]. [`Shares`] names the fractions of the limit,
//! and `plan.rs` decides how much there is to grant.

mod backlog;
mod division;
mod grant;
mod lasting;
mod plan;
mod shares;
#[cfg(test)]
mod tests;
mod watchdog;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use self::backlog::Unmeasured;
pub use self::backlog::{Backlog, SOCKET_BYTES, Sent, Unsent};
pub use self::division::{CacheSizes, Counted, Observed};
use self::division::{Division, Resident};
pub use self::grant::{Account, Grant, Kind, SHORT_BYTES};
pub use self::lasting::{BookedConnection, CONNECTION_BYTES};
pub use self::plan::Plan;
pub use self::shares::Shares;
use self::watchdog::Watchdog;
pub use self::watchdog::{Loan, Rereadable};
use crate::{FairPool, Owner};

/// How often the member calls [`Memory::divide`] and [`Memory::reclaim`].
pub const INTERVAL: Duration = Duration::from_millis(250);

/// Clones share the budget.
#[derive(Clone)]
pub struct Memory(Arc<Inner>);

struct Inner {
    /// Resident memory for streams and watches, and for calls and readers that wait. A full pool refuses.
    kept: FairPool,
    aside: FairPool,
    /// For requests, responses and events. A full pool makes them wait.
    queue: FairPool,
    /// A part of the memory in transit that has no queue, so that no large waiter stops all others.
    lane: FairPool,
    /// Only counts: the part of `aside` whose owners wait for a larger grant.
    growing: FairPool,
    division: Mutex<Division>,
    resident: Resident,
    /// These five repeat a part of `division`, for readers that must not take a lock.
    limit: AtomicUsize,
    cache_percent: AtomicUsize,
    transit: AtomicUsize,
    clients: AtomicUsize,
    backlog_max: AtomicUsize,
    unmeasured: Unmeasured,
    /// The bytes of all grants of `queue` and `lane`.
    in_transit: AtomicUsize,
    watchdog: Watchdog,
}

impl Memory {
    pub fn new(limit: usize) -> Memory {
        let memory = Memory(Arc::new(Inner {
            kept: FairPool::new(0),
            aside: FairPool::new(0),
            queue: FairPool::new(0),
            lane: FairPool::new(0),
            growing: FairPool::new(0),
            division: Mutex::default(),
            limit: AtomicUsize::default(),
            cache_percent: 100.into(),
            transit: AtomicUsize::default(),
            resident: Resident::default(),
            clients: AtomicUsize::default(),
            backlog_max: AtomicUsize::default(),
            unmeasured: Unmeasured::default(),
            in_transit: AtomicUsize::default(),
            watchdog: Watchdog::default(),
        }));
        memory.divide_empty(limit);
        memory
    }

    /// For tests, and for tools without clients: more than any machine has.
    pub fn unlimited() -> Memory {
        Memory::new(1 << 46)
    }

    /// The limit of the member, or without one the memory of its machine.
    pub fn limit(&self) -> usize {
        self.0.limit.load(Relaxed)
    }

    /// The part of [`Plan::transit`] that is granted.
    pub fn in_transit(&self) -> usize {
        self.0.in_transit.load(Relaxed)
    }

    pub fn plan(&self) -> Plan {
        self.0.division.lock().plan
    }

    #[inline]
    pub fn shares(&self) -> Shares {
        Shares::of(self.limit())
    }

    /// The present size of a cache that has `full` bytes while there is enough memory.
    pub fn cache_bytes(&self, full: usize) -> usize {
        full.saturating_mul(self.0.cache_percent.load(Relaxed)) / 100
    }

    pub fn has_waiter(&self) -> bool {
        self.0.queue.next_size().is_some()
    }

    /// Whether somebody waits for memory that this owner holds.
    pub fn is_needed_from(&self, owner: Owner) -> bool {
        let Inner { queue, lane, .. } = &*self.0;
        queue.is_blocked_by(owner) || (queue.is_contended() && lane.held_by(owner) > 0)
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plan().fmt(f)
    }
}
