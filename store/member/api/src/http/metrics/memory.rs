//! Where the memory of a member is.

use mainstay_admission::memory::CONNECTION_BYTES;
use mainstay_apply::{DEFAULT_STORE_NAME, Tenant};
use mainstay_wire::budget::Budget;

use crate::context::Context;
use crate::metrics::MetricsText;

pub fn write(context: &Context, text: &mut MetricsText) {
    let tenants = context.applied_state.tenants();
    let mut of_clients = write_clients(DEFAULT_STORE_NAME, &context.tenant, &context.budget, text);
    for tenant in tenants.others() {
        if let Some(budget) = context.budget_of(tenant.id) {
            of_clients += write_clients(&tenant.settings().name, tenant, &budget, text);
        }
    }
    let store = context.store();
    let events: usize = tenants.all().map(|tenant| tenant.hub.recent_bytes()).sum();
    let mut parts = vec![
        ("index", tenants.index_bytes()),
        ("record_cache", store.record_cache_bytes()),
        ("recent_events", events as u64),
    ];
    parts.extend(store.database_memory());
    let counted = of_clients as u64 + parts.iter().map(|(_, bytes)| bytes).sum::<u64>();
    let used = counted.max(context.observed().measured as u64);
    parts.push(("other", used - counted));
    for (part, bytes) in parts {
        text.gauge(
            "mainstay_memory_bytes",
            "The memory of the data of all stores, of its caches, and of the rest of the process.",
        )
        .labelled(&[("part", part)], bytes);
    }
    text.gauge(
        "mainstay_memory_used_bytes",
        "The sum of mainstay_memory_bytes and mainstay_client_memory_bytes.",
    )
    .value(used);
    write_budget(context, text);
}

fn write_budget(context: &Context, text: &mut MetricsText) {
    let (memory, plan) = (&context.limits.memory, context.limits.memory.plan());
    text.gauge(
        "mainstay_memory_limit_bytes",
        "The memory limit of the member, or without one the memory of its machine.",
    )
    .value(memory.limit());
    for (part, bytes) in [
        ("margin", plan.margin),
        ("fixed", plan.fixed),
        ("resident", plan.resident),
        ("unexplained", plan.unexplained),
        ("caches", plan.caches),
        ("transit", plan.transit),
    ] {
        text.gauge(
            "mainstay_memory_budget_bytes",
            "How the member divides its limit.",
        )
        .labelled(&[("part", part)], bytes);
    }
}

/// Returns the sum.
fn write_clients(name: &str, tenant: &Tenant, budget: &Budget, text: &mut MetricsText) -> usize {
    let parts = [
        ("connections", budget.connections.get() * CONNECTION_BYTES),
        ("streams", budget.streams.bytes()),
        ("watches", tenant.hub.watch_bytes()),
        ("requests", budget.requests.bytes()),
        ("responses", budget.responses.bytes()),
        ("backlog", budget.backlog.bytes()),
        ("events", tenant.hub.unsent_bytes()),
    ];
    for (part, bytes) in parts {
        text.gauge(
            "mainstay_client_memory_bytes",
            "The estimated memory that the clients of a store hold on this member.",
        )
        .labelled(&[("store", name), ("part", part)], bytes);
    }
    parts.iter().map(|(_, bytes)| bytes).sum()
}
