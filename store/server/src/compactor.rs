//! Automatic compaction (`--auto-compaction-mode`). Only the leader proposes it.

use std::collections::VecDeque;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::CompactionRequest;
use mainstay_raft::Node;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};

use crate::settings::AutoCompaction;

/// Time between two compactions in revision mode, as in etcd.
const REVISION_INTERVAL: Duration = Duration::from_secs(300);
/// Longest time between two compactions in periodic mode, as in etcd.
const PERIOD_MAX: Duration = Duration::from_secs(3600);
/// In periodic mode, how many times the current revision is recorded between two compactions.
const SAMPLES: u32 = 10;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(7);

pub async fn run(mode: AutoCompaction, node: Node, applied_state: AppliedState) {
    match mode {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(retention) => {
            compact_periodically(retention, node, applied_state).await
        }
        AutoCompaction::Revisions(kept) => compact_by_revision(kept, node, applied_state).await,
    }
}

/// Records the current revision regularly, and compacts to the revision that was current `retention` ago.
async fn compact_periodically(retention: Duration, node: Node, applied_state: AppliedState) {
    let period = retention.min(PERIOD_MAX);
    let sample_interval = (period / SAMPLES).max(Duration::from_millis(1));
    let mut history = History::default();
    let mut last_compaction = Instant::now();
    let mut ticks = interval(sample_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let now = Instant::now();
        history.add(now, applied_state.store().revision());
        if now.duration_since(last_compaction) < period {
            continue;
        }
        if let Some(revision) = history.take_newest_of_age(now, retention) {
            last_compaction = now;
            compact(&node, &applied_state, revision).await;
        }
    }
}

async fn compact_by_revision(kept_revisions: i64, node: Node, applied_state: AppliedState) {
    // Not at the start: watchers need time to reconnect and to read the revisions that they missed.
    let mut ticks = interval_at(Instant::now() + REVISION_INTERVAL, REVISION_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let revision = applied_state
            .store()
            .revision()
            .saturating_sub(kept_revisions);
        compact(&node, &applied_state, revision).await;
    }
}

async fn compact(node: &Node, applied_state: &AppliedState, revision: i64) {
    if revision <= applied_state.store().compact_revision().max(0) || !node.is_leader() {
        return;
    }
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    match node.propose(Body::Compact(request), deadline).await {
        Ok(_) => tracing::info!(revision, "auto-compacted"),
        Err(error) => tracing::warn!(revision, %error, "auto-compaction failed"),
    }
}

/// Revisions with the times at which they were current, oldest first.
#[derive(Default)]
struct History(VecDeque<(Instant, i64)>);

impl History {
    fn add(&mut self, now: Instant, revision: i64) {
        self.0.push_back((now, revision));
    }

    /// Removes all revisions that are at least `age` old, and returns the newest of them.
    fn take_newest_of_age(&mut self, now: Instant, age: Duration) -> Option<i64> {
        let limit = now.checked_sub(age)?;
        let mut found = None;
        while let Some((at, revision)) = self.0.front().copied()
            && at <= limit
        {
            found = Some(revision);
            self.0.pop_front();
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_returns_the_revision_of_a_given_age() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let mut history = History::default();
        for (tick, revision) in [(0, 5), (1, 7), (2, 9), (3, 9)] {
            history.add(start + second * tick, revision);
        }
        let now = start + second * 3;
        assert_eq!(history.take_newest_of_age(now, second * 4), None);
        assert_eq!(history.take_newest_of_age(now, second * 2), Some(7));
        assert_eq!(history.take_newest_of_age(now, second), Some(9));
        assert_eq!(history.take_newest_of_age(now, second), None);
    }
}
