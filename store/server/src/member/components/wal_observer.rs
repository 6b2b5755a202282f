//! Passes the measurements of the raft log to the metrics, logs a slow disk, and ends the
//! process when the log fails.

use std::sync::Arc;
use std::time::Duration;

use mainstay_wal::Observer;

use super::stall::{SLOW_OPERATION, StallMonitor};
use crate::logging;

/// Exit code when the raft log cannot be written.
const EXIT_DISK_FAILED: i32 = 70;

pub struct WalObserver {
    pub metrics: Arc<mainstay_api::StorageMetrics>,
    pub stalls: StallMonitor,
}

fn log_stalled_write(took: Duration) {
    tracing::warn!(?took, "slow write to the raft log has not returned yet");
}

fn log_stalled_sync(took: Duration) {
    tracing::warn!(?took, "slow fdatasync has not returned yet");
}

impl Observer for WalObserver {
    fn busy(&self, is_busy: bool) {
        if is_busy {
            self.stalls.begin(log_stalled_write);
        } else {
            self.stalls.end();
        }
    }

    fn synced(&self, took: Duration) {
        self.stalls.begin(log_stalled_write);
        self.metrics.wal_fsync.observe(took);
        if took > SLOW_OPERATION {
            tracing::warn!(?took, "expected-duration" = ?SLOW_OPERATION, "slow fdatasync");
        }
    }

    /// A sync follows each write.
    fn written(&self, records: usize, bytes: usize, took: Duration) {
        self.stalls.begin(log_stalled_sync);
        self.metrics.wal_write.observe(took);
        self.metrics.wal_batches.inc();
        self.metrics.wal_records.inc_by(records as u64);
        self.metrics.wal_bytes.add(bytes as i64);
        if took > SLOW_OPERATION {
            tracing::warn!(
                ?took,
                "expected-duration" = ?SLOW_OPERATION,
                bytes,
                "slow write to the raft log"
            );
        }
    }

    fn rolled(&self) {
        self.metrics.wal_segments.inc();
    }

    /// After a failed write or sync the kernel may have dropped unwritten data from its page cache. The process then
    /// no longer knows what is on disk, so it must end immediately. The next start reads the log again.
    fn failed(&self, error: &mainstay_wal::Error) {
        tracing::error!(target: logging::FATAL, %error, "the raft log cannot be written; this member stops");
        logging::close();
        eprintln!("mainstay: the raft log cannot be written; this member stops: {error}");
        std::process::exit(EXIT_DISK_FAILED);
    }
}
