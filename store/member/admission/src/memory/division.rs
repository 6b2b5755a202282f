//! Reads the counters for the [`plan`], and resizes the pools as it says.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::plan::{Held, Plan, Usage, plan};
use super::shares::{LOG_QUEUES, Shares};
use super::{CONNECTION_BYTES, Memory, SOCKET_BYTES};

/// Caches grow back slowly, so that a load that comes in waves does not fill and empty them each time.
const CACHE_PERCENT_STEP: usize = 2;
/// Measured memory counts as lasting if so many measurements in a row have found it: two seconds under load.
const LASTING_MEASUREMENTS: usize = 8;

/// What the server finds out about its process, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observed {
    pub limit: usize,
    /// The anonymous memory of the process, and that of its sockets.
    pub measured: usize,
    /// The part of `measured` in sockets. Only cgroup v2 counts it.
    pub sockets: usize,
    pub sizes: CacheSizes,
}

/// What the flags and the limit allow, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheSizes {
    pub records: usize,
    pub blocks: usize,
    pub write_buffer: usize,
    /// Above this memory of the index of keys, the member raises NOSPACE.
    pub index_max: Option<u64>,
}

/// What the stores use now, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counted {
    pub index: usize,
    pub write_buffers: usize,
    pub blocks: usize,
    pub tables: usize,
    /// The records and events in the caches, and the full size of the caches of events.
    pub caches: usize,
    pub full_event_caches: usize,
}

/// The last plan, and what it was made from.
#[derive(Default)]
pub(super) struct Division {
    usage: Usage,
    full_caches: usize,
    unexplained: Recent,
    sockets: Recent,
    pub plan: Plan,
}

/// The last measurements of one number.
#[derive(Default)]
struct Recent([usize; LASTING_MEASUREMENTS]);

impl Recent {
    /// Returns the part that has lasted.
    fn record(&mut self, bytes: usize) -> usize {
        self.0.rotate_left(1);
        self.0[LASTING_MEASUREMENTS - 1] = bytes;
        self.0.into_iter().fold(bytes, usize::min)
    }
}

/// The resident memory of clients, by its use.
#[derive(Default)]
pub(super) struct Resident {
    pub connections: AtomicUsize,
    pub kept: AtomicUsize,
    pub aside: AtomicUsize,
    pub backlog: AtomicUsize,
    /// Unread responses without a grant. The plan sees them as unexplained memory.
    pub responses: AtomicUsize,
    /// What has stayed in the sockets of clients, beyond the backlog.
    pub sockets: AtomicUsize,
}

impl Memory {
    /// Call this once in each [`INTERVAL`](super::INTERVAL). Then resize the caches and the write buffers, and close
    /// connections for [`Plan::excess`].
    pub fn divide(&self, observed: Observed, counted: Counted) -> Plan {
        let Observed {
            limit,
            measured,
            sockets,
            sizes,
        } = observed;
        let mut division = self.0.division.lock();
        let resident = &self.0.resident;
        // The control group can also have the sockets of peers and of other programs.
        let of_clients =
            sockets.min(resident.connections.load(Relaxed) / CONNECTION_BYTES * SOCKET_BYTES);
        let unbooked = of_clients.saturating_sub(resident.backlog.load(Relaxed));
        resident
            .sockets
            .store(division.sockets.record(unbooked), Relaxed);
        let (shares, held) = (Shares::of(limit), self.held());
        let database = counted.write_buffers + counted.blocks + counted.tables;
        let clients = held.connections + held.kept + held.aside + held.backlog + self.in_transit();
        let unexplained =
            measured.saturating_sub(database + counted.index + counted.caches + clients);
        let percent = (self.0.cache_percent.load(Relaxed) + CACHE_PERCENT_STEP).min(100);
        division.full_caches = sizes.records + counted.full_event_caches;
        division.usage = Usage {
            limit,
            index: counted.index,
            fixed: counted.blocks.max(sizes.blocks)
                + counted.tables
                + LOG_QUEUES * shares.log_queue(),
            write_buffers: counted.write_buffers,
            write_buffer_max: sizes.write_buffer,
            caches_max: division.full_caches * percent / 100,
            unexplained,
            lasting_unexplained: division.unexplained.record(unexplained),
        };
        let next = plan(&division.usage, &held);
        self.carry_out(&mut division, next);
        self.0.unmeasured.begin_again(&next, shares, unbooked);
        // The last defence against an estimate that is wrong.
        let in_margin = measured.saturating_sub(sockets - of_clients + limit - shares.margin());
        let closable = (held.connections + held.kept).saturating_sub(shares.clients_min());
        Plan {
            excess: next.excess.max(in_margin.min(closable)),
            ..next
        }
    }

    /// The first plan, for a member that uses nothing yet.
    pub(super) fn divide_empty(&self, limit: usize) {
        let mut division = self.0.division.lock();
        division.usage.limit = limit;
        let first = plan(&division.usage, &Held::default());
        self.carry_out(&mut division, first);
    }

    /// Whether the clients may hold more resident memory. `add` adds it. If the present plan has no room, a new plan takes
    /// it from idle transit and from the caches.
    pub(super) fn has_room(&self, add: impl Fn(&mut Held)) -> bool {
        let (mut wanted, shares) = (self.resident(), self.shares());
        let before = wanted.clients(shares);
        add(&mut wanted);
        if wanted.clients(shares) <= before.max(self.0.clients.load(Relaxed)) {
            return true;
        }
        let mut division = self.0.division.lock();
        let mut wanted = self.held();
        add(&mut wanted);
        let next = plan(&division.usage, &wanted);
        let fits = wanted.clients(shares) <= next.clients;
        if fits {
            self.carry_out(&mut division, next);
        }
        fits
    }

    pub(super) fn lasting_bytes(&self) -> usize {
        let held = self.resident();
        held.connections + held.kept
    }

    /// Takes no lock.
    fn resident(&self) -> Held {
        let resident = &self.0.resident;
        Held {
            connections: resident.connections.load(Relaxed) + resident.sockets.load(Relaxed),
            kept: resident.kept.load(Relaxed),
            aside: resident.aside.load(Relaxed),
            backlog: resident.backlog.load(Relaxed),
            ..Held::default()
        }
    }

    fn held(&self) -> Held {
        Held {
            queue: self.0.queue.used(),
            waiter: self.0.queue.next_size().unwrap_or(0),
            ..self.resident()
        }
    }

    fn carry_out(&self, division: &mut Division, plan: Plan) {
        let (inner, limit) = (&*self.0, division.usage.limit);
        let lane = Shares::of(limit).lane();
        let percent = (plan.caches * 100).checked_div(division.full_caches);
        division.plan = plan;
        inner.limit.store(limit, Relaxed);
        inner.cache_percent.store(percent.unwrap_or(100), Relaxed);
        inner.transit.store(plan.transit, Relaxed);
        inner.clients.store(plan.clients, Relaxed);
        inner.backlog_max.store(plan.backlog_max, Relaxed);
        inner.kept.resize(plan.kept_max);
        inner.aside.resize(plan.aside_max);
        inner.lane.resize(lane);
        inner.queue.resize(plan.transit - lane);
    }
}
