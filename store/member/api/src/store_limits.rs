//! The limits that a store has reached. The list of stores, the metrics and the log show the same ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use mainstay_admission::limits::STREAM_BYTES;
use mainstay_admission::memory::CONNECTION_BYTES;
use mainstay_admission::{StoreLimit, limit};
use mainstay_apply::Tenant;
use mainstay_ids::StoreId;
use mainstay_proto::etcdserverpb::{AlarmMember, AlarmType};
use tokio::time::sleep;

use crate::context::Context;
use crate::error::Error;

/// A limit counts as reached for this time after it has refused a request, unless the settings change.
const REFUSAL_TIME: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// For the limits that only their refusals show.
fn limit_of_error(error: Error) -> Option<StoreLimit> {
    match error {
        Error::TooManyRequests | Error::ResponseTooLate => Some(StoreLimit::Rate),
        Error::TooManyCalls => Some(StoreLimit::OpenCalls),
        Error::TooMuchWork | Error::ResponseTooCostly => Some(StoreLimit::Work),
        Error::StoreMemoryExceeded => Some(StoreLimit::Memory),
        Error::ResponseTooLarge | Error::ResponseLost => Some(StoreLimit::ResponseSize),
        _ => None,
    }
}

fn has(alarms: &[AlarmMember], kind: AlarmType) -> bool {
    alarms.iter().any(|alarm| alarm.alarm() == kind)
}

/// Finds the limits of many stores. Create it anew for each look.
pub struct ReachedLimits<'a> {
    context: &'a Context,
    of_cluster: BTreeSet<StoreLimit>,
}

impl ReachedLimits<'_> {
    pub fn new(context: &Context) -> ReachedLimits<'_> {
        let (alarms, quota) = (context.applied_state.alarms(), limit(context.quota_bytes));
        let used = context
            .applied_state
            .tenants()
            .logical_bytes()
            .unsigned_abs() as usize;
        // The cluster refuses large writes first.
        let is_full = quota.saturating_sub(used) <= context.limits.request_bytes.min(quota / 10);
        let states = [
            (
                StoreLimit::ClusterFull,
                is_full || has(&alarms, AlarmType::Nospace),
            ),
            (StoreLimit::ClusterCorrupt, has(&alarms, AlarmType::Corrupt)),
        ];
        ReachedLimits {
            context,
            of_cluster: reached(states).collect(),
        }
    }

    pub fn of(&self, tenant: &Tenant) -> BTreeSet<StoreLimit> {
        let (settings, registry) = (tenant.settings(), tenant.auth.registry());
        let is_costly = |hash| self.context.logins.is_too_costly_for_stores(hash);
        let states = [
            (StoreLimit::Quota, has(&tenant.alarms(), AlarmType::Nospace)),
            (
                StoreLimit::Corrupt,
                has(&tenant.alarms(), AlarmType::Corrupt),
            ),
            (StoreLimit::Memory, tenant.is_over_memory()),
            (StoreLimit::UnsentEvents, tenant.hub.is_full()),
            (
                StoreLimit::Watchers,
                tenant.hub.stats().watchers >= limit(settings.watchers) as u64,
            ),
            (
                StoreLimit::CostlyPassword,
                !tenant.is_default() && registry.password_hashes().any(is_costly),
            ),
        ];
        let mut limits = self.of_cluster.clone();
        limits.extend(reached(states));
        if let Some(budget) = self.context.budget_of(tenant.id) {
            let has_many_streams = budget.streams.bytes() + tenant.hub.watch_bytes()
                > budget.memory().shares().many_streams()
                && !budget.streams.grant().try_keep(STREAM_BYTES);
            limits.extend(reached([
                (StoreLimit::Streams, has_many_streams),
                (
                    StoreLimit::UnsentResponses,
                    budget.responses.bytes() > 0 && budget.are_readers_in_the_way(),
                ),
                (
                    StoreLimit::Connections,
                    budget.connections.get()
                        > self
                            .context
                            .limits
                            .connections
                            .min(budget.memory().plan().connections_max / CONNECTION_BYTES)
                            / 2,
                ),
            ]));
        }
        if let Some(share) = self.context.share_of(tenant.id) {
            let refusals = share.refusals.lock();
            let states = refusals.iter().map(|(limit, (at, under))| {
                (*limit, at.elapsed() < REFUSAL_TIME && *under == settings)
            });
            limits.extend(reached(states));
        }
        limits
    }
}

fn reached(
    states: impl IntoIterator<Item = (StoreLimit, bool)>,
) -> impl Iterator<Item = StoreLimit> {
    states
        .into_iter()
        .filter_map(|(limit, is_reached)| is_reached.then_some(limit))
}

impl Context {
    /// Call this for each error that a limit has caused.
    pub fn record_refusal(&self, error: Error) {
        if let Some((turns, limit)) = self.turns().zip(limit_of_error(error)) {
            turns.record_refusal(limit);
        }
    }
}

/// Logs when a store reaches a limit, and when that ends. Runs until the member stops.
pub async fn log_store_limits(context: Arc<Context>) {
    let mut logged: BTreeMap<StoreId, BTreeSet<StoreLimit>> = BTreeMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let (tenants, limits) = (
            context.applied_state.tenants(),
            ReachedLimits::new(&context),
        );
        logged.retain(|id, _| tenants.get(*id).is_some());
        for tenant in tenants.others() {
            let (now, store) = (limits.of(tenant), &tenant.settings().name);
            let before = logged.entry(tenant.id).or_default();
            for limit in now.difference(before) {
                tracing::warn!(store, limit = limit.name(), "a store has reached a limit");
            }
            for limit in before.difference(&now) {
                tracing::info!(
                    store,
                    limit = limit.name(),
                    "a store is within a limit again"
                );
            }
            *before = now;
        }
    }
}
