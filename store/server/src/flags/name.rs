//! The flags that the code reads. A name that the table lacks, or lists with another kind of value, does not compile.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use super::table::{Flag, Kind, TOPICS};

/// A flag whose value is a `T`.
pub struct Name<T = String>(&'static Flag, PhantomData<T>);

pub trait Value {
    const KIND: Kind;
}

macro_rules! kinds {
    ($($value:ty => $kind:ident),*) => {
        $(impl Value for $value {
            const KIND: Kind = Kind::$kind;
        })*
    };
}

kinds!(bool => Bool, i64 => Int, u64 => Uint, Duration => Duration, String => Text);

impl<T: Value> Name<T> {
    const fn of(name: &str) -> Name<T> {
        let mut topics = TOPICS;
        while let [(_, of_topic), later_topics @ ..] = topics {
            let mut flags = *of_topic;
            while let [flag, later @ ..] = flags {
                if flag.name.eq_ignore_ascii_case(name) {
                    assert!(
                        flag.kind as u8 == T::KIND as u8,
                        "the flag has another kind"
                    );
                    return Name(flag, PhantomData);
                }
                flags = later;
            }
            topics = later_topics;
        }
        panic!("the table has no such flag")
    }
}

impl<T> Name<T> {
    pub const fn flag(self) -> &'static Flag {
        self.0
    }

    pub fn default(self) -> &'static str {
        self.0.default
    }
}

impl<T> Clone for Name<T> {
    fn clone(&self) -> Name<T> {
        *self
    }
}

impl<T> Copy for Name<T> {}

impl<T> From<Name<T>> for &'static Flag {
    fn from(name: Name<T>) -> &'static Flag {
        name.0
    }
}

impl<T> fmt::Display for Name<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

pub const ACCEPT_ABSENT_FOUNDERS: Name<bool> = Name::of("accept-absent-founders");
pub const ACCEPT_V2_KEYS: Name<bool> = Name::of("accept-v2-keys");
pub const ADVERTISE_CLIENT_URLS: Name = Name::of("advertise-client-urls");
pub const AUDIT_LOG: Name = Name::of("audit-log");
pub const AUDIT_SKIP_PREFIX: Name = Name::of("audit-skip-prefix");
pub const AUTH_ATTEMPTS_PER_MINUTE: Name<u64> = Name::of("auth-attempts-per-minute");
pub const AUTH_TOKEN: Name = Name::of("auth-token");
pub const AUTH_TOKEN_TTL: Name<u64> = Name::of("auth-token-ttl");
pub const AUTO_COMPACTION_MODE: Name = Name::of("auto-compaction-mode");
pub const AUTO_COMPACTION_RETENTION: Name = Name::of("auto-compaction-retention");
pub const AUTO_TLS: Name<bool> = Name::of("auto-tls");
pub const BCRYPT_COST: Name<u64> = Name::of("bcrypt-cost");
pub const CACHE_BYTES: Name<u64> = Name::of("cache-bytes");
pub const CERT_FILE: Name = Name::of("cert-file");
pub const CIPHER_SUITES: Name = Name::of("cipher-suites");
pub const CLIENT_CERT_ALLOWED_CN: Name = Name::of("client-cert-allowed-cn");
pub const CLIENT_CERT_ALLOWED_HOSTNAME: Name = Name::of("client-cert-allowed-hostname");
pub const CLIENT_CERT_AUTH: Name<bool> = Name::of("client-cert-auth");
pub const CLIENT_CERT_FILE: Name = Name::of("client-cert-file");
pub const CLIENT_CRL_FILE: Name = Name::of("client-crl-file");
pub const CLIENT_KEY_FILE: Name = Name::of("client-key-file");
pub const CLIENT_THREADS: Name<u64> = Name::of("client-threads");
pub const COMPACT_HASH_CHECK_TIME: Name<Duration> = Name::of("compact-hash-check-time");
pub const CONFIG: Name = Name::of("config");
pub const CONFIG_FILE: Name = Name::of("config-file");
pub const CORRUPT_CHECK_TIME: Name<Duration> = Name::of("corrupt-check-time");
pub const CORS: Name = Name::of("cors");
pub const DATA_DIR: Name = Name::of("data-dir");
pub const DISCOVERY_CACERT: Name = Name::of("discovery-cacert");
pub const DISCOVERY_CERT: Name = Name::of("discovery-cert");
pub const DISCOVERY_DIAL_TIMEOUT: Name<Duration> = Name::of("discovery-dial-timeout");
pub const DISCOVERY_ENDPOINTS: Name = Name::of("discovery-endpoints");
pub const DISCOVERY_FALLBACK: Name = Name::of("discovery-fallback");
pub const DISCOVERY_INSECURE_SKIP_TLS_VERIFY: Name<bool> =
    Name::of("discovery-insecure-skip-tls-verify");
