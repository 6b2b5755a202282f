//! Metrics about leases, and about logins that were refused before their password was checked.

use std::sync::atomic::Ordering::Relaxed;

use mainstay_logins::Reason;

use super::cumulative_buckets;
use crate::context::Context;
use crate::metrics::MetricsText;

pub fn write(context: &Context, text: &mut MetricsText) {
    let totals = context.tenant.leases.timers().totals();
    let granted = totals.granted.load(Relaxed);
    text.counter(
        "etcd_debugging_lease_granted_total",
        "The total number of granted leases.",
    )
    .value(granted);
    text.counter(
        "etcd_debugging_lease_revoked_total",
        "The total number of revoked leases.",
    )
    .value(totals.revoked.load(Relaxed));
    text.counter(
        "etcd_debugging_lease_renewed_total",
        "The number of renewed leases seen by the leader.",
    )
    .value(totals.renewed.load(Relaxed));
    text.counter(
        "etcd_debugging_server_lease_expired_total",
        "The total number of expired leases.",
    )
    .value(totals.expired.load(Relaxed));
    let buckets = cumulative_buckets(1.0, &totals.ttl_buckets);
    let seconds = totals.ttl_seconds.load(Relaxed) as f64;
    text.histogram(
        "etcd_debugging_lease_ttl_total",
        "Bucketed histogram of lease TTLs.",
    )
    .snapshot(&[], &buckets, granted, seconds);
    text.gauge("mainstay_leases", "Leases that exist.")
        .value(context.tenant.leases.count());
    let mut refusals = text.counter(
        "mainstay_log_ins_refused_total",
        "Logins refused before their password was checked, by reason.",
    );
    for reason in Reason::ALL {
        let count = context.logins.refusals.total_of(reason);
        refusals.labelled(&[("reason", reason.label())], count);
    }
}
