//! Reads the limit and the memory of the process again and again, and lets the budget follow them.

use std::sync::Arc;
use std::time::Duration;

use mainstay_admission::limits::STREAM_BYTES;
use mainstay_admission::memory::{CONNECTION_BYTES, INTERVAL, Observed};
use mainstay_api::Context;
use mainstay_threads::{base_tick, next_tick, process_cpu_time};
use mainstay_transport::ConnectionLimiter;
use tokio::{task::spawn_blocking, time::Instant};

use crate::flags::memory::MemoryFlags;
use crate::flags::memory_limit::{self, Groups};
use crate::process::fit_heap;

/// The limit rarely changes, and reading it opens several files.
const LIMIT_INTERVAL: Duration = Duration::from_secs(1);
/// A process needs CPU time to take memory. With less than this since the last division, it can have taken only a few megabytes.
const IDLE_CPU_TIME: Duration = Duration::from_millis(4);
/// One connection can hold much more than its share, so the next division may find no excess.
const CLOSED_AT_ONCE_MAX: usize = 64;

pub async fn divide_regularly(
    context: Arc<Context>,
    mut flags: MemoryFlags,
    clients: ConnectionLimiter,
) -> ! {
    let (mut limit_due, mut busy_from) = (Instant::now(), Duration::ZERO);
    let mut groups = Groups::default();
    loop {
        let reads_limit = Instant::now() >= limit_due;
        if reads_limit {
            limit_due = next_tick(LIMIT_INTERVAL);
        }
        if reads_limit || process_cpu_time() >= busy_from || context.limits.memory.has_waiter() {
            let (context, clients) = (context.clone(), clients.clone());
            let known = (!reads_limit).then(|| groups.clone());
            match spawn_blocking(move || divide(&context, flags, known, &clients)).await {
                Ok(now) => (flags, groups) = now,
                Err(error) => tracing::error!(%error, "cannot divide the memory"),
            }
            busy_from = process_cpu_time() + IDLE_CPU_TIME;
        } else {
            context.reclaim_memory();
        }
        base_tick(INTERVAL).await;
    }
}

/// Without `known` groups, reads the groups and their limit. Returns the flags with the present limit, and the groups.
fn divide(
    context: &Context,
    before: MemoryFlags,
    known: Option<Groups>,
    clients: &ConnectionLimiter,
) -> (MemoryFlags, Groups) {
    let mut flags = before;
    let groups = known.unwrap_or_else(|| {
        let groups = Groups::read();
        flags.detected = groups.limit();
        groups
    });
    let (limit, is_resized) = (flags.usable_bytes(), flags.limit() != before.limit());
    if is_resized {
        tracing::info!(bytes = flags.limit(), "the memory limit has changed");
    }
    let sockets = groups.used_by_sockets().unwrap_or(0) as usize;
    let measure = || memory_limit::used_by_this_process().unwrap_or(0) as usize + sockets;
    let mut measured = measure();
    // The pages that the allocator keeps are the first cache to go.
    if is_resized || measured > flags.shares().trim_heap() {
        fit_heap(flags.limit());
        measured = measure();
    }
    let plan = context.divide_memory(Observed {
        limit,
        measured,
        sockets,
        sizes: flags.sizes(),
    });
    clients.lower_max(plan.connections_max / CONNECTION_BYTES);
    let surplus = plan.excess.div_ceil(CONNECTION_BYTES + STREAM_BYTES);
    clients.close(surplus.min(CLOSED_AT_ONCE_MAX));
    (flags, groups)
}
