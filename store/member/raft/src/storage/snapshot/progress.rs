//! Logs how far a snapshot has come.

use std::time::{Duration, Instant};

use mainstay_mvcc::SnapshotFile;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub struct Progress {
    /// `sending` or `receiving`.
    direction: &'static str,
    bytes: u64,
    pub remaining_bytes: u64,
    logged_at: Instant,
}

impl Progress {
    /// The transfer begins or continues with the file that has the number `first`.
    pub fn begin(direction: &'static str, files: &[SnapshotFile], first: usize) -> Progress {
        let bytes = total_bytes(files);
        let remaining_bytes = total_bytes(files.get(first..).unwrap_or_default());
        match first {
            0 => tracing::info!(files = files.len(), bytes, "{direction} a snapshot"),
            _ => tracing::info!(
                bytes,
                remaining_bytes,
                "{direction} the rest of an interrupted snapshot"
            ),
        }
        Progress {
            direction,
            bytes,
            remaining_bytes,
            logged_at: Instant::now(),
        }
    }

    pub fn advance(&mut self, bytes: usize) {
        self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes as u64);
        if self.logged_at.elapsed() >= LOG_INTERVAL {
            self.logged_at = Instant::now();
            let Progress {
                direction,
                bytes,
                remaining_bytes,
                ..
            } = *self;
            tracing::info!(
                direction,
                bytes,
                remaining_bytes,
                "the transfer of the snapshot continues"
            );
        }
    }
}

pub fn total_bytes(files: &[SnapshotFile]) -> u64 {
    files
        .iter()
        .fold(0, |sum, file| sum.saturating_add(file.size))
}
