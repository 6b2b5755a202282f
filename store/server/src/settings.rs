//! The settings of a member: the parsed and checked values of its flags and environment variables.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use mainstay_api::Feature;
use mainstay_raft::MembershipPolicy;
use mainstay_transport::{ClientFiles, ListenAddress, MemberTlsFiles, TlsPolicy};

/// Default values of flags. A member and the offline commands use the same defaults.
pub const DEFAULT_NAME: &str = "default";
pub const DEFAULT_INITIAL_CLUSTER: &str = "default=http://localhost:2380";
pub const DEFAULT_TOKEN: &str = "etcd-cluster";
pub const DEFAULT_PEER_URL: &str = "http://localhost:2380";

#[derive(Clone, Debug)]
pub struct Settings {
    pub name: String,
    pub data_dir: PathBuf,
    /// The directory of the raft log, if it is not in `data_dir`.
    pub wal_dir: Option<PathBuf>,
    pub listen_client: Vec<ListenUrl>,
    /// URLs for client requests that are not gRPC. If empty, `listen_client` serves all client requests.
    pub listen_client_http: Vec<ListenUrl>,
    pub listen_peer: Vec<ListenUrl>,
    /// Listeners for metrics and health only.
    pub listen_metrics: Vec<ListenUrl>,
    /// Set if any client URL is https.
    pub client_tls: Option<TlsSettings>,
    pub peer_tls: Option<TlsSettings>,
    pub advertise_client_urls: Vec<String>,
    /// The names of the initial members, with their peer URLs.
    /// Used only while the data directory is empty.
    pub initial_cluster: Vec<(String, Vec<String>)>,
    /// The peer URLs of this member; must be the same as in `initial_cluster`.
    pub advertised_peer_urls: Vec<String>,
    pub initial_cluster_token: String,
    /// `--initial-cluster-state=existing`: if the data directory is empty, the member joins a running cluster.
    pub join: bool,
    /// How to find the initial cluster, if `--initial-cluster` does not list its members.
    pub discovery: Option<Discovery>,
    pub membership_policy: MembershipPolicy,
    /// The member continues as the only member of its cluster.
    pub force: Option<mainstay_raft::Force>,
    pub leader_priority: u32,
    /// A majority of the initial cluster may form it.
    pub accept_absent_founders: bool,
    /// If the data directory contains the data of a stopped etcd member, import that data.
    pub import_etcd_data: bool,
    /// Do not start if the data directory contains neither the data of etcd nor our own.
    pub require_etcd_data: bool,
    /// An import may leave out the keys of etcd's v2 API.
    pub accept_v2_keys: bool,
    /// File with the membership intent, in which an operator says what this member must do.
    pub intent_file: Option<PathBuf>,
    pub heartbeat: Duration,
    pub election_timeout: Duration,
    pub pre_vote: bool,
    /// 0 means the default of 2 GiB; a negative number means no quota.
    pub quota_backend_bytes: i64,
    pub max_request_bytes: usize,
    pub max_txn_ops: usize,
    pub max_concurrent_streams: u32,
    pub max_client_connections: usize,
    pub client_threads: NonZeroUsize,
    pub memory: crate::flags::memory::MemoryFlags,
    pub keepalive: Keepalive,
    /// The store is flushed after `10 * snapshot_count` applied entries.
    pub snapshot_count: u64,
    pub catchup_entries: u64,
    pub auto_compaction: AutoCompaction,
    pub corruption: CorruptionChecks,
    /// etcd's feature gates, each on or off. A metric reports them.
    pub features: Vec<Feature>,
    pub watch_progress_interval: Duration,
    pub metrics_extensive: bool,
    /// The web origins and host names whose HTTP requests are served.
    pub access: mainstay_api::HttpAccess,
    /// How clients log in.
    pub logins: mainstay_api::LoginSettings,
    pub token_ttl: Duration,
    /// For test clusters only: do not sync the log. Acknowledged writes may be lost.
    pub unsafe_no_fsync: bool,
    pub log: LogSettings,
    /// Set if traces are exported.
    pub tracing: Option<Tracing>,
}

