//! Converts the flags into settings. Contradictions are errors with the same messages as in etcd.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use mainstay_raft::MembershipPolicy;

use super::error::FlagError;
use super::gates::{self, Gates};
use super::name::{self, Name};
use super::table::Flag;
use super::values::Values;
use super::{
    access, auth, cluster, discovery, go, log, memory, memory_limit, telemetry, tls, unheeded, urls,
};
use crate::data_dir::foreign_data;
use crate::settings::{AutoCompaction, CorruptionChecks, Keepalive, Settings};

/// Largest `--election-timeout`, as in etcd.
const ELECTION_MS_MAX: u64 = 50_000;
/// Largest `--max-request-bytes`: the largest record of the raft log, minus space for the other fields of an entry.
/// With a larger value, the leader could accept a request that does not fit into the log, and would then stop.
const REQUEST_BYTES_MAX: u32 = mainstay_wal::RECORD_BYTES_MAX as u32 - (1 << 20);
/// Largest `--max-txn-ops`. Even the largest request holds fewer operations.
const TXN_OPS_MAX: u32 = 1 << 26;
/// Largest `--client-threads`. Each thread needs three file descriptors.
const CLIENT_THREADS_MAX: usize = 1024;
/// The unit of `--auto-compaction-retention` if none is given.
const HOUR: Duration = Duration::from_secs(3600);

pub fn settings(mut values: Values) -> Result<Settings, FlagError> {
    unheeded::check(&values)?;
    values.warn_about_ignored_flags();
    check_choices(&values)?;
    let gates = gates::read(&mut values)?;
    if values.is_set(name::LISTEN_CLIENT_URLS) && !values.is_set(name::ADVERTISE_CLIENT_URLS) {
        return Err(FlagError::new(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ));
    }
    let (heartbeat, election_timeout) = raft_timeouts(&values)?;
    let name = values.text(name::NAME).to_owned();
    let data_dir = data_dir(&values);
    let has_data = foreign_data::has_member(&data_dir);
    let join = joins_existing_cluster(&values)?;
    let listen_client = urls::listeners(&values, name::LISTEN_CLIENT_URLS)?;
    let listen_client_http = urls::listeners(&values, name::LISTEN_CLIENT_HTTP_URLS)?;
    let listen_peer = urls::listeners(&values, name::LISTEN_PEER_URLS)?;
    let listen_metrics = urls::listeners(&values, name::LISTEN_METRICS_URLS)?;
    let protocol = tls::protocol(&mut values)?;
    let client_tls = tls::client(
        &mut values,
        &protocol,
        &[&listen_client[..], &listen_client_http[..]].concat(),
        &listen_metrics,
    )?;
    let peer_tls = tls::peer(&mut values, &protocol, &listen_peer, has_data)?;
    let advertised_peer_urls = cluster::advertised_urls(&values, &listen_peer)?;
    let memory = memory::read(&values, memory_limit::of_this_process())?;
    Ok(Settings {
        advertise_client_urls: urls::advertised_to_clients(&values, &listen_client)?,
        listen_client,
        listen_client_http,
        initial_cluster: cluster::members(&values, has_data, &advertised_peer_urls, &listen_peer)?,
        listen_peer,
        listen_metrics,
        client_tls,
        peer_tls,
        advertised_peer_urls,
        initial_cluster_token: values.text(name::INITIAL_CLUSTER_TOKEN).to_owned(),
        join,
        discovery: discovery::read(&values, has_data)?,
        accept_absent_founders: values.boolean(name::ACCEPT_ABSENT_FOUNDERS),
        force: cluster::force(&values)?,
        leader_priority: in_range(
            &values,
            name::LEADER_PRIORITY,
            values.unsigned(name::LEADER_PRIORITY),
        )?,
        import_etcd_data: values.boolean(name::IMPORT_ETCD_DATA)
            || values.boolean(name::REQUIRE_ETCD_DATA),
        require_etcd_data: values.boolean(name::REQUIRE_ETCD_DATA),
        accept_v2_keys: values.boolean(name::ACCEPT_V2_KEYS),
        intent_file: Some(values.text(name::MEMBERSHIP_INTENT_FILE))
            .filter(|file| !file.is_empty())
            .map(PathBuf::from),
        membership_policy: MembershipPolicy {
            strict: values.boolean(name::STRICT_RECONFIG_CHECK),
            learners_max: in_range(
                &values,
                name::MAX_LEARNERS,
                values.integer(name::MAX_LEARNERS),
            )?,
        },
        wal_dir: Some(values.text(name::WAL_DIR))
            .filter(|dir| !dir.is_empty())
            .map(PathBuf::from),
        pre_vote: values.boolean(name::PRE_VOTE),
        quota_backend_bytes: values.integer(name::QUOTA_BACKEND_BYTES),
        max_request_bytes: values.at_most(name::MAX_REQUEST_BYTES, REQUEST_BYTES_MAX) as usize,
        max_txn_ops: values.at_most(name::MAX_TXN_OPS, TXN_OPS_MAX) as usize,
        max_concurrent_streams: in_range(
            &values,
            name::MAX_CONCURRENT_STREAMS,
            unsigned_or_default(&values, name::MAX_CONCURRENT_STREAMS),
        )?,
        max_client_connections: usize::try_from(unsigned_or_default(
            &values,
            name::MAX_CLIENT_CONNECTIONS,
        ))
        .unwrap_or(usize::MAX),
        client_threads: client_threads(&values, &memory)?,
        memory,
        keepalive: keepalive(&values),
        snapshot_count: unsigned_or_default(&values, name::SNAPSHOT_COUNT),
        catchup_entries: unsigned_or_default(&values, name::SNAPSHOT_CATCHUP_ENTRIES),
        auto_compaction: compaction(&mut values)?,
        corruption: corruption(&values, gates)?,
        features: gates.features(),
        watch_progress_interval: values.duration(name::WATCH_PROGRESS_NOTIFY_INTERVAL),
        metrics_extensive: values.text(name::METRICS) == "extensive",
        access: access::read(&values)?,
        logins: auth::read(&mut values)?,
        token_ttl: auth::token_ttl(&mut values),
        tracing: telemetry::read(&values)?,
        unsafe_no_fsync: values.boolean(name::UNSAFE_NO_FSYNC),
        log: log::read(&mut values)?,
        heartbeat,
        election_timeout,
        name,
        data_dir,
    })
}

