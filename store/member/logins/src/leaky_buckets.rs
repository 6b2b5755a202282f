//! Counts recent failures by key in leaky buckets. The number of buckets is limited.
//!
//! Buckets become empty at a constant speed. So levels and amounts are durations. For example, a
//! level of 10 seconds means that the bucket is empty in 10 seconds.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;

/// The time in which a full bucket becomes empty.
pub const WINDOW: Duration = Duration::from_secs(60);

/// If there are too many buckets, empty ones are removed first, then the one with the lowest level.
pub struct LeakyBuckets<K> {
    buckets_max: usize,
    /// The time at which each bucket is empty.
    drained_at: HashMap<K, Instant>,
    /// The same data, sorted by time.
    by_time: BTreeSet<(Instant, K)>,
}

impl<K: Clone + Eq + Hash + Ord> LeakyBuckets<K> {
    pub fn new(buckets_max: usize) -> LeakyBuckets<K> {
        LeakyBuckets {
            buckets_max,
            drained_at: HashMap::new(),
            by_time: BTreeSet::new(),
        }
    }

    /// Adds an amount. Returns false if the bucket is too full.
    pub fn add(&mut self, key: &K, now: Instant, amount: Duration) -> bool {
        let level = self.level(key, now).saturating_add(amount);
        let fits = level <= WINDOW;
        if fits {
            self.set(key, now, level);
        }
        fits
    }

    /// Removes an amount that was added before.
    pub fn subtract(&mut self, key: &K, now: Instant, amount: Duration) {
        let level = self.level(key, now).saturating_sub(amount);
        self.set(key, now, level);
    }

    fn level(&self, key: &K, now: Instant) -> Duration {
        let at = self.drained_at.get(key);
        at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now))
    }

    fn set(&mut self, key: &K, now: Instant, level: Duration) {
        if let Some(at) = self.drained_at.remove(key) {
            self.by_time.remove(&(at, key.clone()));
        }
        if level.is_zero() {
            return;
        }
        while let Some((at, first)) = self.by_time.first().cloned()
            && (at <= now || self.by_time.len() >= self.buckets_max)
        {
            self.by_time.pop_first();
            self.drained_at.remove(&first);
        }
        let at = now + level;
        self.drained_at.insert(key.clone(), at);
        self.by_time.insert((at, key.clone()));
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        assert_eq!(self.by_time.len(), self.drained_at.len());
        self.by_time.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AMOUNT: Duration = Duration::from_secs(10);

    #[test]
    fn empty_buckets_are_removed_first_and_then_the_lowest() {
        let (mut buckets, now) = (LeakyBuckets::new(3), Instant::now());
        for (key, failures) in [(1, 1), (2, 6), (3, 3)] {
            assert!((0..failures).all(|_| buckets.add(&key, now, AMOUNT)));
        }
        assert!(buckets.add(&4, now, AMOUNT), "the lowest bucket is removed");
        assert_eq!(buckets.len(), 3);
        assert!(!buckets.add(&2, now, AMOUNT), "the full bucket is kept");
        let later = now + Duration::from_secs(31);
        assert!(buckets.add(&5, later, AMOUNT));
        assert_eq!(buckets.len(), 2, "the two empty buckets are removed");
        buckets.subtract(&5, later, AMOUNT);
        assert_eq!(buckets.len(), 1, "an empty bucket is not stored");
    }
}
