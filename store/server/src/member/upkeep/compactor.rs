//! Automatic compaction (`--auto-compaction-mode`, and the retention of each store). Only the leader proposes it.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use mainstay_apply::{AppliedState, Tenant};
use mainstay_auth::Caller;
use mainstay_ids::StoreId;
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
/// How often the stores with a retention are looked at.
const STORES_INTERVAL: Duration = Duration::from_secs(1);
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

async fn compact_periodically(retention: Duration, node: Node, applied_state: AppliedState) {
    let mut schedule = Schedule::new(retention);
    let mut ticks = interval(schedule.sample_interval());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        schedule.step(&node, applied_state.default_tenant()).await;
    }
}

/// Compacts each store that has a retention. Never returns.
pub async fn run_for_stores(node: Node, applied_state: AppliedState) {
    let mut schedules: HashMap<StoreId, Schedule> = HashMap::new();
    loop {
        applied_state
            .wait_for_tenants(|tenants| {
                tenants
                    .others()
                    .any(|tenant| tenant.settings().retention_seconds > 0)
            })
            .await;
        tokio::time::sleep(STORES_INTERVAL).await;
        let tenants = applied_state.tenants();
        schedules.retain(|id, _| tenants.get(*id).is_some());
        for tenant in tenants.others() {
            let retention = Duration::from_secs(tenant.settings().retention_seconds);
            if retention.is_zero() {
                continue;
            }
            let schedule = schedules
                .entry(tenant.id)
                .or_insert_with(|| Schedule::new(retention));
            schedule.retention = retention;
            if schedule.sampled_at.elapsed() >= schedule.sample_interval() {
                schedule.step(&node, tenant).await;
            }
        }
    }
}

/// Records the current revision regularly, and compacts to the revision that was current `retention` ago.
struct Schedule {
    retention: Duration,
    history: History,
    sampled_at: Instant,
    compacted_at: Instant,
}

impl Schedule {
    fn new(retention: Duration) -> Schedule {
        let now = Instant::now();
        Schedule {
            retention,
            history: History::default(),
            sampled_at: now,
            compacted_at: now,
        }
    }

    fn sample_interval(&self) -> Duration {
        (self.retention.min(PERIOD_MAX) / SAMPLES).max(Duration::from_millis(1))
    }

    async fn step(&mut self, node: &Node, tenant: &Tenant) {
        let now = Instant::now();
        self.sampled_at = now;
        self.history.add(now, tenant.store().revision());
        if now.duration_since(self.compacted_at) >= self.retention.min(PERIOD_MAX)
            && let Some(revision) = self.history.take_newest_of_age(now, self.retention)
        {
            self.compacted_at = now;
            compact(node, tenant, revision).await;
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
        compact(&node, applied_state.default_tenant(), revision).await;
    }
}

async fn compact(node: &Node, tenant: &Tenant, revision: i64) {
    if revision <= tenant.store().compact_revision().max(0)
        || !node.is_leader()
        || tenant.is_standby()
    {
        return;
    }
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    let store = (!tenant.is_default()).then(|| tenant.settings().name.clone());
    match node
        .propose_for(tenant.id, Caller::Member, Body::Compact(request), deadline)
        .await
    {
        Ok(_) => tracing::info!(store, revision, "auto-compacted"),
        Err(error) => tracing::warn!(store, revision, %error, "auto-compaction failed"),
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
