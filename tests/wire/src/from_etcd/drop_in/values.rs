//! Tries every flag of etcd with several values. The subject must accept and refuse the same values as etcd.
//! The intentional differences are in [`DIFFERENCES`] and in
//! `docs/reference/differences-from-etcd.md`.

use anyhow::{Result, ensure};
use futures::stream::{self, StreamExt};

use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

/// How many servers are started at the same time.
const CONCURRENT: usize = 3;

const DURATIONS: &str = "0|0s|1500ms|1h0m30s|-1s|5||1d";
const NUMBERS: &str = "0|7|0x10|010|-1|1.5||99999999999999999999";
const BOOLEANS: &str = "true|T|0|FALSE|yes|";

/// Each flag with its values. `|` separates the values. Some values are empty.
const VALUES: &[(&str, &str)] = &[
    ("snapshot-count", NUMBERS),
    ("snapshot-catchup-entries", NUMBERS),
    ("heartbeat-interval", "100|0|201|x"),
    ("election-timeout", "1000|499|50000|50001|0"),
    ("initial-election-tick-advance", BOOLEANS),
    ("max-snapshots", NUMBERS),
    ("max-wals", NUMBERS),
    ("memory-mlock", "false"),
    ("quota-backend-bytes", "0|-1|8589934592|1e9|"),
    ("backend-bbolt-freelist-type", "map|array|x|"),
    ("backend-batch-interval", DURATIONS),
    ("backend-batch-limit", NUMBERS),
    ("max-txn-ops", "1|10000|1000000000|x"),
    ("max-request-bytes", "1572864|10485760|104857600|x"),
    ("max-concurrent-streams", "0|1|4294967295|4294967296|-1|"),
    ("grpc-keepalive-min-time", DURATIONS),
    ("grpc-keepalive-interval", DURATIONS),
    ("grpc-keepalive-timeout", DURATIONS),
    ("socket-reuse-port", BOOLEANS),
    ("socket-reuse-address", BOOLEANS),
    ("enable-grpc-gateway", BOOLEANS),
    ("raft-read-timeout", DURATIONS),
    ("raft-write-timeout", DURATIONS),
    (
        "feature-gates",
        "|AllAlpha=true|AllAlpha|AllAlpha=2|AllBeta=false|Nonsense=true|SetMemberLocalAddr=true\
         |InitialCorruptCheck=true,CompactHashCheck=true| InitialCorruptCheck = true \
         |LeaseCheckpoint=true|LeaseCheckpointPersist=true\
         |LeaseCheckpoint=true,LeaseCheckpointPersist=true",
    ),
    ("initial-cluster-token", "|x y"),
    ("discovery-fallback", "exit|proxy|x|"),
    ("discovery-dial-timeout", DURATIONS),
    ("discovery-insecure-transport", BOOLEANS),
    ("discovery-user", "u|"),
    ("discovery-password", "p|"),
    ("discovery-cert", "/no/such/file"),
    ("discovery-srv-name", "x"),
    ("strict-reconfig-check", BOOLEANS),
    ("pre-vote", BOOLEANS),
    ("auto-compaction-retention", "0|1|010|-1|10m|0.5h|1000|x|"),
    ("auto-compaction-mode", "periodic|revision|x|"),
    ("v2-deprecation", "write-only|gone|write-only,gone|not-yet|"),
    ("auto-tls", "true|false|x"),
    ("peer-auto-tls", "true|false|x"),
    ("self-signed-cert-validity", NUMBERS),
    ("cert-file", "|/no/such/file"),
    ("client-crl-file", "|/no/such/file"),
    ("peer-cert-allowed-cn", "|a,b"),
    ("client-cert-allowed-hostname", "|a,b"),
    ("peer-skip-client-san-verification", BOOLEANS),
    ("cors", "*|http://a:1|http://a:1,https://b:2|a|"),
    ("host-whitelist", "*|a,b|127.0.0.1|"),
    ("tls-min-version", "TLS1.2|TLS1.3|TLS1.1|tls1.2|"),
    ("tls-max-version", "TLS1.2|TLS1.3|TLS1.0|"),
    ("auth-token", "simple||x|jwt"),
    ("bcrypt-cost", "4|10|31|3|32|x"),
    ("auth-token-ttl", "0|1|-1"),
    ("enable-pprof", BOOLEANS),
    ("metrics", "basic|extensive|x|"),
    ("listen-metrics-urls", "|x"),
    ("listen-client-http-urls", "|x"),
    ("listen-peer-urls", "x|http://host.example:1"),
    (
        "advertise-client-urls",
        "|x|http://no.such.name.invalid:1|http://a|http://:1",
    ),
    ("logger", "zap|capnslog|"),
    (
        "log-outputs",
        "default|stderr|stdout|stderr,stdout|/dev/null|/no/such/dir/file|systemd/journal|",
    ),
    (
        "log-level",
        "debug|info|INFO|warn|warning|error|dpanic|panic|fatal|Debug|x|",
    ),
    ("log-format", "json|console|x|"),
    ("enable-log-rotation", BOOLEANS),
    ("log-rotation-config-json", "|x|{}"),
    ("warning-unary-request-duration", DURATIONS),
    ("warning-apply-duration", DURATIONS),
    ("enable-distributed-tracing", "true|false"),
    ("distributed-tracing-sampling-rate", NUMBERS),
    ("corrupt-check-time", DURATIONS),
    ("compact-hash-check-time", DURATIONS),
    ("compaction-batch-limit", NUMBERS),
    ("compaction-sleep-interval", DURATIONS),
    ("watch-progress-notify-interval", DURATIONS),
    ("bootstrap-defrag-threshold-megabytes", NUMBERS),
    ("max-learners", NUMBERS),
    ("downgrade-check-time", DURATIONS),
    ("force-new-cluster", BOOLEANS),
    ("unsafe-no-fsync", BOOLEANS),
    ("config", "x|"),
    ("force", "x|"),
    ("snapshot", "x"),
    ("v", "1"),
    ("no-such-flag", "1"),
    ("enable-v2", "true"),
];

