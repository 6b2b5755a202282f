//! Tells the memory budget what the member uses, and resizes the caches as the budget decides.

use std::sync::Arc;

use mainstay_admission::memory::{Counted, Observed, Plan};
use mainstay_wire::budget::Budget;

use super::{Context, Shared};

impl Shared {
    pub fn observed(&self) -> Observed {
        *self.observed.lock()
    }
}

impl Context {
    /// The budgets of the host and of all stores that have had a client.
    pub(crate) fn budgets(&self) -> Vec<Arc<Budget>> {
        let stores = self.stores.lock();
        let of_stores = stores.values().map(|parts| parts.budget.clone());
        of_stores.chain([self.budget.clone()]).collect()
    }

    /// Takes the place of [`Context::divide_memory`] in an interval in which the member was idle.
    pub fn reclaim_memory(&self) {
        self.limits.memory.reclaim();
    }

    /// Call this once in each [`mainstay_admission::memory::INTERVAL`], on a thread that may block.
    pub fn divide_memory(&self, observed: Observed) -> Plan {
        let memory = &self.limits.memory;
        let (tenants, store) = (self.applied_state.tenants(), self.store());
        let hubs = || tenants.all().map(|tenant| &tenant.hub);
        let [write_buffers, blocks, tables] =
            store.database_memory().map(|(_, bytes)| bytes as usize);
        let events: usize = hubs().map(|hub| hub.recent_bytes()).sum();
        let counted = Counted {
            index: tenants.index_bytes() as usize,
            write_buffers,
            blocks,
            tables,
            caches: store.record_cache_bytes() as usize + events,
            full_event_caches: hubs().map(|hub| hub.full_recent_bytes()).sum(),
        };
        let plan = memory.divide(observed, counted);
        *self.observed.lock() = observed;
        store.resize_memory(
            memory.cache_bytes(observed.sizes.records),
            plan.write_buffer,
        );
        let index_max = observed.sizes.index_max.unwrap_or(u64::MAX);
        let beside_keys = index_max.saturating_sub(tenants.needed_index_bytes()) as usize;
        let beside_clients = plan.spare_resident + store.all_version_bytes() as usize;
        store.limit_versions(memory.shares().versions_within(beside_keys, beside_clients) as u64);
        hubs().for_each(|hub| hub.trim_caches());
        memory.reclaim();
        plan
    }
}
