//! Creates counters, gauges and histograms with the crate `prometheus`.
//!
//! The operator uses `prometheus-client`, but that crate does not suit the server. etcd has summaries,
//! and counters whose names do not end with `_total`. `prometheus-client` can write neither. Its
//! histograms also take a lock.

use std::time::Duration;

use prometheus::core::Collector;
use prometheus::{
    HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
};

/// A group of metrics. `with_label_values` hashes the labels, so code that runs for each request
/// calls it once and keeps the result.
#[derive(Default)]
pub struct Registry(pub(super) prometheus::Registry);

/// The bounds of a histogram: the first bound, and the number of bounds. Each bound is twice the one
/// before.
#[derive(Clone, Copy)]
pub struct Buckets(pub f64, pub i32);

impl Buckets {
    /// The most common buckets in etcd: from 1 ms to 8 s.
    pub const LATENCY: Buckets = Buckets(0.001, 14);

    pub fn bounds(self) -> impl Iterator<Item = f64> {
        (0..self.1).map(move |at| self.0 * 2f64.powi(at))
    }
}

impl Registry {
    pub fn counter(&self, name: &str, help: &str) -> IntCounter {
        self.add(IntCounter::new(name, help))
    }

    pub fn counters(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        self.add(IntCounterVec::new(Opts::new(name, help), labels))
    }

    pub fn gauge(&self, name: &str, help: &str) -> IntGauge {
        self.add(IntGauge::new(name, help))
    }

    pub fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        self.add(IntGaugeVec::new(Opts::new(name, help), labels))
    }

    pub fn histogram(&self, name: &str, help: &str, buckets: Buckets) -> Histogram {
        let options = HistogramOpts::new(name, help).buckets(buckets.bounds().collect());
        Histogram(self.add(prometheus::Histogram::with_opts(options)))
    }

    pub fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: Buckets,
    ) -> HistogramVec {
        let options = HistogramOpts::new(name, help).buckets(buckets.bounds().collect());
        self.add(HistogramVec::new(options, labels))
    }

    fn add<M: Collector + Clone + 'static>(&self, metric: prometheus::Result<M>) -> M {
        let metric = metric.expect("the names in the code are valid");
        let registered = self.0.register(Box::new(metric.clone()));
        registered.expect("each metric is declared once");
        metric
    }
}

/// A histogram of durations in seconds.
pub struct Histogram(pub prometheus::Histogram);

impl Histogram {
    pub fn observe(&self, took: Duration) {
        self.0.observe(took.as_secs_f64());
    }

    pub fn count(&self) -> u64 {
        self.0.get_sample_count()
    }
}