fn raft_timeouts(values: &Values) -> Result<(Duration, Duration), FlagError> {
    let heartbeat = values.unsigned(name::HEARTBEAT_INTERVAL);
    let election = values.unsigned(name::ELECTION_TIMEOUT);
    if heartbeat == 0 {
        return Err(FlagError::new(
            "--heartbeat-interval must be >0 (set to 0ms)",
        ));
    }
    if election < heartbeat.saturating_mul(5) {
        return Err(FlagError::new(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        )));
    }
    if election > ELECTION_MS_MAX {
        return Err(FlagError::new(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than \
             {ELECTION_MS_MAX}ms"
        )));
    }
    Ok((
        Duration::from_millis(heartbeat),
        Duration::from_millis(election),
    ))
}

/// Reads `--client-threads`. 0 means a number that fits the cores and the memory.
fn client_threads(
    values: &Values,
    memory: &memory::MemoryFlags,
) -> Result<NonZeroUsize, FlagError> {
    let count = size(values, name::CLIENT_THREADS, CLIENT_THREADS_MAX)?;
    Ok(NonZeroUsize::new(count).unwrap_or_else(|| memory::client_threads(memory)))
}

pub fn data_dir(values: &Values) -> PathBuf {
    match values.text(name::DATA_DIR) {
        "" => PathBuf::from(format!("{}.etcd", values.text(name::NAME))),
        given => PathBuf::from(given),
    }
}

/// Whether a member with an empty directory joins a running cluster.
fn joins_existing_cluster(values: &Values) -> Result<bool, FlagError> {
    match values.text(name::INITIAL_CLUSTER_STATE) {
        "new" => Ok(false),
        "existing" => Ok(true),
        other => Err(FlagError::new(format!(
            "invalid value {other:?} for flag -initial-cluster-state: must be new or existing"
        ))),
    }
}

fn size(values: &Values, flag: Name<u64>, max: usize) -> Result<usize, FlagError> {
    let value = values.unsigned(flag);
    usize::try_from(value)
        .ok()
        .filter(|value| *value <= max)
        .ok_or_else(|| {
            FlagError::new(format!(
                "invalid value \"{value}\" for flag -{flag}: value out of range, at most {max}"
            ))
        })
}

