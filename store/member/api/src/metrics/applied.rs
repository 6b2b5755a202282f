//! Durations of apply, of receiving snapshots from the leader, and of compactions.

use std::sync::OnceLock;
use std::time::{Duration, Instant, UNIX_EPOCH};

use mainstay_apply::{Operation, RequestCounts};
use parking_lot::Mutex;
use prometheus::{HistogramVec, IntCounter, IntGauge};

use super::{Buckets, Histogram, Registry};

/// Durations by operation. The requests of a batch are applied together, so each request is
/// recorded with the duration of the whole batch.
pub struct ApplyMetrics {
    seconds: HistogramVec,
    /// Two series for each [`Operation`]: index 0 for failed requests, index 1 for successful ones.
    /// A series appears on the metrics page when it has counted its first request.
    series: [[OnceLock<Histogram>; 2]; Operation::ALL.len()],
    slow_requests: IntCounter,
    /// `--warning-apply-duration`: requests above this duration count as slow.
    slow_apply: Duration,
}

impl ApplyMetrics {
    pub fn new(registry: &Registry, slow_apply: Duration) -> Self {
        ApplyMetrics {
            slow_apply,
            seconds: registry.histograms(
                "etcd_server_apply_duration_seconds",
                "The latency distributions of the batches that requests were applied in.",
                &["op", "success", "version"],
                Buckets(0.0001, 20),
            ),
            series: Default::default(),
            slow_requests: registry.counter(
                "etcd_server_slow_apply_total",
                "The total number of slow apply requests (likely overloaded from slow disk).",
            ),
        }
    }

    pub fn observe(&self, requests: &RequestCounts, took: Duration) {
        for request in requests.iter() {
            let seconds = self.seconds(request.operation, request.succeeded);
            (0..request.count).for_each(|_| seconds.observe(took));
            if took > self.slow_apply {
                self.slow_requests.inc_by(request.count);
            }
        }
    }

    fn seconds(&self, operation: Operation, succeeded: bool) -> &Histogram {
        self.series[operation as usize][usize::from(succeeded)].get_or_init(|| {
            let labels = [&format!("{operation:?}"), &succeeded.to_string(), "v3"];
            Histogram(self.seconds.with_label_values(&labels))
        })
    }
}

/// Snapshots that this member receives from its leader.
pub struct InstallMetrics {
    pub in_progress: IntGauge,
    /// The time from receiving the first file until the new store is open.
    pub receive_durations: Histogram,
    /// The time to check, sync and open the files. It is a part of `receive_durations`.
    pub sync_durations: Histogram,
}

impl InstallMetrics {
    pub fn new(registry: &Registry) -> Self {
        InstallMetrics {
            in_progress: registry.gauge(
                "etcd_server_snapshot_apply_in_progress_total",
                "1 if the server is applying the incoming snapshot. 0 if none.",
            ),
            receive_durations: registry.histogram(
                "etcd_snap_db_save_total_duration_seconds",
                "The total latency distributions of v3 snapshot save",
                Buckets(0.1, 10),
            ),
            sync_durations: registry.histogram(
                "etcd_snap_db_fsync_duration_seconds",
                "The latency distributions of checking and syncing the files of a snapshot from the leader.",
                Buckets::LATENCY,
            ),
        }
    }
}

/// Removal of old revisions after compactions.
pub struct CompactionMetrics {
    started_at: Mutex<Option<Instant>>,
    milliseconds: prometheus::Histogram,
    last_end: IntGauge,
}

impl CompactionMetrics {
    pub fn new(registry: &Registry) -> Self {
        let Histogram(milliseconds) = registry.histogram(
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
            "Bucketed histogram of db compaction total duration.",
            Buckets(100.0, 14),
        );
        CompactionMetrics {
            started_at: Mutex::new(None),
            milliseconds,
            last_end: registry.gauge(
                "etcd_debugging_mvcc_db_compaction_last",
                "The unix time of the last db compaction. Resets to 0 on start.",
            ),
        }
    }

    /// The store calls this when it starts and when it stops removing revisions.
    pub fn observe(&self, is_running: bool) {
        let mut started_at = self.started_at.lock();
        if is_running {
            *started_at = Some(Instant::now());
        } else if let Some(started_at) = started_at.take() {
            let took = started_at.elapsed();
            self.milliseconds.observe(took.as_secs_f64() * 1e3);
            let now = UNIX_EPOCH.elapsed().unwrap_or_default();
            self.last_end.set(now.as_secs() as i64);
        }
    }
}
