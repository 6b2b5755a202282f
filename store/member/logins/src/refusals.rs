//! Counts logins that are refused before their password is checked. Each reason has its own counter.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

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
}

impl Refusals {
    pub fn count(&self, reason: Reason) {
        if let Some(count) = self.counts.get(reason as usize) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub fn total_of(&self, reason: Reason) -> u64 {
        let count = self.counts.get(reason as usize);
        count.map_or(0, |count| count.load(Relaxed))
    }
}