const UNPROTECTED: &str = "etcd ignores it without an https URL";

/// Flags and values that only one of the servers accepts. The third column says what etcd does.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    ("corrupt-check-time", "-1s", "etcd panics"),
    ("cert-file", "/no/such/file", UNPROTECTED),
    ("client-crl-file", "/no/such/file", UNPROTECTED),
    ("peer-cert-allowed-cn", "a,b", UNPROTECTED),
    ("client-cert-allowed-hostname", "a,b", UNPROTECTED),
    ("auto-tls", "true", UNPROTECTED),
    ("peer-auto-tls", "true", UNPROTECTED),
    ("cors", "", "etcd needs an origin"),
    ("logger", "capnslog", "only etcd 3.4 starts"),
    ("discovery-fallback", "proxy", "only etcd 3.4 and 3.5 start"),
    ("v2-deprecation", "not-yet", "only etcd 3.5 starts"),
];

pub async fn values(options: &Options) -> Result<()> {
    let flag_values = VALUES
        .iter()
        .flat_map(|(flag, values)| values.split('|').map(move |value| (*flag, value)));
    let comparisons = stream::iter(flag_values).map(|(flag, value)| async move {
        let argument = format!("--{flag}={value}");
        let expected = try_start(Plan::new(&options.etcd(), "etcd", 1), &argument).await;
        let found = try_start(Plan::new(&options.subject, "mainstay", 1), &argument).await;
        let must_differ = DIFFERENCES
            .iter()
            .any(|(name, text, _)| (*name, *text) == (flag, value));
        match (expected.is_ok() != found.is_ok(), must_differ) {
            (true, false) => Some(format!(
                "{argument}: etcd: {expected:?}, subject: {found:?}"
            )),
            (false, true) => Some(format!("{argument}: the servers no longer differ")),
            _ => None,
        }
    });
    let failures: Vec<String> = comparisons
        .buffer_unordered(CONCURRENT)
        .filter_map(async |failure| failure)
        .collect()
        .await;
    ensure!(failures.is_empty(), "{}", failures.join("\n  "));
    Ok(())
}

/// Starts a member with the flag `argument`. If the start fails, the error is the last line of the member's log.
async fn try_start(plan: Plan, argument: &str) -> Result<(), String> {
    match Cluster::start(&plan.flag(argument)).await {
        Ok(_) => Ok(()),
        Err(error) => {
            let text = format!("{error:#}");
            let last = text.lines().last().unwrap_or_default();
            Err(last.chars().take(300).collect())
        }
    }
}
