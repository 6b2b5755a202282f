//! Calls with the same lease share the key of a lock or an election.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use mainstay_client::Client;
use mainstay_proto::v3electionpb::{CampaignRequest, election_client::ElectionClient};
use mainstay_proto::v3lockpb::{LockRequest, lock_client::LockClient};
use tokio::task::JoinHandle;
use tonic::Status;

use super::start_with_leader_first;
use crate::clients::mainstay_client::{poll, wait_for};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::plain_http::metric;

const TTL: Duration = Duration::from_secs(600);
const LEADER: usize = 0;
const FOLLOWER: usize = 1;

#[derive(Clone, Copy, Debug)]
enum Service {
    Lock,
    Election,
}

type Call = JoinHandle<Result<(), Status>>;

async fn wait_for_watchers(cluster: &Cluster, at: usize, count: f64) -> Result<()> {
    let watchers = async || {
        metric(
            cluster.http_endpoint(at),
            "etcd_debugging_mvcc_watcher_total ",
        )
        .await
    };
    poll("the waiting calls", async || {
        Ok(watchers().await?.filter(|now| *now == count))
    })
    .await
    .map(drop)
}

/// Returns when the call waits for the lock.
async fn contend(cluster: &Cluster, at: usize, service: Service, lease: i64) -> Result<Call> {
    wait_for_watchers(cluster, at, 0.0).await?;
    let (channel, name) = (cluster.connect(at).await?.channel, "job".into());
    let call = tokio::spawn(async move {
        match service {
            Service::Lock => LockClient::new(channel)
                .lock(LockRequest { name, lease })
                .await
                .map(drop),
            Service::Election => {
                let request = CampaignRequest {
                    name,
                    lease,
                    value: "v".into(),
                };
                ElectionClient::new(channel)
                    .campaign(request)
                    .await
                    .map(drop)
            }
        }
    });
    wait_for_watchers(cluster, at, 1.0).await?;
    Ok(call)
}

/// Runs `cause`, and waits for the entry of the clean-up that follows.
async fn wait_for_entry(port: u16, cause: impl FnOnce() -> Result<()>) -> Result<()> {
    let applied = async || metric(port, "etcd_server_proposals_applied_total").await;
    let before = applied().await?;
    cause()?;
    poll("the clean-up", async || {
        Ok((applied().await? > before).then_some(()))
    })
    .await
}

async fn keys(client: &Client) -> Result<i64> {
    Ok(client.get("job/").prefix().await?.count)
}

/// One call waits at a member that freezes, and its client gives up. The other call wins, and must keep the key.
pub async fn abandoned_twin(options: &Options) -> Result<()> {
    let mut cluster = start_with_leader_first(&Plan::new(options.subject(), "subject", 3)).await?;
    let port = cluster.members[LEADER].client_port;
    let client = Client::builder()
        .endpoint(cluster.members[LEADER].client_url())
        .build()?;
    let (holders_lease, shared) = (client.lease(TTL).await?, client.lease(TTL).await?);
    for service in [Service::Lock, Service::Election] {
        for order in [[FOLLOWER, LEADER], [LEADER, FOLLOWER]] {
            let held = client.lock("job", &holders_lease).await?;
            let first = contend(&cluster, order[0], service, shared.id()).await?;
            let second = contend(&cluster, order[1], service, shared.id()).await?;
            let (abandoned, winner) = match order[0] {
                FOLLOWER => (first, second),
                _ => (second, first),
            };
            cluster.members[FOLLOWER].pause()?;
            abandoned.abort();
            held.unlock().await?;
            wait_for("the win", winner).await???;
            wait_for_entry(port, || cluster.members[FOLLOWER].resume()).await?;
            ensure!(
                keys(&client).await? == 1,
                "{service:?}, {order:?}: the winner has lost its key"
            );
            client.delete("job/").prefix().await?;
        }

        // If both calls are abandoned, no key may block the next contender.
        let held = client.lock("job", &holders_lease).await?;
        let first = contend(&cluster, FOLLOWER, service, shared.id()).await?;
        let second = contend(&cluster, LEADER, service, shared.id()).await?;
        for (call, expected) in [(first, 2), (second, 1)] {
            wait_for_entry(port, || {
                call.abort();
                Ok(())
            })
            .await?;
            ensure!(
                keys(&client).await? == expected,
                "{service:?}: expected {expected} keys"
            );
        }
        held.unlock().await?;
    }
    Ok(())
}

/// A dropped lock is released in the background, maybe after the next call with its lease has returned.
pub async fn dropped_guard(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let port = cluster.members[0].client_port;
    let client = Client::builder()
        .endpoint(cluster.members[0].client_url())
        .build()?;
    let lease = client.lease(TTL).await?;
    let first = client.election("job").campaign("v", &lease).await?;
    let second = client.election("job").campaign("v", &lease).await?;
    second.proclaim("w").await?;
    for (leadership, expected) in [(first, 1), (second, 0)] {
        wait_for_entry(port, || {
            drop(leadership);
            Ok(())
        })
        .await?;
        ensure!(keys(&client).await? == expected, "expected {expected} keys");
    }
    Ok(())
}

pub async fn shared_lease(options: &Options) -> Result<()> {
    const CALLS: usize = 50;
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let client = Client::builder()
        .endpoint(cluster.members[0].client_url())
        .build()?;
    let (lease, channel) = (client.lease(TTL).await?, cluster.connect(0).await?.channel);
    let request = LockRequest {
        name: "job".into(),
        lease: lease.id(),
    };
    let calls =
        (0..CALLS).map(async |_| LockClient::new(channel.clone()).lock(request.clone()).await);
    try_join_all(calls).await?;
    let entries = metric(
        cluster.http_endpoint(0),
        "etcd_server_proposals_applied_total",
    )
    .await?;
    ensure!(
        entries.is_some_and(|entries| entries < 3.0 * CALLS as f64),
        "{entries:?} entries"
    );
    Ok(())
}
