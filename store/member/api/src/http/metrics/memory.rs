//! Where the memory of a member is.

use mainstay_apply::{DEFAULT_STORE_NAME, Tenant};

use crate::context::Context;
use crate::limits::{CONNECTION_BYTES, STREAM_BYTES};
use crate::metrics::MetricsText;
use crate::wire::budget::Budget;

pub fn write(context: &Context, text: &mut MetricsText) {
    let tenants = context.applied_state.tenants();
    let store = context.store();
    let events: usize = tenants.all().map(|tenant| tenant.hub.recent_bytes()).sum();
    let parts = [
        ("index", tenants.index_bytes()),
        ("record_cache", store.record_cache_bytes()),
        ("recent_events", events as u64),
    ];
    for (part, bytes) in parts.into_iter().chain(store.database_memory()) {
        text.gauge(
            "mainstay_memory_bytes",
            "The memory of the data of all stores, and of its caches.",
        )
        .labelled(&[("part", part)], bytes);
    }
    let mut of_clients = |name: &str, tenant: &Tenant, budget: &Budget| {
        let streams = context
            .pools
            .of_streams()
            .map(|pool| pool.held_by(budget.owner));
        for (part, bytes) in [
            ("connections", budget.connections.get() * CONNECTION_BYTES),
            ("streams", streams.iter().sum::<usize>() * STREAM_BYTES),
            ("requests", budget.own_request_bytes()),
            ("responses", context.pools.responses.held_by(budget.owner)),
            ("events", tenant.hub.unsent_bytes()),
        ] {
            text.gauge(
                "mainstay_client_memory_bytes",
                "The estimated memory that the clients of a store hold on this member.",
            )
            .labelled(&[("store", name), ("part", part)], bytes);
        }
    };
    of_clients(DEFAULT_STORE_NAME, &context.tenant, &context.budget);
    for tenant in tenants.others() {
        if let Some(budget) = context.budget_of(tenant.id) {
            of_clients(&tenant.settings().name, tenant, &budget);
        }
    }
}
