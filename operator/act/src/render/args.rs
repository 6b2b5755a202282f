//! The command-line flags of a member.

use mainstay_operator_api::cluster::SERVER_QUOTA;
use mainstay_operator_api::server::{CompactionMode, LogLevel};

use super::ClusterInfo;
use crate::labels::{CLIENT_PORT, METRICS_PORT, PEER_PORT};

// The mount paths in the container of a member.
pub const DATA: &str = "/var/lib/mainstay";
pub const MEMBERS: &str = "/etc/mainstay/members";
pub const CLIENT_TLS: &str = "/etc/mainstay/tls/client";
pub const PEER_TLS: &str = "/etc/mainstay/tls/peer";

/// All flags. The kubelet replaces `$(POD_NAME)`.
pub fn of(info: &ClusterInfo<'_>) -> Vec<String> {
    let host = format!("$(POD_NAME).{}-peer.{}.svc", info.name, info.namespace);
    let mut args = vec![
        "--name=$(POD_NAME)".to_owned(),
        format!("--data-dir={DATA}/data"),
        format!("--membership-intent-file={MEMBERS}/$(POD_NAME).json"),
        format!("--initial-cluster-token={}", info.uid),
        format!("--listen-client-urls=https://0.0.0.0:{CLIENT_PORT}"),
        format!("--advertise-client-urls=https://{host}:{CLIENT_PORT}"),
        format!("--listen-peer-urls=https://0.0.0.0:{PEER_PORT}"),
        format!("--initial-advertise-peer-urls=https://{host}:{PEER_PORT}"),
        format!("--listen-metrics-urls=http://0.0.0.0:{METRICS_PORT}"),
    ];
    for (flag_prefix, folder) in [("", CLIENT_TLS), ("peer-", PEER_TLS)] {
        args.push(format!("--{flag_prefix}cert-file={folder}/tls.crt"));
        args.push(format!("--{flag_prefix}key-file={folder}/tls.key"));
        args.push(format!("--{flag_prefix}trusted-ca-file={folder}/ca.crt"));
        args.push(format!("--{flag_prefix}client-cert-auth=true"));
    }
    // The CA may also sign certificates for clients or for other clusters. So a peer must have a certificate with the DNS
    // name of a member, which only the members of this cluster have. They all use the same certificate, and it covers the
    // names of all members. So it is enough to check the name of the first member.
    args.push(format!("--peer-cert-allowed-hostname={}", info.host(0)));
    // Do not check that a name in the peer's certificate resolves to the address of its connection, because DNS is updated
    // late for new pods.
    args.push("--peer-skip-client-san-verification=true".to_owned());
    args.extend(options(info));
    // The CRD rejects extra arguments that would replace one of the flags above.
    args.extend(info.spec.server.extra_args.iter().cloned());
    args
}

/// The flags for fields of the spec.
fn options(info: &ClusterInfo<'_>) -> Vec<String> {
    let (spec, server) = (info.spec, &info.spec.server);
    let mut args = Vec::new();
    // Omit the flag if the server's default is right. Adding the flag would restart the members of existing clusters.
    if spec.quota.is_some() || spec.quota_bytes() != SERVER_QUOTA {
        args.push(format!("--quota-backend-bytes={}", spec.quota_bytes()));
    }
    if let Some(compaction) = &spec.compaction {
        let mode = match compaction.mode {
            CompactionMode::Periodic => "periodic",
            CompactionMode::Revision => "revision",
        };
        args.push(format!("--auto-compaction-mode={mode}"));
        args.push(format!(
            "--auto-compaction-retention={}",
            compaction.retention
        ));
    }
    for (flag, value) in [
        ("heartbeat-interval", server.heartbeat_millis),
        ("election-timeout", server.election_millis),
        ("max-request-bytes", server.max_request_bytes),
        ("max-txn-ops", server.max_txn_ops),
    ] {
        args.extend(value.map(|value| format!("--{flag}={value}")));
    }
    let level = server.log_level.map(|level| match level {
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    });
    args.extend(level.map(|level| format!("--log-level={level}")));
    args
}
