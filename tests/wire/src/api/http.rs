mod metrics;
mod metrics_page;
mod roles;
mod start;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client};
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use tonic::transport::Endpoint;

use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::{Flags, Options};
use crate::support::plain_http::{HttpResponse, call, metric};
use crate::support::raw;

/// Paths for which etcd and the subject must give the same response in every state of the cluster.
const HEALTH_PATHS: &[&str] = &[
    "/health",
    "/health?serializable=true",
    "/health?serializable=junk",
    "/health?exclude=NOSPACE",
    "/health?exclude=CORRUPT",
    "/health?exclude=NOSPACE&exclude=CORRUPT",
    "/health?exclude=unknown",
    "/livez",
    "/livez?verbose",
    "/livez?verbose=false",
    "/livez?exclude=serializable_read",
    "/livez?exclude=serializable_read&verbose",
    "/livez?exclude=unknown&verbose",
    "/livez/serializable_read",
    "/livez/serializable_read?verbose",
    "/livez/data_corruption",
    "/livez/unknown",
    "/readyz",
    "/readyz?verbose",
    "/readyz?verbose&exclude=linearizable_read",
    "/readyz?verbose&exclude=data_corruption&exclude=non_learner",
    "/readyz/data_corruption",
    "/readyz/data_corruption?verbose",
    "/readyz/serializable_read",
    "/readyz/linearizable_read",
    "/readyz/non_learner",
    "/readyz/unknown",
];
const OTHER_REQUESTS: &[(&str, &str)] = &[
    ("HEAD", "/health"),
    ("POST", "/health"),
    ("PUT", "/health"),
    ("GET", "/version"),
    ("GET", "/nothing"),
    ("GET", "/"),
];
/// Paths on the port of `--listen-metrics-urls`.
const METRICS_PORT_PATHS: &[&str] = &[
    "/health",
    "/livez",
    "/readyz?verbose",
    "/version",
    "/nothing",
];

/// The metrics that are used by the alerts and dashboards of etcd's monitoring mixin. Each member of a cluster
/// with three members must have them.
const METRICS: &[&str] = &[
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_failed_total",
    "etcd_server_proposals_committed_total",
    "etcd_server_proposals_applied_total",
    "etcd_server_proposals_pending",
    "etcd_server_quota_backend_bytes",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_network_peer_sent_bytes_total",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "grpc_server_started_total",
    "grpc_server_handled_total",
    "process_resident_memory_bytes",
];
/// How long to wait for all metrics. The round-trip time between peers is measured only now and then, so
/// its metric appears late.
const METRICS_WAIT: Duration = Duration::from_secs(45);
/// How long a member may report that it is healthy after the others were killed.
const QUORUM_LOSS_WAIT: Duration = Duration::from_secs(20);

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        case(
            "probes during a start without a quorum",
            start::without_quorum,
        ),
        case("one member", alarm_states),
        case("metrics port", metrics_port),
        case("separate URLs", separate_urls),
        case("metrics of the mixin", mixin_metrics),
        case("compression of metrics", metrics::compression),
        case("metric names", metrics::names),
        case("reference of metrics", metrics_page::check),
        case("without quorum", no_quorum),
        case("role changes", roles::run),
    ]
}

async fn start_both(options: &Options, size: usize) -> Result<[Cluster; 2]> {
    let servers = options.servers();
    let [reference, subject] = servers.map(|(binary, label)| Plan::new(&binary, label, size));
    let both = tokio::try_join!(Cluster::start(&reference), Cluster::start(&subject))?;
    Ok(both.into())
}

/// The client port of the first member of each cluster.
fn client_ports(clusters: &[Cluster; 2]) -> [u16; 2] {
    clusters
        .each_ref()
        .map(|cluster| cluster.members[0].client_port)
}

