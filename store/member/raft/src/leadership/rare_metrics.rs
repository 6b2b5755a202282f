//! openraft's server metrics have the time of the last contact with the leader, so on a follower they change with every
//! append. This copy lacks that time. Waiting for it wakes no thread until the leader, the vote or the members change.

use openraft::async_runtime::{WatchReceiver, WatchSender};
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::TypeConfigExt;

use super::MetricsWatch;
use crate::types::TypeConfig;

/// The copy closes when raft stops. Call this on raft's thread.
pub fn follow(mut all: MetricsWatch) -> MetricsWatch {
    let (sender, rare) = TypeConfig::watch_channel(without_contact(&all));
    tokio::spawn(async move {
        while all.changed().await.is_ok() {
            let new = without_contact(&all);
            sender.send_if_modified(|old| std::mem::replace(old, new) != *old);
        }
    });
    rare
}

fn without_contact(all: &MetricsWatch) -> RaftServerMetrics<TypeConfig> {
    let mut metrics = all.borrow_watched().clone();
    metrics.last_leader_contact = None;
    metrics
}
