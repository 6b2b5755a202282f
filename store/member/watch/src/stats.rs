//! Numbers for metrics.

use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

/// Statistics of a hub.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    pub streams: u64,
    pub watchers: u64,
    /// Watches that are behind and still read older revisions.
    pub slow_watchers: u64,
    /// Events sent since the start, counted once per watch.
    pub events_total: u64,
    /// Events collected but not sent yet, counted once per watch.
    pub pending_events: u64,
    /// Bytes of events that clients have not received yet.
    pub pending_bytes: u64,
    /// Bytes of events that were read from the store for watches that were behind.
    pub history_bytes_total: u64,
}

/// A number that is only used for counting; no thread waits for it to change.
pub(crate) type Gauge = AtomicI64;

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub watchers: Gauge,
    pub slow_watchers: Gauge,
    pub pending_events: Gauge,
    pub events_total: AtomicU64,
}

impl Counters {
    pub(crate) fn stats(
        &self,
        streams: usize,
        pending_bytes: usize,
        history_bytes_total: u64,
    ) -> Stats {
        let gauge = |gauge: &Gauge| u64::try_from(gauge.load(Ordering::Relaxed)).unwrap_or(0);
        Stats {
            streams: streams as u64,
            watchers: gauge(&self.watchers),
            slow_watchers: gauge(&self.slow_watchers),
            events_total: self.events_total.load(Ordering::Relaxed),
            pending_events: gauge(&self.pending_events),
            pending_bytes: pending_bytes as u64,
            history_bytes_total,
        }
    }
}

/// What one hub may use. The numbers can change while it runs.
#[derive(Debug)]
pub(crate) struct Limits {
    pub watchers: AtomicUsize,
    pub pending_bytes: AtomicUsize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            watchers: usize::MAX.into(),
            pending_bytes: usize::MAX.into(),
        }
    }
}

/// Adds to a gauge; negative values subtract.
pub(crate) fn add(gauge: &Gauge, by: i64) {
    gauge.fetch_add(by, Ordering::Relaxed);
}
