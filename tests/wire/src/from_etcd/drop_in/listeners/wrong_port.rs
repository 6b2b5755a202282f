//! A client at the wrong port, or with the wrong protocol, is told so, and the log says so too.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use mainstay_harness::ports::free_port;
use tokio::process::Command;

use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http::call;

const PEER_URL: &str = "this is a peer URL";
const METRICS_URL: &str = "one of --listen-metrics-urls";
const NEEDS_TLS: &str = "use https://";
const NO_TLS: &str = "use http://";
/// What Go's TLS library reports if the server answers without TLS.
const GO_NO_TLS: &str = "does not look like a TLS handshake";

pub async fn run(options: &Options) -> Result<()> {
    let http_port = free_port()?;
    let plan = Plan::new(options.subject(), "subject", 1);
    let plain = Plan {
        metrics: true,
        ..plan.clone()
    };
    let plain = plain.flag(format!(
        "--listen-client-http-urls=http://127.0.0.1:{http_port}"
    ));
    let secure = plan.tls(true).without_client_certificates();
    let secure = secure
        .flag("--peer-client-cert-auth=false")
        .flag("--peer-trusted-ca-file=");
    let (plain, secure) = tokio::try_join!(Cluster::start(&plain), Cluster::start(&secure))?;
    let ports = |cluster: &Cluster| (cluster.members[0].client_port, cluster.members[0].peer_port);
    let ((client, peer), (tls_client, tls_peer)) = (ports(&plain), ports(&secure));
    let metrics = plain.metrics_ports[0];

    // The cluster, the URL, what etcdctl must print, and what the member must log.
    let mistakes = [
        (&plain, "http", peer, PEER_URL, PEER_URL),
        (&plain, "http", metrics, METRICS_URL, METRICS_URL),
        (
            &plain,
            "http",
            http_port,
            "serves no gRPC",
            "serves no gRPC",
        ),
        (&plain, "https", client, GO_NO_TLS, NO_TLS),
        (&plain, "https", peer, GO_NO_TLS, NO_TLS),
        (&secure, "http", tls_client, NEEDS_TLS, NEEDS_TLS),
        (&secure, "http", tls_peer, NEEDS_TLS, NEEDS_TLS),
        (&secure, "https", tls_peer, PEER_URL, PEER_URL),
    ];
    try_join_all(
        mistakes.map(async |(cluster, scheme, port, printed, logged)| {
            let url = format!("{scheme}://127.0.0.1:{port}");
            // etcdctl prints why it cannot connect only after its timeout, which may be too short on a
            // busy machine.
            let mut stderr = String::new();
            for seconds in [1, 4, 15] {
                stderr = etcdctl_put(options, &url, seconds).await?.stderr;
                if stderr.contains(printed) {
                    break;
                }
            }
            ensure!(
                stderr.contains(printed),
                "{url}: expected {printed:?}: {stderr}"
            );
            wait_for_log(cluster, logged).await
        }),
    )
    .await?;

    for (port, path, status, text) in [
        (peer, "/health", 400, PEER_URL),
        (metrics, "/v3/kv/range", 404, METRICS_URL),
        (tls_client, "/health", 400, NEEDS_TLS),
    ] {
        let response = call(port, "GET", path).await?;
        let (found, body) = (response.status, response.body);
        ensure!(
            found == status && body.contains(text),
            "{path}: {found} {body}"
        );
    }
    ensure!(
        call(client, "GET", "/health").await.is_err(),
        "HTTP at a URL for gRPC"
    );
    wait_for_log(&plain, "serves only gRPC").await?;

    // A client that has a peer URL among its endpoints uses only the others, as with etcd.
    let both = format!("127.0.0.1:{peer},127.0.0.1:{client}");
    for _ in 0..5 {
        let output = etcdctl_put(options, &both, 15).await?;
        ensure!(output.success(), "{output:?}");
    }
    Ok(())
}

async fn etcdctl_put(
    options: &Options,
    endpoints: &str,
    seconds: u32,
) -> Result<mainstay_harness::command::CommandOutput> {
    let mut etcdctl = Command::new(options.program("etcdctl")?);
    etcdctl.args(["put", "key", "value", "--endpoints", endpoints]);
    etcdctl.args(["command", "dial"].map(|name| format!("--{name}-timeout={seconds}s")));
    if endpoints.starts_with("https") {
        etcdctl.args(["--insecure-skip-tls-verify", "--insecure-transport=false"]);
    }
    command::run(&mut etcdctl, "", command::LIMIT).await
}

pub async fn wait_for_log(cluster: &Cluster, text: &str) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let log = std::fs::read_to_string(&cluster.members[0].log)?;
        if log.contains(text) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the log lacks {text:?}:\n{log}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
