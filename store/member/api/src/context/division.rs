//! Tells the memory budget what the member uses, and resizes the caches as the budget decides.

use std::sync::Arc;

use mainstay_admission::memory::{Division, Usage};
use mainstay_wire::budget::Budget;

use super::{Context, Shared};

/// RocksDB has up to this many write buffers.
const WRITE_BUFFERS: usize = 4;
/// Entries wait on their way from the leader, in raft, and before apply.
const LOG_QUEUES: usize = 3;

/// What the server finds out about its process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observed {
    /// See [`Usage`].
    pub limit: usize,
    pub measured: usize,
    pub sizes: CacheSizes,
}

/// What the flags and the limit allow, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheSizes {
    pub records: usize,
    pub blocks: usize,
    pub write_buffer: usize,
    /// Above this memory of the index of keys, the member raises NOSPACE.
    pub index_max: Option<u64>,
}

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
    pub fn divide_memory(&self, observed: Observed) -> Division {
        let (memory, sizes) = (&self.limits.memory, observed.sizes);
        let (tenants, store) = (self.applied_state.tenants(), self.store());
        let hubs = || tenants.all().map(|tenant| &tenant.hub);
        let [write_buffers, blocks, tables] =
            store.database_memory().map(|(_, bytes)| bytes as usize);
        let budgets = self.budgets();
        let division = memory.divide(Usage {
            limit: observed.limit,
            measured: observed.measured,
            index: tenants.index_bytes() as usize,
            connections: budgets.iter().map(|budget| budget.connections.get()).sum(),
            database: write_buffers + blocks + tables,
            fixed: write_buffers.max(WRITE_BUFFERS * sizes.write_buffer)
                + blocks.max(sizes.blocks)
                + tables
                + LOG_QUEUES * memory.log_queue_bytes(),
            caches: store.record_cache_bytes() as usize
                + hubs().map(|hub| hub.recent_bytes()).sum::<usize>(),
            full_caches: sizes.records + hubs().map(|hub| hub.full_recent_bytes()).sum::<usize>(),
        });
        *self.observed.lock() = observed;
        store.resize_memory(memory.cache_bytes(sizes.records), sizes.write_buffer);
        hubs().for_each(|hub| hub.trim_caches());
        memory.reclaim();
        division
    }
}
