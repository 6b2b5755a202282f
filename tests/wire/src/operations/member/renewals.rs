//! A stream with many leases must not wait for the quorum once for each.

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb::lease_client::LeaseClient;
use mainstay_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};

use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::plain_http::metric;

async fn rounds(cluster: &Cluster) -> Result<f64> {
    let mut sum = 0.0;
    for at in 0..3 {
        sum += metric(
            cluster.http_endpoint(at),
            "mainstay_read_index_rounds_total",
        )
        .await?
        .context("no rounds")?;
    }
    Ok(sum)
}

pub async fn share_rounds(options: &Options) -> Result<()> {
    let cluster =
        Cluster::start(&Plan::new(options.subject(), "subject", 3).flag("--election-timeout=5000"))
            .await?;
    let mut client = LeaseClient::new(cluster.connect(0).await?.channel);
    for id in 1..7 {
        client
            .lease_grant(LeaseGrantRequest { id, ttl: id * 1000 })
            .await?;
    }
    // Lease 0 does not exist.
    let ids = (0..10_000).map(|number| number % 7);
    for at in 0..3 {
        let mut client = LeaseClient::new(cluster.connect(at).await?.channel);
        let before = rounds(&cluster).await?;
        let requests = Vec::from_iter(ids.clone().map(|id| LeaseKeepAliveRequest { id }));
        let mut responses = client
            .lease_keep_alive(futures::stream::iter(requests))
            .await?
            .into_inner();
        for id in ids.clone() {
            let response = responses.message().await?.context("too few responses")?;
            ensure!(
                (response.id, response.ttl) == (id, id * 1000),
                "{response:?}"
            );
        }
        let used = rounds(&cluster).await? - before;
        ensure!(used < 70.0, "member {at} has used {used} rounds");
        let alone = async |id| {
            let request = futures::stream::iter([LeaseKeepAliveRequest { id }]);
            let mut responses = client.clone().lease_keep_alive(request).await?;
            let response = responses
                .get_mut()
                .message()
                .await?
                .context("no response")?;
            ensure!(
                (response.id, response.ttl) == (id, id * 1000),
                "{response:?}"
            );
            Ok(())
        };
        futures::future::try_join_all(ids.clone().take(500).map(alone)).await?;
    }
    Ok(())
}
