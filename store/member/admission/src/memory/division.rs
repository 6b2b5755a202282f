//! The formula that divides the limit.

use std::sync::atomic::Ordering::Relaxed;

use super::Memory;

/// The memory of a connection with TLS and without a stream, as measured.
pub const CONNECTION_BYTES: usize = 40 << 10;

/// A burst causes this much memory that nobody counts, sooner than the next division can measure it.
const UNEXPLAINED_UNDER_LOAD: usize = 32 << 20;

/// A cache never shrinks below this share of its full size.
const CACHE_PERCENT_MIN: usize = 25;
/// Caches grow back slowly, so that a load that comes in waves does not fill and empty them each time.
const CACHE_PERCENT_STEP: usize = 2;

/// What the member uses apart from its grants. All numbers but `connections` are bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub limit: usize,
    /// The anonymous memory of the process, and that of its sockets.
    pub measured: usize,
    pub index: usize,
    pub connections: usize,
    /// What RocksDB uses now, and what it and the queues of the log can use.
    pub database: usize,
    pub fixed: usize,
    /// What the caches use now, and their full size.
    pub caches: usize,
    pub full_caches: usize,
}

/// The first six numbers add up to the limit, unless the caches and the memory in transit are at their minimum.
#[derive(Clone, Copy, Debug, Default)]
pub struct Division {
    /// For the kernel, the program and the errors of estimates.
    pub margin: usize,
    pub fixed: usize,
    /// The index, connections, streams, watches and calls that wait.
    pub resident: usize,
    /// What is measured but not counted, or what a burst would make of it.
    pub unexplained: usize,
    pub caches: usize,
    pub transit: usize,
    /// The most memory of one response.
    pub grant_max: usize,
    pub connections_max: usize,
}

impl Memory {
    /// Resizes the pools, and sets the result of [`Memory::cache_bytes`].
    pub fn divide(&self, usage: Usage) -> Division {
        let (inner, limit) = (&*self.0, usage.limit);
        let (kept, aside) = (inner.kept.used(), inner.aside.used());
        let in_transit = inner.in_transit.load(Relaxed);
        let of_connections = usage.connections * CONNECTION_BYTES;
        let resident = usage.index + of_connections + kept + aside;
        let counted = usage.database + usage.caches + resident + in_transit;
        let under_load = UNEXPLAINED_UNDER_LOAD.min(limit / 8);
        let unexplained = usage.measured.saturating_sub(counted).max(under_load);
        let margin = limit / 10;
        let left = limit.saturating_sub(margin + usage.fixed + resident + unexplained);

        // A final refusal depends only on memory that lasts.
        let lane = limit / 16;
        let lasting = usage.index + usage.index / 2 + of_connections + kept;
        let grant_max = (limit / 3 * 2).saturating_sub(lasting).max(2 * lane);
        // The next waiter gets room, however large it is, unless waiting calls have that memory. A store can use three quarters of a pool.
        let has_room = |next: &usize| aside <= 3 * lane || next + aside <= grant_max;
        let next = inner.queue.next_amount().filter(has_room).unwrap_or(0);
        let transit_min = 2 * lane + next + (next / 3).min(lane);
        let for_caches = left.saturating_sub(transit_min + in_transit + in_transit / 2);
        let percent = (for_caches.saturating_mul(100) / usage.full_caches.max(1))
            .min(inner.cache_percent.load(Relaxed) + CACHE_PERCENT_STEP)
            .clamp(CACHE_PERCENT_MIN, 100);
        let caches = usage.full_caches.saturating_mul(percent) / 100;
        let transit = left.saturating_sub(caches).max(transit_min);

        let for_clients = (limit / 16 * 9).saturating_sub(usage.index).max(2 * lane);
        // What lasts leaves an eighth to calls. Connections leave some room for streams, and the other way round.
        let for_lasting = for_clients / 8 * 7;
        let for_connections = for_lasting.saturating_sub(kept.max(lane / 2)).max(lane / 2);
        let for_kept = for_lasting.saturating_sub(of_connections).max(lane / 2);
        // Calls get more than three lanes only if that memory is not in transit already.
        let unused = (left + aside)
            .saturating_sub(in_transit)
            .clamp(3 * lane, 6 * lane);
        let for_aside = for_clients
            .saturating_sub(of_connections + kept)
            .min(unused);
        let division = Division {
            margin,
            fixed: usage.fixed,
            resident,
            unexplained,
            caches,
            transit,
            grant_max,
            connections_max: for_connections / CONNECTION_BYTES,
        };
        *inner.division.lock() = division;
        inner.limit.store(limit, Relaxed);
        inner.cache_percent.store(percent, Relaxed);
        inner.transit.store(transit, Relaxed);
        inner.kept.resize(for_kept);
        inner.aside.resize(for_aside.max(for_clients / 8));
        inner.lane.resize(lane);
        inner.queue.resize(transit - lane);
        division
    }
}
