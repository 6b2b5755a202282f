//! Exponential back-off with jitter for objects whose reconcile fails.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use parking_lot::Mutex;

const FIRST_DELAY: Duration = Duration::from_secs(1);
const LONGEST_DELAY: Duration = Duration::from_secs(120);

/// The number of failures in a row, by object.
#[derive(Debug)]
pub struct Backoff<K>(Mutex<HashMap<K, u32>>);

impl<K> Default for Backoff<K> {
    fn default() -> Self {
        Backoff(Mutex::new(HashMap::new()))
    }
}

impl<K: Eq + Hash> Backoff<K> {
    /// Counts a failure and returns the delay before the next attempt.
    pub fn record_failure(&self, key: K) -> Duration {
        let mut failures = self.0.lock();
        let count = failures.entry(key).or_insert(0);
        let delay = delay(*count);
        *count = count.saturating_add(1);
        delay
    }

    /// The number of failures since the last success.
    pub fn failures(&self, key: &K) -> u32 {
        self.0.lock().get(key).copied().unwrap_or_default()
    }

    /// Resets the back-off of an object.
    pub fn record_success(&self, key: &K) {
        self.0.lock().remove(key);
    }
}

/// Between half and all of the doubling delay, so that many objects are not retried at the same moment.
fn delay(failures: u32) -> Duration {
    // backon's jitter adds up to 100%.
    let delays = ExponentialBuilder::new().with_jitter().without_max_times();
    let delays = delays
        .with_min_delay(FIRST_DELAY / 2)
        .with_max_delay(LONGEST_DELAY / 2);
    delays
        .build()
        .nth(failures.min(16) as usize)
        .unwrap_or(LONGEST_DELAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_limit_and_are_reset() {
        let backoff = Backoff::default();
        for _ in 0..5 {
            backoff.record_failure("a");
        }
        let long = backoff.record_failure("a");
        assert!(long >= Duration::from_secs(16) && long <= Duration::from_secs(32));
        assert!(backoff.record_failure("b") <= FIRST_DELAY);
        assert_eq!(backoff.failures(&"a"), 6);
        backoff.record_success(&"a");
        assert_eq!(backoff.failures(&"a"), 0);
        assert!(backoff.record_failure("a") <= FIRST_DELAY);
        assert!((LONGEST_DELAY / 2..=LONGEST_DELAY).contains(&delay(u32::MAX)));
    }
}