fn compaction(values: &mut Values) -> Result<AutoCompaction, FlagError> {
    let given = match values.text(name::AUTO_COMPACTION_RETENTION) {
        "" => "0".to_owned(),
        given => given.to_owned(),
    };
    let invalid = |reason: &str| {
        FlagError::new(format!(
            "invalid value {given:?} for flag -auto-compaction-retention: {reason}"
        ))
    };
    let number = given.parse::<i64>().ok();
    if number.is_some_and(i64::is_negative) {
        return Err(invalid("value out of range"));
    }
    let mode = match (values.text(name::AUTO_COMPACTION_MODE), number) {
        ("periodic", Some(hours)) => {
            AutoCompaction::Periodic(HOUR * u32::try_from(hours).unwrap_or(u32::MAX))
        }
        ("periodic", None) => AutoCompaction::Periodic(go::duration(&given).map_err(invalid)?),
        ("revision", Some(revisions)) => AutoCompaction::Revisions(revisions),
        ("revision", None) => {
            let nanos = go::duration(&given).map_err(invalid)?.as_nanos();
            values.warnings.push(format!(
                "--auto-compaction-retention={given} keeps {nanos} revisions, as in etcd; to keep \
                 the revisions of that time, set --auto-compaction-mode=periodic"
            ));
            AutoCompaction::Revisions(i64::try_from(nanos).unwrap_or(i64::MAX))
        }
        (other, _) => {
            return Err(FlagError::new(format!(
                "unknown auto-compaction-mode {other:?} for flag -auto-compaction-mode"
            )));
        }
    };
    Ok(match mode {
        AutoCompaction::Periodic(Duration::ZERO) | AutoCompaction::Revisions(0) => {
            AutoCompaction::Off
        }
        mode => mode,
    })
}

fn corruption(values: &Values, gates: Gates) -> Result<CorruptionChecks, FlagError> {
    let all_keys_interval = values.duration(name::CORRUPT_CHECK_TIME);
    let compaction_hashes_interval = values.duration(name::COMPACT_HASH_CHECK_TIME);
    if compaction_hashes_interval.is_zero() {
        return Err(FlagError::new("--compact-hash-check-time must be >0"));
    }
    Ok(CorruptionChecks {
        at_start: gates.initial_corrupt_check,
        all_keys_interval: (!all_keys_interval.is_zero()).then_some(all_keys_interval),
        compaction_hashes_interval: gates
            .compact_hash_check
            .then_some(compaction_hashes_interval),
    })
}

/// Converts a number, or fails if it is out of range.
fn in_range<N, T: TryFrom<N>>(values: &Values, flag: Name<N>, number: N) -> Result<T, FlagError> {
    T::try_from(number).map_err(|_| {
        let given = values.text(flag);
        FlagError::new(format!(
            "invalid value {given:?} for flag -{flag}: value out of range"
        ))
    })
}

/// If the interval or the timeout is 0, no pings are sent, as in etcd.
fn keepalive(values: &Values) -> Keepalive {
    let interval = values.duration(name::GRPC_KEEPALIVE_INTERVAL);
    let timeout = values.duration(name::GRPC_KEEPALIVE_TIMEOUT);
    Keepalive {
        min_time: values.duration(name::GRPC_KEEPALIVE_MIN_TIME),
        interval: match timeout.is_zero() {
            true => Duration::ZERO,
            false => interval,
        },
        timeout,
    }
}

/// The value of a flag, or the flag's default if the value is 0, as in etcd.
fn unsigned_or_default(values: &Values, flag: Name<u64>) -> u64 {
    match values.unsigned(flag) {
        0 => Values::default().unsigned(flag),
        given => given,
    }
}

/// The allowed values of some flags. They are checked even if the flag has no effect, as in etcd.
const CHOICES: [(&Flag, &[&str]); 4] = [
    (name::TLS_MIN_VERSION.flag(), &["", "TLS1.2", "TLS1.3"]),
    (name::TLS_MAX_VERSION.flag(), &["", "TLS1.2", "TLS1.3"]),
    (name::DISCOVERY_FALLBACK.flag(), &["exit"]),
    (
        name::V2_DEPRECATION.flag(),
        &[
            "write-only",
            "write-only-skip-check",
            "write-only-drop-data",
            "gone",
        ],
    ),
];

