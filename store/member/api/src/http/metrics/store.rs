//! Metrics of the disk, the keys and the watches.

use mainstay_raft::FileSystem;

use crate::context::Context;
use crate::metrics::MetricsText;

pub fn write(context: &Context, text: &mut MetricsText) {
    disk(context, text);
    keys(context, text);
    index(context, text);
    watches(context, text);
}

fn disk(context: &Context, text: &mut MetricsText) {
    // A commit consists of one write only, so this metric shows the durations of commits.
    text.histogram(
        "etcd_debugging_disk_backend_commit_write_duration_seconds",
        "The latency distributions of commit.write called by bboltdb backend.",
    )
    .buckets(&[], &context.storage_metrics.backend_commit);
    file_system(context, text);
    let mut size = context.store().size();
    size.logical_bytes = context.size_and_quota().0;
    // Alerts and tools for etcd compare its size with the quota, and defragment if the size in use
    // is much smaller. Our quota applies to the logical bytes, and defragmenting frees nothing.
    text.gauge(
        "etcd_mvcc_db_total_size_in_bytes",
        "Size of the database in bytes. The quota applies to this size.",
    )
    .value(size.logical_bytes.max(1));
    text.gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Total size of the underlying database logically in use in bytes.",
    )
    .value(size.logical_bytes.max(1));
    text.gauge(
        "mainstay_db_files_size_bytes",
        "Size of the compressed files of the database, and of its writes that are still in memory.",
    )
    .value(size.files_bytes);
    text.gauge(
        "mainstay_record_cache_bytes",
        "Memory of the cached records of all stores, as it counts for --cache-bytes.",
    )
    .value(context.store().record_cache_bytes());
    text.gauge(
        "mainstay_db_pending_merge_bytes",
        "Bytes of files that RocksDB has yet to merge. It keeps growing if the disk is too slow for the writes.",
    )
    .value(context.store().pending_merge_bytes());
    text.gauge(
        "mainstay_db_pending_removal_bytes",
        "Bytes that compactions have freed, and that are not removed yet. Above the quota, writes wait.",
    )
    .value(context.store().removal_backlog().bytes);
    text.gauge(
        "mainstay_db_write_stall",
        "1 while RocksDB slows down or stops writes, because its flushes or merges are behind.",
    )
    .value(u64::from(context.store().is_stalled()));
}

fn index(context: &Context, text: &mut MetricsText) {
    let version_bytes = context.store().all_version_bytes();
    let all_bytes = context.applied_state.tenants().index_bytes();
    text.gauge(
        "mainstay_index_bytes",
        "Estimated memory of the index of keys.",
    )
    .value(all_bytes.saturating_sub(version_bytes));
    text.gauge(
        "mainstay_index_versions_bytes",
        "Estimated memory of the older versions of keys in the index. They do not count for its limit.",
    )
    .value(version_bytes);
    text.gauge(
        "mainstay_index_limit_bytes",
        "Above this memory of the index of keys, the member raises NOSPACE. 0 if there is no limit.",
    )
    .value(context.observed().sizes.index_max.unwrap_or(0));
    text.gauge(
        "mainstay_index_full",
        "1 while the index of keys needs more memory than its limit allows.",
    )
    .value(u64::from(crate::index_limit::excess(context).is_some()));
}

/// Writes nothing if the size of the file system cannot be read.
fn file_system(context: &Context, text: &mut MetricsText) {
    let Ok(disk) = FileSystem::of(&context.scratch_dir) else {
        return;
    };
    text.gauge(
        "mainstay_disk_size_bytes",
        "Size of the file system that holds the data directory.",
    )
    .value(disk.size);
    text.gauge(
        "mainstay_disk_free_bytes",
        "Free space on the disk of the data directory. Without free space, the member stops.",
    )
    .value(disk.free);
}

fn keys(context: &Context, text: &mut MetricsText) {
    let stats = context.store().stats();
    text.counter(
        "etcd_mvcc_put_total",
        "Total number of puts seen by this member.",
    )
    .value(stats.puts_total);
    text.gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "The total size of put kv pairs seen by this member.",
    )
    .value(stats.put_bytes_total);
    text.counter(
        "etcd_mvcc_range_total",
        "Total number of ranges seen by this member.",
    )
    .value(stats.ranges_total);
    text.counter(
        "etcd_mvcc_delete_total",
        "Total number of deletes seen by this member.",
    )
    .value(stats.deletes_total);
    text.counter(
        "etcd_mvcc_txn_total",
        "Total number of txns seen by this member.",
    )
    .value(stats.txns_total);
    text.gauge(
        "etcd_mvcc_db_open_read_transactions",
        "The number of currently open read transactions",
    )
    .value(context.active_scans());
    text.gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.")
        .value(stats.keys);
    text.gauge(
        "etcd_debugging_mvcc_current_revision",
        "The current revision of store.",
    )
    .value(stats.revision);
    text.gauge(
        "etcd_debugging_mvcc_compact_revision",
        "The revision of the last compaction in store.",
    )
    .value(stats.compact_revision);
    text.counter(
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Total number of db keys compacted.",
    )
    .value(stats.compaction_keys_total);
}

fn watches(context: &Context, text: &mut MetricsText) {
    let stats = context.tenant.hub.stats();
    text.gauge(
        "etcd_debugging_mvcc_watcher_total",
        "Total number of watchers.",
    )
    .value(stats.watchers);
    text.gauge(
        "etcd_debugging_mvcc_watch_stream_total",
        "Total number of watch streams.",
    )
    .value(stats.streams);
    text.gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Total number of unsynced slow watchers.",
    )
    .value(stats.slow_watchers);
    text.gauge(
        "etcd_debugging_mvcc_pending_events_total",
        "Total number of pending events to be sent.",
    )
    .value(stats.pending_events);
    text.gauge(
        "mainstay_watch_pending_bytes",
        "Bytes of events that clients have not read yet.",
    )
    .value(stats.pending_bytes);
    text.counter(
        "mainstay_watch_history_read_bytes_total",
        "Bytes of events that were read from the store for watches that were behind.",
    )
    .value(stats.history_bytes_total);
    text.counter(
        "etcd_debugging_mvcc_events_total",
        "Total number of events sent by this member.",
    )
    .value(stats.events_total);
}
