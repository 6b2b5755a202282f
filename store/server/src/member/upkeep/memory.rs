//! Reads the limit and the memory of the process again and again, and lets the budget follow them.

use std::sync::Arc;

use mainstay_api::{Context, Observed};
use mainstay_threads::memory::INTERVAL;
use mainstay_transport::ConnectionLimiter;
use tokio::{task::spawn_blocking, time::sleep};

use crate::flags::{memory::MemoryFlags, memory_limit};
use crate::process::fit_heap;

pub async fn divide_regularly(
    context: Arc<Context>,
    mut flags: MemoryFlags,
    clients: ConnectionLimiter,
) -> ! {
    loop {
        let (context, clients) = (context.clone(), clients.clone());
        match spawn_blocking(move || divide(&context, flags, &clients)).await {
            Ok(now) => flags = now,
            Err(error) => tracing::error!(%error, "cannot divide the memory"),
        }
        sleep(INTERVAL).await;
    }
}

/// Returns the flags with the present limit.
fn divide(context: &Context, before: MemoryFlags, clients: &ConnectionLimiter) -> MemoryFlags {
    let mut flags = before;
    flags.detected = memory_limit::of_this_process();
    let (limit, is_resized) = (flags.usable_bytes(), flags.limit() != before.limit());
    if is_resized {
        tracing::info!(bytes = flags.limit(), "the memory limit has changed");
    }
    let measure = || memory_limit::used_by_this_process().unwrap_or(0) as usize;
    let mut measured = measure();
    // The pages that the allocator keeps are the first cache to go.
    if is_resized || measured > limit / 2 {
        fit_heap(flags.limit());
        measured = measure();
    }
    let division = context.divide_memory(Observed {
        limit,
        measured,
        sizes: flags.sizes(),
    });
    clients.lower_max(division.connections_max);
    flags
}
