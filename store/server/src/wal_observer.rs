//! Passes the measurements of the raft log to the metrics, and ends the process when the log fails.

use std::sync::Arc;
use std::time::Duration;

use mainstay_wal::Observer;

/// Exit code when the raft log cannot be written.
const EXIT_DISK_FAILED: i32 = 70;

pub struct WalObserver(pub Arc<mainstay_api::StorageMetrics>);

impl Observer for WalObserver {
    fn synced(&self, took: Duration) {
        self.0.wal_fsync.observe(took);
    }

    fn written(&self, records: usize, bytes: usize, took: Duration) {
        self.0.wal_write.observe(took);
        self.0.wal_batches.inc();
        self.0.wal_records.inc_by(records as u64);
        self.0.wal_bytes.add(bytes as i64);
    }

    fn rolled(&self) {
        self.0.wal_segments.inc();
    }

    /// After a failed write or sync the kernel may have dropped unwritten data from its page cache. The process then
    /// no longer knows what is on disk, so it must end immediately. The next start reads the log again.
    fn failed(&self, error: &mainstay_wal::Error) {
        tracing::error!(%error, "the raft log cannot be written; this member stops");
        eprintln!("mainstay: the raft log cannot be written; this member stops: {error}");
        std::process::exit(EXIT_DISK_FAILED);
    }
}
