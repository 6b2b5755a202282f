//! The formula that divides the limit.

use std::sync::atomic::Ordering::Relaxed;

use super::Memory;

/// The memory of a connection with TLS, as measured.
pub const CONNECTION_BYTES: usize = 60 << 10;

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

/// The first six numbers add up to the limit, unless the member is too small for its data.
#[derive(Clone, Copy, Debug, Default)]
pub struct Division {
    /// For the kernel, the program and the errors of estimates.
    pub margin: usize,
    pub fixed: usize,
    /// The index, connections, streams, watches and calls that wait.
    pub resident: usize,
    /// What is measured, but not counted.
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
        let (kept, in_transit) = (inner.resident.used(), inner.in_transit.load(Relaxed));
        let of_connections = usage.connections * CONNECTION_BYTES;
        let resident = usage.index + of_connections + kept;
        let counted = usage.database + usage.caches + resident + in_transit;
        let unexplained = usage.measured.saturating_sub(counted);
        let margin = limit / 10;
        let left = limit.saturating_sub(margin + usage.fixed + resident + unexplained);

        // The next waiter gets room, however large it is. A store can use three quarters of a pool.
        let lane = limit / 16;
        let transit_min = 2 * lane + inner.queue.next_amount().unwrap_or(0) / 3 * 4;
        let for_caches = left.saturating_sub(transit_min + in_transit + in_transit / 2);
        let percent = (for_caches.saturating_mul(100) / usage.full_caches.max(1))
            .min(inner.cache_percent.load(Relaxed) + CACHE_PERCENT_STEP)
            .clamp(CACHE_PERCENT_MIN, 100);
        let caches = usage.full_caches.saturating_mul(percent) / 100;
        let transit = left.saturating_sub(caches).max(transit_min);

        // Refusals depend only on what is counted. So they do not come and go with the load.
        let for_clients = (limit / 16 * 9).saturating_sub(usage.index).max(2 * lane);
        let for_connections = (for_clients / 8 * 7).saturating_sub(kept).max(lane);
        let grant_max = (limit / 3 * 2).saturating_sub(resident + usage.index / 2);
        let division = Division {
            margin,
            fixed: usage.fixed,
            resident,
            unexplained,
            caches,
            transit,
            grant_max: grant_max.max(2 * lane),
            connections_max: for_connections / CONNECTION_BYTES,
        };
        *inner.division.lock() = division;
        inner.limit.store(limit, Relaxed);
        inner.cache_percent.store(percent, Relaxed);
        inner.transit.store(transit, Relaxed);
        let for_grants = for_clients.saturating_sub(of_connections);
        inner.resident.resize(for_grants.max(for_clients / 8));
        inner.lane.resize(lane);
        inner.queue.resize(transit - lane);
        division
    }
}
