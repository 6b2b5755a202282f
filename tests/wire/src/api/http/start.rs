//! The metrics URL of a member that starts without a quorum.

use anyhow::{Result, ensure};

use crate::clients::mainstay_client::poll;
use crate::compare::results::compare_servers;
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::plain_http::{call, metric};

const PATHS: [&str; 4] = ["/livez", "/health?serializable=true", "/health", "/metrics"];

async fn pages_of_lone_member(cluster: &mut Cluster) -> Result<Vec<String>> {
    cluster.members[0].start()?;
    let port = cluster.metrics_ports[0];
    let has_leader = async || Ok(metric(port, "etcd_server_has_leader ").await.ok().flatten());
    ensure!(poll("the metrics", has_leader).await? == 0.0);
    // etcd does not have this metric.
    let is_starting = async || Ok(metric(port, "mainstay_starting ").await.ok());
    let expected = (cluster.label != "etcd").then_some(1.0);
    ensure!(poll("the metrics", is_starting).await? == expected);
    let mut pages = Vec::new();
    for path in PATHS {
        // A connection can be closed when the start goes on to its next step.
        let page = poll(path, async || Ok(call(port, "GET", path).await.ok())).await?;
        pages.push(format!("{path}: {}", page.status));
    }
    Ok(pages)
}

/// First before the cluster has formed, then after a restart.
pub async fn without_quorum(options: &Options) -> Result<()> {
    compare_servers(options, async |program, label| {
        let plan = Plan {
            metrics: true,
            ..Plan::new(program, label, 3)
        };
        let mut cluster = Cluster::new(&plan)?;
        let at_first_start = pages_of_lone_member(&mut cluster).await?;
        cluster.start_all().await?;
        cluster.kill_all()?;
        Ok([at_first_start, pages_of_lone_member(&mut cluster).await?].concat())
    })
    .await
    .map(drop)
}
