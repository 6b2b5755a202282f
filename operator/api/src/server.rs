//! Settings of the server process.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Automatic compaction of old revisions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.mode == 'Revision' ? self.retention.matches('^[1-9][0-9]*$') : self.retention.matches('^[1-9][0-9]*(s|m|h)$')")
    .message("compaction.retention is a number of revisions in mode Revision, and a time such as 30m in mode Periodic"))]
#[serde(rename_all = "camelCase")]
pub struct CompactionSpec {
    /// Whether `retention` is a time or a number of revisions.
    pub mode: CompactionMode,
    /// How much history is kept: a time such as `30m` or `1h` in mode `Periodic`, a number of revisions in mode
    /// `Revision`.
    #[schemars(length(min = 1, max = 16))]
    pub retention: String,
}

/// Unit of `retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum CompactionMode {
    /// Keep the revisions of a period of time.
    Periodic,
    /// Keep a number of revisions.
    Revision,
}

/// Settings of the server process.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new(ELECTION_TIMEOUT)
    .message("server.electionMillis must be at least five times server.heartbeatMillis. Their defaults are 1000 and 100"))]
#[serde(rename_all = "camelCase")]
pub struct ServerSpec {
    /// Interval of the leader's heartbeats, in milliseconds: 10 to 10000. Default: 100. With more than 200, you must also
    /// set `electionMillis`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 10000))]
    pub heartbeat_millis: Option<u32>,
    /// Election timeout in milliseconds: 50 to 50000, and at least five times `heartbeatMillis`. Default: 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 50, max = 50000))]
    pub election_millis: Option<u32>,
    /// Maximum size of a request, in bytes: 1024 to 104857600. Members lower values above 63 MiB. Default: 1572864 (1.5 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 104857600))]
    pub max_request_bytes: Option<u32>,
    /// Maximum number of operations in a transaction: 1 to 65536. Default: 128.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65536))]
    pub max_txn_ops: Option<u32>,
    /// Log level of the server. Default: `info`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_level: Option<LogLevel>,
    /// Additional flags of the server, each as `--flag=value`. Flags that the operator sets itself are rejected. Other
    /// flags are not tested with the operator.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 256)))]
    #[x_kube(validation = Rule::new("self.all(a, a.matches('^--[a-z][a-z0-9-]*(=.*)?$'))")
        .message("extraArgs must have the form --flag=value"))]
    #[x_kube(validation = Rule::new(NO_OPERATOR_FLAGS)
        .message("extraArgs must not contain a flag that the operator sets: identity, URLs, TLS, data directory, quota, compaction, logging, and flags that have their own field in spec.server"))]
    pub extra_args: Vec<String>,
}

/// Repeats the check that the server makes on its flags (`store/server/src/flags/check.rs`). For a field that is not set, the
/// rule uses the default of the flag.
const ELECTION_TIMEOUT: &str = "(has(self.electionMillis) ? self.electionMillis : 1000) >= 5 * (has(self.heartbeatMillis) ? self.heartbeatMillis : 100)";

/// Rejects all flags that `operator/act` sets. The list contains prefixes of their names.
const NO_OPERATOR_FLAGS: &str = "self.all(a, !['--name', '--data-dir', '--wal-dir', '--config-file', '--membership-intent-file', '--initial-cluster', '--initial-advertise-', '--force-new-cluster', '--listen-', '--advertise-', '--discovery', '--cert-file', '--key-file', '--trusted-ca-file', '--client-cert-', '--client-crl-', '--client-key-', '--peer-', '--auto-tls', '--quota-backend-bytes', '--auto-compaction-', '--heartbeat-interval', '--election-timeout', '--max-request-bytes', '--max-txn-ops', '--log-'].exists(p, a.startsWith(p)))";

/// Log level of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// All messages.
    Debug,
    /// Normal events, warnings and errors.
    Info,
    /// Warnings and errors.
    Warn,
    /// Errors only.
    Error,
}