/// Where traces are exported to, and what fraction of them is exported.
#[derive(Clone, Debug, PartialEq)]
pub struct Tracing {
    /// Host and port of the collector.
    pub address: String,
    pub service_name: String,
    pub instance_id: Option<String>,
    /// The fraction of new traces that is sampled, 0 to 1. If a client started the trace, the client decides
    /// whether that trace is sampled.
    pub sampling_rate: f64,
}

/// How to find the initial cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// By SRV records of a domain. `suffix` is a part of the service name and may be empty.
    Srv { domain: String, suffix: String },
    /// By asking another cluster, which stores the list of members.
    Registry(Registry),
}

#[derive(Clone, PartialEq, Eq)]
pub struct Registry {
    /// The URLs, either all http or all https.
    pub endpoints: Vec<String>,
    /// Set if the URLs are https.
    pub tls: Option<ClientFiles>,
    pub token: String,
    pub dial_timeout: Duration,
    pub request_timeout: Duration,
    /// Name and password.
    pub login: Option<(String, String)>,
}

impl std::fmt::Debug for Registry {
    /// Without the password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry")
            .field("endpoints", &self.endpoints)
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

/// An address to listen on, with or without TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenUrl {
    pub address: ListenAddress,
    pub tls: bool,
    /// `--socket-reuse-port`.
    pub reuse_port: bool,
}

impl std::fmt::Display for ListenUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let s = if self.tls { "s" } else { "" };
        match &self.address {
            ListenAddress::Tcp(address) => write!(f, "http{s}://{address}"),
            ListenAddress::Unix(path) => write!(f, "unix{s}://{}", path.display()),
        }
    }
}

/// TLS settings for clients or for peers.
#[derive(Clone, Debug)]
pub struct TlsSettings {
    pub certificate: TlsCertificate,
    pub policy: TlsPolicy,
}

#[derive(Clone, Debug)]
pub enum TlsCertificate {
    Files(MemberTlsFiles),
    /// The member creates a certificate at its first start.
    SelfSigned {
        years: u32,
    },
}

/// gRPC keepalive on client connections.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// Shortest allowed time between two pings of a client.
    pub min_time: Duration,
    /// Time between two pings that the server sends.
    pub interval: Duration,
    /// How long the server waits for the response to a ping.
    pub timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    Off,
    /// Keep the revisions that are younger than this duration.
    Periodic(Duration),
    /// Keep this many revisions.
    Revisions(i64),
}

/// When the data of the members is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CorruptionChecks {
    pub at_start: bool,
    /// How often the leader compares the members' hashes of all keys.
    pub all_keys_interval: Option<Duration>,
    /// How often the leader compares the hashes that each member keeps from its compactions.
    pub compaction_hashes_interval: Option<Duration>,
}

#[derive(Clone, Debug)]
pub struct LogSettings {
    /// `debug`, `info`, `warn` or `error`, as `tracing` reads them.
    pub level: String,
    pub outputs: Vec<LogOutput>,
    pub json: bool,
    /// Set if the log file is rotated. Then `outputs` has exactly one file.
    pub rotation: Option<Rotation>,
    pub audit_file: Option<PathBuf>,
    /// The audit log leaves out the puts below these prefixes.
    pub audit_skipped: Vec<String>,
    /// Unary calls that take longer are logged.
    pub slow_request: Duration,
    /// Applies and reads that take longer are logged.
    pub slow_apply: Duration,
    /// Warnings to write to the log. They name flags and environment variables that have no effect.
    pub warnings: Vec<String>,
}

/// When a log file is rotated, and what happens to the old files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rotation {
    pub max_bytes: u64,
    /// Rotated files that are older than this are deleted.
    pub max_age: Option<Duration>,
    /// If there are more rotated files than this, the oldest are deleted.
    pub max_backups: Option<usize>,
    /// Use local time in the file names instead of UTC.
    pub local_time: bool,
    pub compress: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    Stderr,
    Stdout,
    /// The systemd journal.
    Journal,
    File(PathBuf),
}