pub const DISCOVERY_INSECURE_TRANSPORT: Name<bool> = Name::of("discovery-insecure-transport");
pub const DISCOVERY_KEY: Name = Name::of("discovery-key");
pub const DISCOVERY_PASSWORD: Name = Name::of("discovery-password");
pub const DISCOVERY_REQUEST_TIMEOUT: Name<Duration> = Name::of("discovery-request-timeout");
pub const DISCOVERY_SRV: Name = Name::of("discovery-srv");
pub const DISCOVERY_SRV_NAME: Name = Name::of("discovery-srv-name");
pub const DISCOVERY_TOKEN: Name = Name::of("discovery-token");
pub const DISCOVERY_USER: Name = Name::of("discovery-user");
pub const DISTRIBUTED_TRACING_ADDRESS: Name = Name::of("distributed-tracing-address");
pub const DISTRIBUTED_TRACING_INSTANCE_ID: Name = Name::of("distributed-tracing-instance-id");
pub const DISTRIBUTED_TRACING_SAMPLING_RATE: Name<i64> =
    Name::of("distributed-tracing-sampling-rate");
pub const DISTRIBUTED_TRACING_SERVICE_NAME: Name = Name::of("distributed-tracing-service-name");
pub const ELECTION_TIMEOUT: Name<u64> = Name::of("election-timeout");
pub const ENABLE_DISTRIBUTED_TRACING: Name<bool> = Name::of("enable-distributed-tracing");
pub const ENABLE_GRPC_GATEWAY: Name<bool> = Name::of("enable-grpc-gateway");
pub const ENABLE_LOG_ROTATION: Name<bool> = Name::of("enable-log-rotation");
pub const FORCE_AS: Name = Name::of("force-as");
pub const FORCE_NEW_CLUSTER: Name<bool> = Name::of("force-new-cluster");
pub const GRPC_KEEPALIVE_INTERVAL: Name<Duration> = Name::of("grpc-keepalive-interval");
pub const GRPC_KEEPALIVE_MIN_TIME: Name<Duration> = Name::of("grpc-keepalive-min-time");
pub const GRPC_KEEPALIVE_TIMEOUT: Name<Duration> = Name::of("grpc-keepalive-timeout");
pub const HEARTBEAT_INTERVAL: Name<u64> = Name::of("heartbeat-interval");
pub const HOST_WHITELIST: Name = Name::of("host-whitelist");
pub const IMPORT_ETCD_DATA: Name<bool> = Name::of("import-etcd-data");
pub const INITIAL_ADVERTISE_PEER_URLS: Name = Name::of("initial-advertise-peer-urls");
pub const INITIAL_CLUSTER: Name = Name::of("initial-cluster");
pub const INITIAL_CLUSTER_STATE: Name = Name::of("initial-cluster-state");
pub const INITIAL_CLUSTER_TOKEN: Name = Name::of("initial-cluster-token");
pub const KEY_FILE: Name = Name::of("key-file");
pub const LISTEN_CLIENT_HTTP_URLS: Name = Name::of("listen-client-http-urls");
pub const LISTEN_CLIENT_URLS: Name = Name::of("listen-client-urls");
pub const LISTEN_METRICS_URLS: Name = Name::of("listen-metrics-urls");
pub const LISTEN_PEER_URLS: Name = Name::of("listen-peer-urls");
pub const LOG_FORMAT: Name = Name::of("log-format");
pub const LOG_LEVEL: Name = Name::of("log-level");
pub const LOG_OUTPUTS: Name = Name::of("log-outputs");
pub const LOGGER: Name = Name::of("logger");
pub const LOG_ROTATION_CONFIG_JSON: Name = Name::of("log-rotation-config-json");
pub const MAX_CLIENT_CONNECTIONS: Name<u64> = Name::of("max-client-connections");
pub const MAX_CONCURRENT_STREAMS: Name<u64> = Name::of("max-concurrent-streams");
pub const MAX_INDEX_BYTES: Name<i64> = Name::of("max-index-bytes");
pub const LEADER_PRIORITY: Name<u64> = Name::of("leader-priority");
pub const MAX_LEARNERS: Name<i64> = Name::of("max-learners");
pub const MAX_REQUEST_BYTES: Name<u64> = Name::of("max-request-bytes");
pub const MAX_STORE_PASSWORD_COST: Name<u64> = Name::of("max-store-password-cost");
pub const MAX_TXN_OPS: Name<u64> = Name::of("max-txn-ops");
pub const MEMBERSHIP_INTENT_FILE: Name = Name::of("membership-intent-file");
pub const MEMORY_BYTES: Name<u64> = Name::of("memory-bytes");
pub const METRICS: Name = Name::of("metrics");
pub const NAME: Name = Name::of("name");
pub const PASSWORD_HASH: Name = Name::of("password-hash");
pub const PEER_AUTO_TLS: Name<bool> = Name::of("peer-auto-tls");
pub const PEER_CERT_ALLOWED_CN: Name = Name::of("peer-cert-allowed-cn");
pub const PEER_CERT_ALLOWED_HOSTNAME: Name = Name::of("peer-cert-allowed-hostname");
pub const PEER_CERT_FILE: Name = Name::of("peer-cert-file");
pub const PEER_CLIENT_CERT_AUTH: Name<bool> = Name::of("peer-client-cert-auth");
pub const PEER_CLIENT_CERT_FILE: Name = Name::of("peer-client-cert-file");
pub const PEER_CLIENT_KEY_FILE: Name = Name::of("peer-client-key-file");
pub const PEER_CRL_FILE: Name = Name::of("peer-crl-file");
pub const PEER_KEY_FILE: Name = Name::of("peer-key-file");
pub const PEER_SKIP_CLIENT_SAN_VERIFICATION: Name<bool> =
    Name::of("peer-skip-client-san-verification");
