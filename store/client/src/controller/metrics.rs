//! Metrics of a controller, in OpenMetrics format.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// The metrics of one controller. Clones share the same values.
#[derive(Clone, Debug)]
pub struct Metrics {
    succeeded: Counter,
    failed: Counter,
    unreadable: Counter,
    seconds: Histogram,
    waiting: Gauge,
    running: Gauge,
    leading: Gauge,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            succeeded: Counter::default(),
            failed: Counter::default(),
            unreadable: Counter::default(),
            // One millisecond to about half a minute.
            seconds: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            waiting: Gauge::default(),
            running: Gauge::default(),
            leading: Gauge::default(),
        }
    }
}

impl Metrics {
    /// Adds the metrics to `registry`. If you have several controllers, give each a registry with its own prefix.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Reconciles that succeeded";
        registry.register("reconciles", help, self.succeeded.clone());
        let help = "Reconciles that failed";
        registry.register("reconcile_errors", help, self.failed.clone());
        let help = "Objects that could not be decoded";
        registry.register("unreadable", help, self.unreadable.clone());
        let help = "Duration of a reconcile, in seconds";
        registry.register("reconcile_duration_seconds", help, self.seconds.clone());
        let help = "Objects in the work queue";
        registry.register("queue_depth", help, self.waiting.clone());
        registry.register("running", "Running reconciles", self.running.clone());
        let help = "1 while this replica is the leader and reconciles";
        registry.register("leading", help, self.leading.clone());
    }

    /// The number of finished reconciles, successful or not.
    pub fn reconciles(&self) -> u64 {
        self.succeeded.get() + self.failed.get()
    }

    pub(super) fn record_reconcile(&self, duration: Duration, success: bool) {
        self.seconds.observe(duration.as_secs_f64());
        match success {
            true => self.succeeded.inc(),
            false => self.failed.inc(),
        };
    }

    pub(super) fn record_unreadable(&self) {
        self.unreadable.inc();
    }

    pub(super) fn set_depth(&self, waiting: usize, running: usize) {
        self.waiting.set(i64::try_from(waiting).unwrap_or(i64::MAX));
        self.running.set(i64::try_from(running).unwrap_or(i64::MAX));
    }

    pub(super) fn set_leading(&self, leads: bool) {
        self.leading.set(i64::from(leads));
    }
}
