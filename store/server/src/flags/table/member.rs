//! The flags of one member: its files, listeners and limits.

use super::definition::Kind::{Bool, Duration, Int, Text, Uint};
use super::definition::{Flag, flag};

#[rustfmt::skip]
pub const MEMBER: &[Flag] = &[
    flag("name", "default", Text, "NAME",
        "The name of this member. It must be unique in the cluster."),
    flag("data-dir", "", Text, "DIR",
        "The directory for all data of this member. If not set, it is `<name>.etcd`."),
    flag("wal-dir", "", Text, "DIR",
        "A separate directory for the raft log, for example on a disk of its own."),
    flag("config-file", "", Text, "FILE",
        "Reads all settings from this YAML file. Other flags and `ETCD_*` variables are then \
         ignored."),
    flag("import-etcd-data", "false", Bool, "",
        "Takes over the data directory of a stopped etcd member, and keeps the files of etcd. Not \
         in etcd."),
    flag("require-etcd-data", "false", Bool, "",
        "Like `--import-etcd-data`, but refuses to start if the data directory is empty. Not in etcd."),
    flag("accept-v2-keys", "false", Bool, "",
        "Lets the import drop etcd's v2 keys. Not in etcd."),
    flag("membership-intent-file", "", Text, "FILE",
        "A JSON file in which an operator says whether this member forms, joins or restores a \
         cluster. Not in etcd."),
    flag("client-threads", "0", Uint, "COUNT",
        "The number of threads that serve clients. 0 means the number of cores minus one: at least \
         one, at most 16, and at most one for each 128 MiB of memory. Not in etcd."),
    flag("memory-bytes", "0", Uint, "BYTES",
        "The memory that the member may use. A lower limit of the control group takes precedence. \
         0 means no limit but that one. Not in etcd.").with_units(),
    flag("cache-bytes", "0", Uint, "BYTES",
        "The cache for records and blocks of the store, at least 8 MiB. 0 means an eighth of the memory, or \
         a sixteenth of the machine without a limit. Not in etcd.").with_units(),
    flag("write-buffer-bytes", "0", Uint, "BYTES",
        "The size of each of the up to four write buffers of the store. It is at most a 32nd of the \
         memory. 0 means 32 MiB. Not in etcd.").with_units(),
    flag("max-index-bytes", "0", Int, "BYTES",
        "Above this memory of the index of keys, the alarm NOSPACE refuses writes. 0 means up to half of \
         the memory limit if there is one, and a negative value means no limit. Not in etcd.").with_units(),
    flag("feature-gates", "", Text, "NAME=BOOL,...",
        "Turns optional features on or off. `InitialCorruptCheck` compares the data with other \
         members at the start, and `CompactHashCheck` after compactions. With \
         `SetMemberLocalAddr`, connections to other members come from the advertised address."),
];

#[rustfmt::skip]
pub const CLIENTS: &[Flag] = &[
    flag("listen-client-urls", "http://localhost:2379", Text, "URLS",
        "Where the member listens for clients. The scheme is `http`, `https`, `unix` or `unixs`."),
    flag("advertise-client-urls", "http://localhost:2379", Text, "URLS",
        "The URLs at which clients reach this member. Required if `--listen-client-urls` is set."),
    flag("listen-client-http-urls", "", Text, "URLS",
        "Separate listeners for JSON, health checks and metrics. If set, `--listen-client-urls` \
         serves only gRPC."),
    flag("enable-grpc-gateway", "true", Bool, "",
        "Serves the JSON API below `/v3/`."),
    flag("cors", "", Text, "ORIGINS",
        "The origins whose web pages may call the member, or `*` for all, etcd's default."),
    flag("host-whitelist", "*", Text, "HOSTS",
        "The host names that HTTP requests without TLS may use, or `*` for all."),
    flag("max-request-bytes", "1572864", Uint, "BYTES",
        "The largest request. Values above 63 MiB are lowered."),
    flag("max-txn-ops", "128", Uint, "COUNT",
        "The most comparisons or operations in one branch of a transaction."),
    flag("max-concurrent-streams", "4294967295", Uint, "COUNT",
        "The most calls and streams that one connection can have open."),
    flag("max-client-connections", "65536", Uint, "COUNT",
        "The most connections of clients. The limit of open files can lower it, and little memory its default. Not in etcd."),
    flag("grpc-keepalive-min-time", "5s", Duration, "DURATION",
        "A client that pings more often than this loses its connection."),
    flag("grpc-keepalive-interval", "2h0m0s", Duration, "DURATION",
        "The member pings a connection that was silent for this long. 0 turns the pings off."),
    flag("grpc-keepalive-timeout", "20s", Duration, "DURATION",
        "The member closes a connection that does not answer a ping in this time. 0 turns the \
         pings off."),
    flag("watch-progress-notify-interval", "0s", Duration, "DURATION",
        "How often an idle watch gets a progress notification, if it asked for them. 0 means 10 \
         minutes."),
    flag("socket-reuse-port", "false", Bool, "",
        "Listens with `SO_REUSEPORT`, so that several listeners can have the same port."),
    flag("socket-reuse-address", "false", Bool, "",
        "Accepted for etcd. Listeners always have the option `SO_REUSEADDR`."),
];

#[rustfmt::skip]
pub const STORAGE: &[Flag] = &[
    flag("quota-backend-bytes", "0", Int, "BYTES",
        "Above this size of the store, the alarm NOSPACE refuses writes. 0 means 2 GiB, and a \
         negative value means no limit."),
    flag("auto-compaction-mode", "periodic", Text, "MODE",
        "`periodic` keeps the history of a time span, and `revision` keeps a number of revisions."),
    flag("auto-compaction-retention", "0", Text, "AMOUNT",
        "How much history compaction keeps. For `periodic`, a duration or a number of hours. For \
         `revision`, a number of revisions. 0 turns automatic compaction off."),
    flag("snapshot-count", "10000", Uint, "ENTRIES",
        "The store is flushed to disk after ten times this many log entries, and at least once a minute. \
         A restart applies the rest again."),
    flag("snapshot-catchup-entries", "5000", Uint, "ENTRIES",
        "The log keeps this many applied entries for followers. A follower that is further behind \
         can need a snapshot. The log may use 256 MiB for each 5,000 entries, at most 8 GiB."),
    flag("corrupt-check-time", "0s", Duration, "DURATION",
        "How often the leader compares all keys and their history with the other members, beside the \
         continuous check. 0 means never."),
    flag("compact-hash-check-time", "1m0s", Duration, "DURATION",
        "How often the leader compares the hashes of compactions. Needs the feature gate \
         `CompactHashCheck`."),
];

#[rustfmt::skip]
pub const UNSAFE: &[Flag] = &[
    flag("force-new-cluster", "false", Bool, "",
        "Continues with the data of this member as a cluster of one. Removes all other members, \
         loses the writes that only they have, and raises the revision. Takes effect once."),
    flag("force-as", "", Text, "PURPOSE",
        "Like `--force-new-cluster`, and also for a replica or a learner. `rehearsal` forms a cluster \
         with a new id, and leaves the old one alone. `failover` stops the old members as soon as \
         it reaches them. Not in etcd."),
    flag("unsafe-no-fsync", "false", Bool, "",
        "Does not sync the log to disk. A power cut then loses acknowledged writes."),
];
