use anyhow::{Result, ensure};
use mainstay_harness::ports::free_port;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::compare::results::compare_servers;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;
use crate::support::plain_http::{call, send};

/// Prometheus scrapes with HTTP/2 if it can.
pub async fn grpc_port(options: &Options) -> Result<()> {
    let status = compare_servers(options, async |program, label| {
        let flag = format!(
            "--listen-client-http-urls=http://127.0.0.1:{}",
            free_port()?
        );
        let cluster = Cluster::start(&Plan::new(program, label, 1).flag(flag)).await?;
        let mut curl = Command::new("curl");
        curl.args([
            "--http2-prior-knowledge",
            "--noproxy",
            "*",
            "-so",
            "/dev/null",
            "-w",
            "%{http_code}",
        ]);
        command::output(curl.arg(cluster.members[0].client_url() + "/metrics")).await
    });
    ensure!(status.await? == "415");
    Ok(())
}

/// Patroni asks there if the name server has only the SRV records of peers.
pub async fn members(options: &Options) -> Result<()> {
    for cluster in Cluster::start_both(options, 1, &[]).await? {
        let member = &cluster.members[0];
        let page: Value =
            serde_json::from_str(&call(member.peer_port, "GET", "/members").await?.body)?;
        let found = json!([
            page[0]["name"],
            page[0]["peerURLs"],
            page[0]["clientURLs"],
            page[0]["id"].is_u64()
        ]);
        let expected = json!([
            member.name,
            [member.peer_url()],
            [member.client_url()],
            true
        ]);
        ensure!(found == expected, "{}: {page}", cluster.label);
    }
    Ok(())
}

pub async fn slashes(options: &Options) -> Result<()> {
    compare_servers(options, async |program, label| {
        let cluster = Cluster::start(&Plan::new(program, label, 1)).await?;
        let mut found = Vec::new();
        for path in [
            "//v3/kv/range",
            "/v3//kv/range?a=b",
            "/v3/kv/../kv/range",
            "//health",
            "/v3",
        ] {
            let mut response = send(cluster.members[0].client_port, "POST", path, "{}").await?;
            found.push((path, response.status, response.headers.remove("location")));
        }
        Ok(found)
    })
    .await
    .map(drop)
}
