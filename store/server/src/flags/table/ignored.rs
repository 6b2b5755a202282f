//! The flags of etcd that Mainstay accepts without effect.

use super::definition::Kind::{Any, Bool, Duration, Int, Text, Uint};
use super::definition::{Flag, flag};

/// `perf` works because the release binary has symbols.
const PPROF: &str = "there is no /debug/pprof; use `perf record -g -p PID` for a CPU profile, and the \
    metric process_resident_memory_bytes for the memory";
const MLOCK: &str = "keys and values can be written to swap; set MemorySwapMax=0 in the systemd unit, \
    or turn swap off";
/// People raise `--max-wals` and `--max-snapshots` to keep old data.
const OLD_FILES: &str =
    "old files are always deleted; run `mainstay snapshot save` to keep old data";
const PEER_TIMEOUT: &str = "on a slow network, raise --election-timeout";
const DOWNGRADE: &str = "a downgrade stays active until `etcdctl downgrade cancel`";

#[rustfmt::skip]
pub const IGNORED: &[Flag] = &[
    flag("initial-election-tick-advance", "true", Bool, "",
        "In etcd, shortens the first election timeout.").ignored(),
    flag("max-snapshots", "5", Uint, "NUMBER",
        "In etcd, the number of old snapshots to keep.").replaced(OLD_FILES),
    flag("max-wals", "5", Uint, "NUMBER",
        "In etcd, the number of old log files to keep.").replaced(OLD_FILES),
    flag("memory-mlock", "false", Bool, "",
        "In etcd, keeps the database in memory.").replaced(MLOCK),
    flag("backend-bbolt-freelist-type", "", Text, "TEXT",
        "Tunes bbolt, the storage engine of etcd.").ignored(),
    flag("backend-batch-interval", "0s", Duration, "DURATION",
        "Tunes bbolt, the storage engine of etcd.").ignored(),
    flag("backend-batch-limit", "0", Int, "NUMBER",
        "Tunes bbolt, the storage engine of etcd.").ignored(),
    flag("raft-read-timeout", "5s", Duration, "DURATION",
        "In etcd, a time limit for connections between members.").replaced(PEER_TIMEOUT),
    flag("raft-write-timeout", "5s", Duration, "DURATION",
        "In etcd, a time limit for connections between members.").replaced(PEER_TIMEOUT),
    flag("discovery-keepalive-time", "2s", Duration, "DURATION",
        "In etcd, tunes pings to the discovery cluster.").ignored(),
    flag("discovery-keepalive-timeout", "6s", Duration, "DURATION",
        "In etcd, tunes pings to the discovery cluster.").ignored(),
    flag("discovery-fallback", "exit", Text, "TEXT",
        "The only value is `exit`.").ignored(),
    flag("v2-deprecation", "write-only", Text, "TEXT",
        "There is no v2 API.").ignored(),
    flag("enable-pprof", "false", Bool, "",
        "In etcd, serves profiles of the Go runtime.").replaced(PPROF),
    flag("compaction-batch-limit", "0", Int, "NUMBER",
        "Compaction runs in the background and needs no tuning.").ignored(),
    flag("compaction-sleep-interval", "0s", Duration, "DURATION",
        "Compaction runs in the background and needs no tuning.").ignored(),
    flag("bootstrap-defrag-threshold-megabytes", "0", Uint, "NUMBER",
        "The store frees space without a defragmentation.").ignored(),
    flag("downgrade-check-time", "5s", Duration, "DURATION",
        "In etcd, how often the end of a downgrade is checked.").replaced(DOWNGRADE),
    flag("cluster-active-size", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("cluster-remove-delay", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("cluster-sync-interval", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("config", "", Text, "TEXT",
        "etcd ignores this old flag too.").ignored(),
    flag("force", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("max-result-buffer", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("max-retry-attempts", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("peer-heartbeat-interval", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("peer-election-timeout", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("retry-interval", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("snapshot", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("v", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
    flag("vv", "", Any, "",
        "etcd ignores this old flag too.").ignored(),
];
