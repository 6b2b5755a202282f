//! Passes the measurements of the apply thread to the metrics, and logs slow batches.

use std::sync::Arc;
use std::time::Duration;

use mainstay_api::StorageMetrics;
use mainstay_apply::{CommittedEntry, RequestCounts, describe};
use mainstay_raft::Observer;

use super::stall::StallMonitor;

pub struct ApplyObserver {
    pub metrics: Arc<StorageMetrics>,
    /// `--warning-apply-duration`.
    pub slow_apply: Duration,
    pub stalls: StallMonitor,
}

impl Observer for ApplyObserver {
    fn applying(&self) {
        self.stalls.begin(|took| {
            tracing::warn!(
                ?took,
                "apply request took too long and has not returned yet"
            );
        });
    }

    fn applied(&self, entries: &[CommittedEntry], requests: &RequestCounts, took: Duration) {
        self.stalls.end();
        self.metrics.applied(entries, requests, took);
        if took > self.slow_apply {
            tracing::warn!(
                ?took,
                "expected-duration" = ?self.slow_apply,
                index = entries.first().map(|entry| entry.index),
                entries = entries.len(),
                request = %describe::Entries(entries),
                "apply request took too long"
            );
        }
    }

    fn installing(&self, in_progress: bool) {
        self.metrics.installing(in_progress);
    }

    fn snapshot_received(&self, took: Duration, sync_time: Duration) {
        self.metrics.snapshot_received(took, sync_time);
    }
}
