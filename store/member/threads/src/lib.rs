//! The threads of a member, and the hand-overs between them. `docs/internals/requests.md#threads` says what
//! runs on which thread.
//!
//! Waking another thread costs a system call, and often a context switch. So work moves between
//! threads in batches, with one wake-up for each batch:
//!
//! - [`Queue`] carries work from the client threads to the consensus thread, and from there to the
//!   apply thread.
//! - [`wake_together`] wakes the requests that have their results, with one wake-up for each client
//!   thread.
//! - [`tick`] lets the periodic tasks of a thread share their wake-ups.
//!
//! [`ClientThreads`] and [`TaskThread`] run async tasks. A [`Pool`] runs work that blocks.

mod clients;
#[cfg(test)]
mod interleavings;
mod own_task;
mod pool;
mod priority;
mod queue;
mod role;
pub mod simulated;
mod sync;
mod task_thread;
mod tick;
mod wake;
mod work;

pub use clients::{ClientThreads, ConnectionSpawner};
pub use own_task::run_in_own_task;
pub use pool::Pool;
pub use priority::use_normal_priority;
pub use queue::Queue;
pub use role::assert_not_consensus_thread;
pub use task_thread::{BLOCKING_THREADS_MAX, TaskThread};
pub use tick::{base_tick, next_tick, tick, ticks};
pub use wake::{client_task, wake_first, wake_together};
pub use work::Work;

/// The names of threads, as `top -H` and `/proc` show them.
pub mod names {
    pub const CLIENT: &str = "client";
    pub const CONSENSUS: &str = "consensus";
    pub const APPLY: &str = "apply";
    /// Large reads for clients.
    pub const SCAN: &str = "scan";
    pub const PASSWORDS: &str = "passwords";
    /// Reads log entries and old values from disk.
    pub const READER: &str = "reader";
    /// Runs the work of `tokio::task::spawn_blocking`, mostly on files.
    pub const BLOCKING: &str = "blocking";
}

/// The stack size of threads that decode requests. In a development build, nested txns need more than
/// Rust's default of 2 MiB. The main thread on Linux has the same stack size as these threads.
pub const STACK_BYTES: usize = 8 << 20;

/// The number of cores that this process may use. It respects `taskset` and the CPU limit of a
/// container.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The time for which this thread has had a core.
pub fn cpu_time() -> std::time::Duration {
    read_clock(rustix::time::ClockId::ThreadCPUTime)
}

/// The sum of [`cpu_time`] for all threads.
pub fn process_cpu_time() -> std::time::Duration {
    read_clock(rustix::time::ClockId::ProcessCPUTime)
}

fn read_clock(clock: rustix::time::ClockId) -> std::time::Duration {
    rustix::time::clock_gettime(clock)
        .try_into()
        .unwrap_or_default()
}
