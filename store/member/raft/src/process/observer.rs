//! Measurements of this crate, for metrics.

use std::time::Duration;

use mainstay_apply::{CommittedEntry, RequestCounts};

/// Receives measurements. The methods run on the threads that apply entries and receive snapshots,
/// so they must be fast.
pub trait Observer: Send + Sync {
    /// The apply thread begins a batch of entries.
    fn applying(&self) {}

    /// A batch of entries has been applied and committed to the store.
    fn applied(&self, entries: &[CommittedEntry], requests: &RequestCounts, took: Duration) {
        let _ = (entries, requests, took);
    }

    /// Called with `true` before the member replaces its store with a snapshot, and with `false`
    /// afterwards.
    fn installing(&self, in_progress: bool) {
        let _ = in_progress;
    }

    /// A snapshot has been received from the leader. `took` is the total time. It includes
    /// `sync_time`, the time to verify, sync and open the files.
    fn snapshot_received(&self, took: Duration, sync_time: Duration) {
        let _ = (took, sync_time);
    }
}