pub const PEER_TRUSTED_CA_FILE: Name = Name::of("peer-trusted-ca-file");
pub const PRE_VOTE: Name<bool> = Name::of("pre-vote");
pub const QUOTA_BACKEND_BYTES: Name<i64> = Name::of("quota-backend-bytes");
pub const REQUIRE_ETCD_DATA: Name<bool> = Name::of("require-etcd-data");
pub const SELF_SIGNED_CERT_VALIDITY: Name<u64> = Name::of("self-signed-cert-validity");
pub const SNAPSHOT_CATCHUP_ENTRIES: Name<u64> = Name::of("snapshot-catchup-entries");
pub const SNAPSHOT_COUNT: Name<u64> = Name::of("snapshot-count");
pub const SOCKET_REUSE_PORT: Name<bool> = Name::of("socket-reuse-port");
pub const STRICT_RECONFIG_CHECK: Name<bool> = Name::of("strict-reconfig-check");
pub const TLS_MAX_VERSION: Name = Name::of("tls-max-version");
pub const TLS_MIN_VERSION: Name = Name::of("tls-min-version");
pub const TLS_STRICT_CAS: Name = Name::of("tls-strict-cas");
pub const TRUSTED_CA_FILE: Name = Name::of("trusted-ca-file");
pub const UNSAFE_NO_FSYNC: Name<bool> = Name::of("unsafe-no-fsync");
pub const V2_DEPRECATION: Name = Name::of("v2-deprecation");
pub const WAL_DIR: Name = Name::of("wal-dir");
pub const WARNING_APPLY_DURATION: Name<Duration> = Name::of("warning-apply-duration");
pub const WARNING_UNARY_REQUEST_DURATION: Name<Duration> =
    Name::of("warning-unary-request-duration");
pub const WATCH_PROGRESS_NOTIFY_INTERVAL: Name<Duration> =
    Name::of("watch-progress-notify-interval");
pub const WRITE_BUFFER_BYTES: Name<u64> = Name::of("write-buffer-bytes");
