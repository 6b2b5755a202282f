//! Metrics with the label `store`. They are few, because a cluster can have thousands of stores.

use std::sync::atomic::Ordering::Relaxed;

use mainstay_apply::DEFAULT_STORE_NAME;

use crate::context::Context;
use crate::metrics::MetricsText;
use crate::services::migration;
use crate::store_limits::ReachedLimits;

pub fn write(context: &Context, text: &mut MetricsText) {
    let tenants = context.applied_state.tenants();
    text.gauge(
        "mainstay_stores",
        "Stores that serve, without the default store.",
    )
    .value(tenants.others().count());
    text.gauge(
        "mainstay_format_in_use",
        "The format of the data. A release that does not know it cannot run this member.",
    )
    .value(tenants.format as u32);
    for tenant in tenants.all().filter(|tenant| tenant.is_standby()) {
        let settings = tenant.settings();
        let name = if tenant.is_default() {
            DEFAULT_STORE_NAME
        } else {
            &settings.name
        };
        text.gauge(
            "mainstay_standby_revision",
            "The revision of a store that refuses its clients, because it moves or has moved.",
        )
        .labelled(&[("store", name)], tenant.store().revision());
        if let Some(lag) = migration::lag(tenant) {
            text.gauge("mainstay_standby_lag_seconds", "How long ago the source of a standby had no later revision. Missing while that is unknown.").labelled(&[("store", name)], lag.as_secs_f64());
        }
    }
    let (pools, budgets) = (&context.pools, context.budgets());
    for (pool, used) in [
        (
            "request_bytes",
            budgets.iter().map(|budget| budget.requests.bytes()).sum(),
        ),
        (
            "response_bytes",
            budgets.iter().map(|budget| budget.responses.bytes()).sum(),
        ),
        ("transit_bytes", context.limits.memory.in_transit()),
        ("scans", pools.scans.used()),
        ("backups", pools.backups.used()),
        ("writes", pools.writes.used() + pools.compactions.used()),
        ("lease_calls", pools.lease_calls.used()),
    ] {
        text.gauge(
            "mainstay_pool_used",
            "What all stores hold of something that they share.",
        )
        .labelled(&[("pool", pool)], used);
    }
    let limits = ReachedLimits::new(context);
    for tenant in tenants.others() {
        let (settings, store) = (tenant.settings(), tenant.store());
        let labels = [("store", settings.name.as_str())];
        text.gauge(
            "mainstay_store_size_bytes",
            "Bytes of a store that count for its quota.",
        )
        .labelled(&labels, store.logical_bytes());
        text.gauge(
            "mainstay_store_quota_bytes",
            "The quota of a store. Negative if it has none.",
        )
        .labelled(&labels, settings.quota_bytes);
        text.gauge("mainstay_store_alarms", "Active alarms of a store.")
            .labelled(&labels, tenant.alarms().len());
        text.gauge(
            "mainstay_store_watchers",
            "Watchers of a store on this member.",
        )
        .labelled(&labels, tenant.hub.stats().watchers);
        text.gauge(
            "mainstay_store_memory_bytes",
            "The memory of the index, the leases and the users of a store.",
        )
        .labelled(&labels, tenant.memory_bytes());
        text.counter(
            "mainstay_store_apply_work_total",
            "The work of applying the entries of a store. 256 KiB take about a millisecond.",
        )
        .labelled(&labels, tenant.work());
        for limit in limits.of(tenant) {
            text.gauge(
                "mainstay_store_limit_reached",
                "Present while a store is at this limit.",
            )
            .labelled(&[labels[0], ("limit", limit.name())], 1_u64);
        }
        let Some(share) = context.share_of(tenant.id) else {
            continue;
        };
        text.gauge(
            "mainstay_store_open_call_bytes",
            "The memory of the open calls of a store.",
        )
        .labelled(&labels, share.call_bytes.get());
        text.counter(
            "mainstay_store_requests_total",
            "Requests that count for the rate of a store.",
        )
        .labelled(&labels, share.requests.load(Relaxed));
        text.counter(
            "mainstay_store_requests_delayed_total",
            "Requests that waited for the rate of their store.",
        )
        .labelled(&labels, share.delayed.load(Relaxed));
        text.counter(
            "mainstay_store_requests_refused_total",
            "Requests that found the queue of their store full.",
        )
        .labelled(&labels, share.refused.load(Relaxed));
    }
}
