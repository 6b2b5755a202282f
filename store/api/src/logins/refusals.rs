//! Counts logins that are refused before their password is checked. Each reason has its own counter.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// At most one log line is written per interval, because there can be thousands of refusals per second.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why a login is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The user name is too long.
    LongName,
    /// Failed logins have reached the limit `--auth-attempts-per-minute`.
    ManyFailures,
    /// Too many logins wait for the hasher.
    ManyWaiting,
}

impl Reason {
    pub const ALL: [Reason; 3] = [Reason::LongName, Reason::ManyFailures, Reason::ManyWaiting];

    /// The value of the metric label `reason`.
    pub fn label(self) -> &'static str {
        match self {
            Reason::LongName => "name too long",
            Reason::ManyFailures => "too many failures",
            Reason::ManyWaiting => "too many waiting",
        }
    }
}

#[derive(Default)]
pub struct Refusals {
    counts: [AtomicU64; Reason::ALL.len()],
    last_logged: Mutex<Option<Instant>>,
}

impl Refusals {
    pub fn count(&self, reason: Reason) {
        if let Some(count) = self.counts.get(reason as usize) {
            count.fetch_add(1, Relaxed);
        }
        if self.start_log_interval(Instant::now()) {
            let refused = self.total();
            let reason = reason.label();
            tracing::warn!(
                reason,
                refused,
                "logins are refused before their password is checked"
            );
        }
    }

    pub fn total_of(&self, reason: Reason) -> u64 {
        let count = self.counts.get(reason as usize);
        count.map_or(0, |count| count.load(Relaxed))
    }

    fn total(&self) -> u64 {
        Reason::ALL
            .iter()
            .map(|reason| self.total_of(*reason))
            .sum()
    }

    /// Returns true if a line can be logged now. Then the next interval starts.
    fn start_log_interval(&self, now: Instant) -> bool {
        let mut last_logged = self.last_logged.lock();
        let is_due = last_logged.is_none_or(|at| now.saturating_duration_since(at) >= LOG_INTERVAL);
        if is_due {
            *last_logged = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_refusals_are_counted_and_few_are_logged() {
        let (refusals, now) = (Refusals::default(), Instant::now());
        let logged = (0..1000)
            .filter(|_| refusals.start_log_interval(now))
            .count();
        assert_eq!(logged, 1);
        assert!(refusals.start_log_interval(now + LOG_INTERVAL));
        for reason in Reason::ALL {
            refusals.count(reason);
            assert_eq!(refusals.total_of(reason), 1, "{reason:?}");
        }
    }
}
