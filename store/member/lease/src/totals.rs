//! Counters of lease operations since the start of the process, for metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Number of TTL buckets. Their upper limits are 1, 2, 4 seconds and so on. The last limit is about
/// three months (as in etcd).
pub const TTL_BUCKETS: usize = 24;

#[derive(Debug, Default)]
pub struct Totals {
    /// Granted and revoked leases are counted by every member.
    pub granted: AtomicU64,
    pub revoked: AtomicU64,
    /// Renewed and expired leases are counted only by the leader.
    pub renewed: AtomicU64,
    pub expired: AtomicU64,
    /// Sum of all granted TTLs in seconds.
    pub ttl_seconds: AtomicU64,
    /// Number of grants per TTL bucket. A TTL above the limit of the last bucket is in no bucket.
    pub ttl_buckets: [AtomicU64; TTL_BUCKETS],
}

impl Totals {
    pub(crate) fn count_grant(&self, seconds: u64) {
        self.granted.fetch_add(1, Relaxed);
        self.ttl_seconds.fetch_add(seconds, Relaxed);
        // The smallest power of two that is at least the TTL.
        let bucket = seconds.max(1).next_power_of_two().trailing_zeros();
        if let Some(count) = self.ttl_buckets.get(bucket as usize) {
            count.fetch_add(1, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_is_counted_in_the_smallest_bucket_that_fits() {
        let totals = Totals::default();
        for seconds in [0, 1, 2, 3, 4, 5, 1 << 23, (1 << 23) + 1, 1 << 60] {
            totals.count_grant(seconds);
        }
        let buckets = totals
            .ttl_buckets
            .each_ref()
            .map(|count| count.load(Relaxed));
        assert_eq!(buckets[..5], [2, 1, 2, 1, 0]);
        assert_eq!((buckets[23], totals.granted.load(Relaxed)), (1, 9));
    }
}
