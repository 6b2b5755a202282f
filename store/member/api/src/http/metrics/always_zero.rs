//! Metrics of etcd for things that do not exist in this server. Dashboards and tests query these
//! names, and zero is the correct value.

use crate::metrics::{Buckets, MetricsText};

/// The store of the v2 API and the cache of `etcd grpc-proxy`. Neither is part of this server.
const COUNTERS: [(&str, &str); 3] = [
    (
        "etcd_debugging_store_expires_total",
        "Total number of expired keys.",
    ),
    (
        "etcd_debugging_store_watch_requests_total",
        "Total number of incoming watch requests (new or reestablished).",
    ),
    (
        "etcd_grpc_proxy_events_coalescing_total",
        "Total number of events coalescing",
    ),
];

/// These are gauges in etcd too, although some names end with `_total`.
const GAUGES: [(&str, &str); 6] = [
    (
        "etcd_grpc_proxy_cache_hits_total",
        "Total number of cache hits",
    ),
    (
        "etcd_grpc_proxy_cache_misses_total",
        "Total number of cache misses",
    ),
    (
        "etcd_debugging_store_watchers",
        "Count of currently active watchers.",
    ),
    (
        "etcd_grpc_proxy_cache_keys_total",
        "Total number of keys/ranges cached",
    ),
    (
        "etcd_grpc_proxy_watchers_coalescing_total",
        "Total number of current watchers coalescing",
    ),
    // This server releases space without defragmentation.
    (
        "etcd_disk_defrag_inflight",
        "Whether or not defrag is active on the member. 1 means active, 0 means not.",
    ),
];

/// Steps that do not exist in this server:
/// - steps of a bbolt commit. We use RocksDB.
/// - the snapshot file that etcd writes to shorten its log. Our store does not need such a file.
/// - the loop that sends watch events. Here each connection fetches its own events.
/// - pauses of compactions. Here a compaction delays writers by one short step at most.
const HISTOGRAMS: [(&str, &str); 11] = [
    (
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
        "Bucketed histogram of db compaction pause duration.",
    ),
    (
        "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
        "Bucketed histogram of index compaction pause duration.",
    ),
    (
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
        "The total duration in seconds of running through the send loop watch stream response all events.",
    ),
    (
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
        "The average duration in seconds of running through the send loop watch stream response, per event.",
    ),
    (
        "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
        "The total duration in seconds of running through the send loop control stream response.",
    ),
    (
        "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
        "The total duration in seconds of running through the progress loop control stream response.",
    ),
    (
        "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
        "The latency distributions of commit.rebalance called by bboltdb backend.",
    ),
    (
        "etcd_debugging_disk_backend_commit_spill_duration_seconds",
        "The latency distributions of commit.spill called by bboltdb backend.",
    ),
    (
        "etcd_debugging_snap_save_marshalling_duration_seconds",
        "The marshalling cost distributions of save called by snapshot.",
    ),
    (
        "etcd_debugging_snap_save_total_duration_seconds",
        "The total latency distributions of save called by snapshot.",
    ),
    (
        "etcd_snap_fsync_duration_seconds",
        "The latency distributions of fsync called by snap.",
    ),
];

pub fn write(text: &mut MetricsText) {
    for (name, help) in COUNTERS {
        text.counter(name, help).value(0);
    }
    for (name, help) in GAUGES {
        text.gauge(name, help).value(0);
    }
    let empty: Vec<_> = Buckets::LATENCY.bounds().map(|bound| (bound, 0)).collect();
    for (name, help) in HISTOGRAMS {
        text.histogram(name, help).snapshot(&[], &empty, 0, 0.0);
    }
}
