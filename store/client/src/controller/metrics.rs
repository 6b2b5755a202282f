//! Metrics of a controller, in OpenMetrics format.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// Why a controller is not ready.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    #[error("the controller does not run")]
    NotRunning,
    #[error("the controller is starting")]
    Starting,
    /// It cannot list, watch or enter the election. The text has the last failure.
    #[error("{0}")]
    Retrying(String),
}

/// The metrics and the readiness of one controller. Clones share the same values, so give one to
/// [`Controller::metrics`](super::Controller::metrics), and one to your HTTP server:
///
/// ```
/// use mainstay_client::controller::Metrics;
/// use mainstay_client::prometheus_client::{encoding::text::encode, registry::Registry};
///
/// let metrics = Metrics::default();
/// let mut registry = Registry::with_prefix("sites");
/// metrics.register(&mut registry);
/// // For /metrics:
/// let mut page = String::new();
/// encode(&mut page, &registry)?;
/// assert!(page.contains("sites_ready 0"));
/// // For /readyz:
/// assert!(metrics.readiness().is_err());
/// # Ok::<(), std::fmt::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Metrics {
    succeeded: Counter,
    failed: Counter,
    unreadable: Counter,
    seconds: Histogram,
    waiting: Gauge,
    running: Gauge,
    leading: Gauge,
    store_errors: Counter,
    ready: Gauge,
    readiness: Arc<Mutex<Result<(), NotReady>>>,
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
            store_errors: Counter::default(),
            ready: Gauge::default(),
            readiness: Arc::new(Mutex::new(Err(NotReady::NotRunning))),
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
        let help = "Failed attempts to list, to watch or to enter the election, during an outage";
        registry.register("store_errors", help, self.store_errors.clone());
        registry.register(
            "ready",
            "1 while this replica reaches the store",
            self.ready.clone(),
        );
    }

    /// A controller is ready while its local copies follow the store, or while it waits for the leadership with a valid lease.
    pub fn readiness(&self) -> Result<(), NotReady> {
        self.readiness.lock().clone()
    }

    pub(super) fn set_readiness(&self, readiness: Result<(), NotReady>) {
        self.ready.set(i64::from(readiness.is_ok()));
        *self.readiness.lock() = readiness;
    }

    pub(super) fn record_store_error(&self) {
        self.store_errors.inc();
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
