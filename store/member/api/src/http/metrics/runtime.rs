//! Metrics of the Go runtime. etcd's dashboards and tests query them. The metrics for threads and
//! memory have real values. The others, for example those of the garbage collector, are zero.

use mainstay_threads::cores;

use super::process;
use crate::context::Context;
use crate::metrics::MetricsText;

/// Gauges of Go's memory management and garbage collector. They are always zero.
const GAUGES: [&str; 16] = [
    "go_gc_gogc_percent",
    "go_gc_gomemlimit_bytes",
    "go_memstats_buck_hash_sys_bytes",
    "go_memstats_gc_sys_bytes",
    "go_memstats_heap_idle_bytes",
    "go_memstats_heap_objects",
    "go_memstats_heap_released_bytes",
    "go_memstats_last_gc_time_seconds",
    "go_memstats_mcache_inuse_bytes",
    "go_memstats_mcache_sys_bytes",
    "go_memstats_mspan_inuse_bytes",
    "go_memstats_mspan_sys_bytes",
    "go_memstats_next_gc_bytes",
    "go_memstats_other_sys_bytes",
    "go_memstats_stack_inuse_bytes",
    "go_memstats_stack_sys_bytes",
];
const COUNTERS: [&str; 3] = [
    "go_memstats_alloc_bytes_total",
    "go_memstats_frees_total",
    "go_memstats_mallocs_total",
];
/// All of these show the resident memory of the process, as in `/debug/vars`.
const MEMORY: [&str; 5] = [
    "go_memstats_alloc_bytes",
    "go_memstats_heap_alloc_bytes",
    "go_memstats_heap_inuse_bytes",
    "go_memstats_heap_sys_bytes",
    "go_memstats_sys_bytes",
];

pub fn write(text: &mut MetricsText, context: &Context) {
    const ZERO_HELP: &str = "Zero: this server has no Go runtime.";
    for name in GAUGES {
        text.gauge(name, ZERO_HELP).value(0);
    }
    for name in COUNTERS {
        text.counter(name, ZERO_HELP).value(0);
    }
    text.empty_summary("go_gc_duration_seconds", ZERO_HELP);
    text.gauge("go_info", "Information about the Go environment.")
        .labelled(&[("version", "none")], 1);
    let memory = process::resident_bytes_of_process().unwrap_or_default();
    for name in MEMORY {
        text.gauge(name, "Resident memory of the process in bytes.")
            .value(memory);
    }
    text.gauge("go_goroutines", "Tasks of the client threads.")
        .value(context.client_threads.tasks());
    text.gauge("go_threads", "Threads of the process.")
        .value(process::threads_of_process().unwrap_or_default());
    text.gauge(
        "go_sched_gomaxprocs_threads",
        "Cores that the process may use.",
    )
    .value(cores());
}
