//! Metrics of a controller, in OpenMetrics format.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use tokio::time::Instant;

/// A reconcile that runs for longer causes warnings, and may be stuck.
pub(super) const SLOW_RECONCILE: Duration = Duration::from_secs(60);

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
    /// It cannot start a reconcile, because as many as its [concurrency](super::Controller::concurrency) have run for a minute.
    #[error(
        "no reconcile can start, because all running ones have taken more than {SLOW_RECONCILE:?}"
    )]
    Stuck,
}

/// The metrics and the readiness of one controller. A [`Manager`](super::Manager) collects those of its controllers. Without one, give
/// one clone to [`Controller::metrics`](super::Controller::metrics), and one to your HTTP server:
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
    store_errors: Counter,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    readiness: Result<(), NotReady>,
    /// How many reconciles may run; `None` unless this replica leads.
    concurrency: Option<usize>,
    /// When each running reconcile began, oldest first.
    running: BTreeMap<u64, Instant>,
    next_number: u64,
    unreadable_objects: Gauge,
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
            store_errors: Counter::default(),
            state: Arc::new(Mutex::new(State {
                readiness: Err(NotReady::NotRunning),
                concurrency: None,
                running: BTreeMap::new(),
                next_number: 0,
                unreadable_objects: Gauge::default(),
            })),
        }
    }
}

type Read = fn(&Metrics) -> Box<dyn EncodeMetric>;

/// The name and the help of each metric. Ages are computed for each scrape, so they also grow while a reconcile blocks its thread.
const FAMILIES: [(&str, &str, Read); 11] = [
    ("reconciles", "Reconciles that succeeded.", |metrics| {
        Box::new(metrics.succeeded.clone())
    }),
    (
        "reconcile_errors",
        "Reconciles that failed, panicked or were cancelled at their time limit.",
        |metrics| Box::new(metrics.failed.clone()),
    ),
    (
        "unreadable",
        "Specs that could not be decoded.",
        |metrics| Box::new(metrics.unreadable.clone()),
    ),
    (
        "unreadable_objects",
        "Objects whose current spec cannot be decoded.",
        |metrics| Box::new(metrics.state.lock().unreadable_objects.clone()),
    ),
    (
        "reconcile_duration_seconds",
        "Duration of a reconcile, in seconds.",
        |metrics| Box::new(metrics.seconds.clone()),
    ),
    (
        "longest_running_seconds",
        "Age of the oldest running reconcile, in seconds.",
        |metrics| {
            let oldest = metrics
                .state
                .lock()
                .running
                .values()
                .next()
                .map(Instant::elapsed);
            Box::new(ConstGauge::new(oldest.unwrap_or_default().as_secs_f64()))
        },
    ),
    ("queue_depth", "Objects in the work queue.", |metrics| {
        Box::new(metrics.waiting.clone())
    }),
    ("running", "Running reconciles.", |metrics| {
        Box::new(ConstGauge::new(to_gauge(
            metrics.state.lock().running.len(),
        )))
    }),
    (
        "leading",
        "1 while this replica is the leader and reconciles.",
        |metrics| {
            Box::new(ConstGauge::new(i64::from(
                metrics.state.lock().concurrency.is_some(),
            )))
        },
    ),
    (
        "store_errors",
        "Failed attempts to list, to watch or to enter the election, during an outage.",
        |metrics| Box::new(metrics.store_errors.clone()),
    ),
    (
        "ready",
        "1 while this replica reaches the store and can start reconciles.",
        |metrics| Box::new(ConstGauge::new(i64::from(metrics.readiness().is_ok()))),
    ),
];

fn to_gauge(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Writes each metric once, with a sample for each controller. A controller's name becomes the label `controller`.
pub(super) fn encode_families(
    controllers: &[(Option<&str>, &Metrics)],
    mut encoder: DescriptorEncoder<'_>,
) -> std::fmt::Result {
    let Some((_, first)) = controllers.first() else {
        return Ok(());
    };
    for (name, help, read) in FAMILIES {
        let mut family = encoder.encode_descriptor(name, help, None, read(first).metric_type())?;
        for (controller, metrics) in controllers {
            let Some(controller) = controller else {
                read(metrics).encode(family)?;
                break;
            };
            read(metrics).encode(family.encode_family(&[("controller", *controller)])?)?;
        }
    }
    Ok(())
}

#[derive(Debug)]
struct Unnamed(Metrics);

impl Collector for Unnamed {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        encode_families(&[(None, &self.0)], encoder)
    }
}

/// Counts as a running reconcile until it is dropped.
pub(super) struct Running<'m> {
    metrics: &'m Metrics,
    number: u64,
    began: Instant,
}

impl Running<'_> {
    pub(super) fn finish(self, success: bool) {
        self.metrics
            .seconds
            .observe(self.began.elapsed().as_secs_f64());
        match success {
            true => self.metrics.succeeded.inc(),
            false => self.metrics.failed.inc(),
        };
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.metrics.state.lock().running.remove(&self.number);
    }
}

impl Metrics {
    /// Adds the metrics to `registry`. If you have several controllers and no manager, give each a registry with its own prefix.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(Unnamed(self.clone())));
    }

    /// A controller is ready while its local copies follow the store and it is not [stuck](NotReady::Stuck), or while it waits for the
    /// leadership with a valid lease.
    pub fn readiness(&self) -> Result<(), NotReady> {
        let state = self.state.lock();
        let is_full = state
            .concurrency
            .is_some_and(|limit| state.running.len() >= limit);
        let newest = state.running.values().next_back();
        state.readiness.clone()?;
        match is_full && newest.is_some_and(|began| began.elapsed() > SLOW_RECONCILE) {
            true => Err(NotReady::Stuck),
            false => Ok(()),
        }
    }

    /// The number of finished reconciles, successful or not.
    pub fn reconciles(&self) -> u64 {
        self.succeeded.get() + self.failed.get()
    }

    pub(super) fn set_readiness(&self, readiness: Result<(), NotReady>) {
        self.state.lock().readiness = readiness;
    }

    pub(super) fn record_store_error(&self) {
        self.store_errors.inc();
    }

    pub(super) fn begin_reconcile(&self) -> Running<'_> {
        let mut state = self.state.lock();
        let running = Running {
            metrics: self,
            number: state.next_number,
            began: Instant::now(),
        };
        state.next_number += 1;
        state.running.insert(running.number, running.began);
        running
    }

    pub(super) fn record_unreadable(&self) {
        self.unreadable.inc();
    }

    pub(super) fn show_unreadable_objects(&self, gauge: Gauge) {
        self.state.lock().unreadable_objects = gauge;
    }

    pub(super) fn set_waiting(&self, waiting: usize) {
        self.waiting.set(to_gauge(waiting));
    }

    pub(super) fn set_leading(&self, concurrency: Option<usize>) {
        self.state.lock().concurrency = concurrency;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_controller_is_stuck_only_if_slow_reconciles_take_all_its_slots() {
        let metrics = Metrics::default();
        metrics.set_leading(Some(2));
        metrics.set_readiness(Ok(()));
        let first = metrics.begin_reconcile();
        tokio::time::advance(2 * SLOW_RECONCILE).await;
        assert_eq!(metrics.readiness(), Ok(()));
        let _second = metrics.begin_reconcile();
        assert_eq!(metrics.readiness(), Ok(()));
        tokio::time::advance(2 * SLOW_RECONCILE).await;
        assert_eq!(metrics.readiness(), Err(NotReady::Stuck));
        first.finish(true);
        assert_eq!(metrics.readiness(), Ok(()));
    }
}
