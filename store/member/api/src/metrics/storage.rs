//! Measurements of the log, of the store, and of applying log entries.

use std::time::Duration;

use mainstay_apply::{CommittedEntry, RequestCounts};
use mainstay_raft::Observer;
use prometheus::{IntCounter, IntGauge};

use super::{ApplyMetrics, Buckets, CompactionMetrics, Histogram, InstallMetrics, Registry};

pub struct StorageMetrics {
    pub(crate) registry: Registry,
    pub wal_fsync: Histogram,
    /// Each write is one batch.
    pub wal_write: Histogram,
    pub backend_commit: Histogram,
    /// The bytes written to the log, including padding. This is a gauge in etcd too, although its name ends with `_total`.
    pub wal_bytes: IntGauge,
    pub wal_records: IntCounter,
    pub wal_batches: IntCounter,
    pub wal_segments: IntCounter,
    applied: ApplyMetrics,
    installs: InstallMetrics,
    pub compactions: CompactionMetrics,
}

impl Observer for StorageMetrics {
    fn applied(&self, _: &[CommittedEntry], requests: &RequestCounts, took: Duration) {
        self.backend_commit.observe(took);
        self.applied.observe(requests, took);
    }

    fn installing(&self, in_progress: bool) {
        self.installs.in_progress.set(in_progress.into());
    }

    fn snapshot_received(&self, took: Duration, sync_time: Duration) {
        self.installs.receive_durations.observe(took);
        self.installs.sync_durations.observe(sync_time);
    }
}

impl StorageMetrics {
    /// `slow_apply` is `--warning-apply-duration`.
    pub fn new(slow_apply: Duration) -> Self {
        let registry = Registry::default();
        let latency = |name, help| registry.histogram(name, help, Buckets::LATENCY);
        StorageMetrics {
            wal_fsync: latency(
                "etcd_disk_wal_fsync_duration_seconds",
                "The latency distributions of fsync called by WAL.",
            ),
            wal_write: latency(
                "etcd_disk_wal_write_duration_seconds",
                "The latency distributions of write called by WAL.",
            ),
            backend_commit: latency(
                "etcd_disk_backend_commit_duration_seconds",
                "The latency distributions of commit called by backend.",
            ),
            wal_bytes: registry.gauge(
                "etcd_disk_wal_write_bytes_total",
                "Total number of bytes written in WAL.",
            ),
            wal_records: registry
                .counter("mainstay_wal_records_total", "Records written to the log."),
            wal_batches: registry.counter(
                "mainstay_wal_batches_total",
                "Batches in which records were written to the log.",
            ),
            wal_segments: registry.counter(
                "mainstay_wal_segments_total",
                "Segments of the log that were created.",
            ),
            applied: ApplyMetrics::new(&registry, slow_apply),
            installs: InstallMetrics::new(&registry),
            compactions: CompactionMetrics::new(&registry),
            registry,
        }
    }
}
