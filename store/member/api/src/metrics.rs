//! The metrics that this crate counts itself, each with its name and help text. The histograms have
//! the buckets of etcd.
//!
//! Counting a request does not hash a label and does not wait for a lock. `http/metrics.rs` writes
//! the metrics page, and adds the values from other components.

mod applied;
mod clients;
mod health_checks;
mod storage;

use std::time::Instant;

pub use mainstay_wire::metrics::{Buckets, Histogram, MetricsText, Registry};
use prometheus::{HistogramVec, IntCounter, IntCounterVec, IntGauge};

use crate::error::Error;

use applied::{ApplyMetrics, CompactionMetrics, InstallMetrics};
use clients::ClientVersions;
use health_checks::CheckCounters;
pub use health_checks::{CHECKS, Check, CheckTest};
pub use storage::StorageMetrics;

/// Counters and durations of the services, health checks and scrapes.
pub struct ServiceMetrics {
    pub registry: Registry,
    pub clients: ClientVersions,
    pub put_seconds: RequestDurations,
    pub range_seconds: RequestDurations,
    pub delete_seconds: RequestDurations,
    pub txn_seconds: RequestDurations,
    /// Durations of reads in the store. They do not include the wait that makes a read linearizable.
    pub reads: RequestDurations,
    pub read_indexes_failed: IntCounter,
    pub health_success: IntCounter,
    pub health_failures: IntCounter,
    pub checks: CheckCounters,
    pub promotions: PromotionCounters,
    pub maintenance: MaintenanceDurations,
    pub scrapes: ScrapeCounters,
}

impl Default for ServiceMetrics {
    fn default() -> Self {
        let registry = Registry::default();
        let requests = registry.histograms(
            "etcd_server_request_duration_seconds",
            "Response latency histogram in seconds for each type.",
            &["success", "type"],
            Buckets::LATENCY,
        );
        let reads = registry.histograms(
            "etcd_server_range_duration_seconds",
            "The latency distributions of txn.Range",
            &["success"],
            Buckets(0.0001, 20),
        );
        ServiceMetrics {
            clients: ClientVersions::new(&registry),
            put_seconds: RequestDurations::new(&requests, &["Put"]),
            range_seconds: RequestDurations::new(&requests, &["Range"]),
            delete_seconds: RequestDurations::new(&requests, &["DeleteRange"]),
            txn_seconds: RequestDurations::new(&requests, &["Txn"]),
            reads: RequestDurations::new(&reads, &[]),
            read_indexes_failed: registry.counter(
                "etcd_server_read_indexes_failed_total",
                "The total number of failed read indexes seen.",
            ),
            health_success: registry.counter(
                "etcd_server_health_success",
                "The total number of successful health checks",
            ),
            health_failures: registry.counter(
                "etcd_server_health_failures",
                "The total number of failed health checks",
            ),
            checks: CheckCounters::new(&registry),
            promotions: PromotionCounters::new(&registry),
            maintenance: MaintenanceDurations::new(&registry),
            scrapes: ScrapeCounters::new(&registry),
            registry,
        }
    }
}

/// Durations of one type of request. Index 0 is for failed requests, index 1 for successful ones.
pub struct RequestDurations([Histogram; 2]);

impl RequestDurations {
    /// `labels` has the values of the labels that follow `success`.
    fn new(histograms: &HistogramVec, labels: &[&str]) -> Self {
        let labels = ["false", "true"].map(|success| [&[success], labels].concat());
        RequestDurations(labels.map(|labels| Histogram(histograms.with_label_values(&labels))))
    }

    pub fn observe(&self, started: Instant, success: bool) {
        self.0[usize::from(success)].observe(started.elapsed());
    }
}

/// Counts the `MemberPromote` requests that this member has received.
pub struct PromotionCounters {
    succeeded: IntCounter,
    failed: IntCounterVec,
}

impl PromotionCounters {
    fn new(registry: &Registry) -> Self {
        PromotionCounters {
            succeeded: registry.counter(
                "etcd_server_learner_promote_successes",
                "The total number of successful learner promotions that this member was asked for.",
            ),
            failed: registry.counters(
                "etcd_server_learner_promote_failures",
                "The total number of failed learner promotions that this member was asked for, by reason.",
                &["Reason"],
            ),
        }
    }

    /// Counting a failure hashes the label. This cost is acceptable, because promotions are rare.
    pub fn count(&self, error: Option<Error>) {
        match error {
            None => self.succeeded.inc(),
            Some(error) => self.failed.with_label_values(&[error.text()]).inc(),
        }
    }
}

/// Durations of operations on the whole store.
pub struct MaintenanceDurations {
    pub hash: Histogram,
    pub hash_kv: Histogram,
    pub snapshot: Histogram,
    pub defragment: Histogram,
}

impl MaintenanceDurations {
    fn new(registry: &Registry) -> Self {
        MaintenanceDurations {
            hash: registry.histogram(
                "etcd_mvcc_hash_duration_seconds",
                "The latency distribution of storage hash operation.",
                Buckets(0.01, 15),
            ),
            hash_kv: registry.histogram(
                "etcd_mvcc_hash_rev_duration_seconds",
                "The latency distribution of storage hash by revision operation.",
                Buckets(0.01, 15),
            ),
            snapshot: registry.histogram(
                "etcd_disk_backend_snapshot_duration_seconds",
                "The latency distribution of backend snapshots.",
                Buckets(0.01, 17),
            ),
            defragment: registry.histogram(
                "etcd_disk_backend_defrag_duration_seconds",
                "The latency distribution of backend defragmentation.",
                Buckets(0.1, 13),
            ),
        }
    }
}

/// Requests for the metrics page.
pub struct ScrapeCounters {
    in_flight: IntGauge,
    pub completed: IntCounter,
}

/// A request for the metrics page that is being answered. It counts as in flight until this value is
/// dropped, which also happens when the client disconnects.
pub struct ActiveScrape<'a>(&'a IntGauge);

impl ScrapeCounters {
    fn new(registry: &Registry) -> Self {
        let by_code = registry.counters(
            "promhttp_metric_handler_requests_total",
            "Total number of scrapes by HTTP status code.",
            &["code"],
        );
        ScrapeCounters {
            in_flight: registry.gauge(
                "promhttp_metric_handler_requests_in_flight",
                "Current number of scrapes being served.",
            ),
            completed: by_code.with_label_values(&["200"]),
        }
    }

    pub fn start(&self) -> ActiveScrape<'_> {
        self.in_flight.inc();
        ActiveScrape(&self.in_flight)
    }
}

impl Drop for ActiveScrape<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_scrape_ends_when_its_client_disconnects() {
        let scrapes = ServiceMetrics::default().scrapes;
        let scrape = async {
            let _active_scrape = scrapes.start();
            std::future::pending::<()>().await;
        };
        assert!(scrape.now_or_never().is_none());
        assert_eq!(scrapes.in_flight.get(), 0);
    }

    #[test]
    fn failed_promotions_are_counted_by_reason() {
        let (promotions, error) = (ServiceMetrics::default().promotions, Error::LearnerNotReady);
        for result in [None, Some(error), Some(error)] {
            promotions.count(result);
        }
        let failed = promotions.failed.with_label_values(&[error.text()]);
        assert_eq!((promotions.succeeded.get(), failed.get()), (1, 2));
    }
}