/// Compares the responses for every health path: first without an alarm, then with each kind of alarm.
async fn alarm_states(options: &Options) -> Result<()> {
    let clusters = start_both(options, 1).await?;
    let ports = client_ports(&clusters);
    wait_for_cluster_version(ports).await?;
    for alarm in [AlarmType::None, AlarmType::Nospace, AlarmType::Corrupt] {
        set_alarm(&clusters, AlarmAction::Activate, alarm).await?;
        for path in HEALTH_PATHS {
            compare(ports, "GET", path, &format!("alarm {alarm:?}")).await?;
        }
        set_alarm(&clusters, AlarmAction::Deactivate, alarm).await?;
    }
    for (method, path) in OTHER_REQUESTS {
        compare(ports, method, path, "").await?;
    }
    Ok(())
}

async fn set_alarm(clusters: &[Cluster], action: AlarmAction, alarm: AlarmType) -> Result<()> {
    for cluster in clusters {
        let mut client = Client::connect([cluster.endpoints()], None).await?;
        let status = client.status().await?;
        let mut options = AlarmOptions::new();
        options.with_member(status.header().context("no header")?.member_id());
        client.alarm(action, alarm, Some(options)).await?;
    }
    Ok(())
}

/// Waits until the cluster version is known.
async fn wait_for_cluster_version(ports: impl IntoIterator<Item = u16>) -> Result<()> {
    for port in ports {
        let what = format!("port {port} returns the cluster version");
        wait_async(&what, METRICS_WAIT, tokio::time::sleep, async || {
            let body = call(port, "GET", "/version").await?.body;
            Ok(body.contains("\"etcdcluster\":\"3.") && body.contains("storage\":\"3"))
        })
        .await?;
    }
    Ok(())
}

async fn compare(ports: [u16; 2], method: &str, path: &str, state: &str) -> Result<()> {
    let reference = normalise(call(ports[0], method, path).await?);
    let subject = normalise(call(ports[1], method, path).await?);
    ensure!(
        reference == subject,
        "{method} {path} {state}\n  reference: {reference:?}\n  subject:   {subject:?}"
    );
    Ok(())
}

/// Keeps only the headers that clients read. If the body lists health checks, sorts its lines, because etcd
/// lists the checks in varying order.
fn normalise(mut response: HttpResponse) -> HttpResponse {
    response
        .headers
        .retain(|name, _| ["content-type", "allow"].contains(&name.as_str()));
    if response.body.contains("[+]") {
        let mut lines: Vec<&str> = response.body.lines().collect();
        lines.sort_unstable();
        response.body = lines.join("\n");
    }
    response
}

/// Starts one member of each server, with an additional URL in the flag `flag`. Returns the ports of the
/// two URLs.
async fn start_with_url(options: &Options, flag: &str) -> Result<(Vec<Cluster>, [u16; 2])> {
    let ports = [free_port()?, free_port()?];
    let mut clusters = Vec::new();
    for ((binary, label), port) in options.servers().into_iter().zip(ports) {
        let flag = format!("{flag}=http://127.0.0.1:{port}");
        let plan = Plan::new(&binary, label, 1).flag(flag);
        clusters.push(Cluster::start(&plan).await?);
    }
    Ok((clusters, ports))
}

async fn metrics_port(options: &Options) -> Result<()> {
    let (_clusters, ports) = start_with_url(options, "--listen-metrics-urls").await?;
    for path in METRICS_PORT_PATHS {
        compare(ports, "GET", path, "on the metrics port").await?;
    }
    for port in ports {
        let has_leader = metric(port, "etcd_server_has_leader ").await?;
        ensure!(
            has_leader == Some(1.0),
            "metrics port {port}: etcd_server_has_leader is {has_leader:?}"
        );
    }
    Ok(())
}

