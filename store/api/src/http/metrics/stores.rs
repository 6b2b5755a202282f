//! Metrics with the label `store`. They are few, because a cluster can have thousands of stores.

use std::sync::atomic::Ordering::Relaxed;

use crate::context::Context;
use crate::metrics::MetricsText;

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
    .value(tenants.format());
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
        let Some(share) = context.share_of(tenant.id) else {
            continue;
        };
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