fn check_choices(values: &Values) -> Result<(), FlagError> {
    for (flag, choices) in CHOICES {
        let given = values.text(flag);
        if !given.split(',').all(|one| choices.contains(&one)) {
            let choices: Vec<&str> = choices
                .iter()
                .copied()
                .filter(|one| !one.is_empty())
                .collect();
            return Err(FlagError::new(format!(
                "invalid value {given:?} for flag -{flag}: must be {}",
                choices.join(" or ")
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings as read;
    use super::*;
    use crate::settings::LogOutput;

    fn error_of(arguments: &[&str]) -> String {
        read(arguments, &[]).unwrap_err()
    }

    #[test]
    fn the_defaults_are_those_of_etcd() {
        let settings = read(&[], &[]).unwrap();
        assert_eq!(settings.data_dir, PathBuf::from("default.etcd"));
        let plain = |port| crate::settings::ListenUrl {
            address: std::net::SocketAddr::from(([127, 0, 0, 1], port)).into(),
            tls: false,
            reuse_port: false,
        };
        assert_eq!(settings.listen_client, [plain(2379)]);
        assert_eq!(settings.listen_peer, [plain(2380)]);
        assert!(settings.listen_metrics.is_empty());
        let only_member = (
            "default".to_owned(),
            vec!["http://localhost:2380".to_owned()],
        );
        assert_eq!(settings.initial_cluster, [only_member]);
        assert_eq!(settings.max_request_bytes, 1_572_864);
        assert_eq!(settings.keepalive.interval.as_secs(), 7200);
        assert_eq!(settings.max_concurrent_streams, u32::MAX);
        assert_eq!(settings.auto_compaction, AutoCompaction::Off);
        assert_eq!(settings.log.outputs, [LogOutput::Stderr]);
        assert!(!settings.join && settings.membership_policy.strict);
        assert_eq!(settings.membership_policy.learners_max, 1);
    }

    #[test]
    fn contradictions_have_the_messages_of_etcd() {
        assert_eq!(
            error_of(&["--listen-client-urls=http://127.0.0.1:1"]),
            "--advertise-client-urls is required when --listen-client-urls is set explicitly"
        );
        assert_eq!(
            error_of(&["--election-timeout=499"]),
            "--election-timeout[499ms] should be at least as 5 times as --heartbeat-interval[100ms]"
        );
        assert_eq!(
            error_of(&["--election-timeout=50001"]),
            "--election-timeout[50001ms] is too long, and should be set less than 50000ms"
        );
        assert!(error_of(&["--listen-peer-urls=http://host:1"]).contains("expected IP in URL"));
        assert!(error_of(&["--auto-compaction-mode=x"]).contains("unknown auto-compaction-mode"));
        assert!(error_of(&["--initial-cluster-state=x"]).contains("initial-cluster-state"));
        assert!(error_of(&["--log-level=loud"]).contains("-log-level"));
    }

    #[test]
    fn no_number_is_too_large_unless_etcd_refuses_it_too() {
        use super::super::table::{self, Kind};
        let limited_in_etcd = [
            "heartbeat-interval",
            "election-timeout",
            "max-concurrent-streams",
        ];
        let not_in_etcd = [
            "client-threads",
            "memory-bytes",
            "cache-bytes",
            "write-buffer-bytes",
            "leader-priority",
        ];
        for flag in table::all() {
            let largest = match flag.kind {
                _ if limited_in_etcd.contains(&flag.name) || not_in_etcd.contains(&flag.name) => {
                    continue;
                }
                Kind::Uint => u64::MAX.to_string(),
                Kind::Int => i64::MAX.to_string(),
                Kind::Duration => "2562047h".to_owned(),
                _ if flag.name == "auto-compaction-retention" => i64::MAX.to_string(),
                _ => continue,
            };
            let argument = format!("--{}={largest}", flag.name);
            let https = "--listen-peer-urls=https://127.0.0.1:2380";
            let flags = [argument.as_str(), "--peer-auto-tls", https];
            assert_eq!(read(&flags, &[]).err(), None);
        }
        let settings = read(
            &["--max-request-bytes=104857600", "--max-txn-ops=16384"],
            &[],
        )
        .unwrap();
        assert_eq!(
            (settings.max_request_bytes, settings.max_txn_ops),
            (63 << 20, 16_384)
        );
        assert_eq!(
            settings.log.warnings,
            ["--max-request-bytes=104857600 is above the limit of Mainstay; using 66060288"]
        );
    }

    #[test]
    fn the_number_of_client_threads_follows_the_cores_unless_it_is_set() {
        let threads = |arguments: &[&str]| read(arguments, &[]).unwrap().client_threads.get();
        assert_eq!(threads(&[]), (mainstay_threads::cores() - 1).max(1));
        assert_eq!(threads(&["--client-threads=5"]), 5);
        assert!(error_of(&["--client-threads=2000"]).contains("at most 1024"));
    }

    #[test]
    fn the_retention_can_be_hours_a_duration_or_revisions() {
        let mode = |arguments: &[&str]| read(arguments, &[]).unwrap().auto_compaction;
        let hours = mode(&["--auto-compaction-retention=2"]);
        assert_eq!(hours, AutoCompaction::Periodic(2 * HOUR));
        let minutes = mode(&["--auto-compaction-retention=10m"]);
        assert_eq!(minutes, AutoCompaction::Periodic(Duration::from_secs(600)));
        let revision = "--auto-compaction-mode=revision";
        let kept = mode(&[revision, "--auto-compaction-retention=1000"]);
        assert_eq!(kept, AutoCompaction::Revisions(1000));
        let nanos = mode(&[revision, "--auto-compaction-retention=5s"]);
        assert_eq!(nanos, AutoCompaction::Revisions(5_000_000_000));
        assert!(error_of(&[revision, "--auto-compaction-retention=x"]).contains("retention"));
        assert!(error_of(&["--auto-compaction-retention=-1"]).contains("out of range"));
    }
}