/// With separate URLs for HTTP, the gRPC port no longer answers HTTP requests.
async fn separate_urls(options: &Options) -> Result<()> {
    let (clusters, ports) = start_with_url(options, "--listen-client-http-urls").await?;
    wait_for_cluster_version(ports).await?;
    for path in ["/health", "/version", "/livez", "/nothing"] {
        compare(ports, "GET", path, "on the HTTP URL").await?;
    }
    for (cluster, http_port) in clusters.iter().zip(ports) {
        let label = cluster.label;
        // `Cluster::start` has waited for a linearizable read, which shows that gRPC still works on the client port.
        let response = call(cluster.members[0].client_port, "GET", "/health").await;
        if let Ok(response) = response {
            bail!("{label} answers HTTP on the gRPC port: {response:?}");
        }
        let channel =
            Endpoint::from_shared(format!("http://127.0.0.1:{http_port}"))?.connect_lazy();
        let path = "/etcdserverpb.KV/Range";
        if let Ok(response) = raw::call(channel, path, bytes::Bytes::new()).await {
            bail!("{label} answers gRPC on the HTTP URL: {response:?}");
        }
    }
    Ok(())
}

/// All metrics of the mixin exist on every member of a cluster with three members. etcd needs most
/// of a minute to show them all, so etcd is checked only with `--long`.
async fn mixin_metrics(options: &Options) -> Result<()> {
    let mut clusters = vec![Cluster::start(&Plan::new(options.subject(), "subject", 3)).await?];
    if options.flags.long {
        clusters.push(Cluster::start(&Plan::new(&options.etcd(), "etcd", 3)).await?);
    }
    for cluster in &clusters {
        for member in &cluster.members {
            let mut client = Client::connect([member.client_url()], None).await?;
            client.put("k", "", None).await?;
        }
        let mut missing = Vec::new();
        let what = format!("{} has all metrics", cluster.label);
        let wait = wait_async(&what, METRICS_WAIT, pause, async || {
            missing.clear();
            for member in &cluster.members {
                let page = call(member.client_port, "GET", "/metrics").await?.body;
                missing.extend(missing_metrics(&page));
            }
            Ok(missing.is_empty())
        });
        let result = wait.await;
        result.with_context(|| format!("missing: {missing:?}"))?;
    }
    Ok(())
}

/// The pause between two reads of the metrics. It is longer than the usual pause of `wait_async`, because
/// the response of `/metrics` is large.
async fn pause(_: Duration) {
    tokio::time::sleep(Duration::from_millis(500)).await;
}

fn missing_metrics(page: &str) -> Vec<&'static str> {
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    let names = samples.filter_map(|line| line.split(['{', ' ']).next());
    let present: BTreeSet<&str> = names.collect();
    let mut missing = METRICS.to_vec();
    missing.retain(|name| !present.contains(name));
    missing
}

/// Compares the health endpoints of a member after the two others were killed.
async fn no_quorum(options: &Options) -> Result<()> {
    let mut clusters = start_both(options, 3).await?;
    for cluster in &mut clusters {
        for at in [1, 2] {
            cluster.members[at].kill()?;
        }
    }
    let ports = client_ports(&clusters);
    for port in ports {
        let what = "a member without a quorum is not healthy";
        wait_async(what, QUORUM_LOSS_WAIT, tokio::time::sleep, async || {
            Ok(call(port, "GET", "/health").await?.status != 200)
        })
        .await?;
    }
    for path in [
        "/health",
        "/health?serializable=true",
        "/livez?verbose",
        "/readyz?verbose",
        "/readyz/linearizable_read",
        "/readyz/serializable_read",
    ] {
        compare(ports, "GET", path, "without quorum").await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_without_a_sample_is_missing() {
        let body = "# TYPE etcd_server_has_leader gauge\netcd_mvcc_db_total_size_in_bytes 1\n";
        let missing = missing_metrics(body);
        assert!(missing.contains(&"etcd_server_has_leader"));
        assert!(!missing.contains(&"etcd_mvcc_db_total_size_in_bytes"));
    }
}
