//! Notifies about changes of the leader, the term or the members.

use openraft::async_runtime::WatchReceiver;
use tokio_util::sync::CancellationToken;

use crate::leadership::{Leadership, MetricsWatch};

/// Notifies when raft sees another leader, term or membership. It does not notify when a leader
/// stops responding, because raft does not report that. Call [`Node::leader`](crate::Node::leader)
/// to check whether the leader still responds.
pub struct ClusterChanges {
    metrics: MetricsWatch,
    stop: CancellationToken,
}

impl ClusterChanges {
    pub(crate) fn new(leadership: &Leadership, stop: CancellationToken) -> ClusterChanges {
        let metrics = leadership.watch();
        ClusterChanges { metrics, stop }
    }

    /// Waits for the next change. Returns false once the node has stopped.
    pub async fn next(&mut self) -> bool {
        tokio::select! {
            changed = self.metrics.changed() => changed.is_ok(),
            () = self.stop.cancelled() => false,
        }
    }
}
