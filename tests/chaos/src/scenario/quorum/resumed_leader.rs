//! A leader is paused until there is a new one. When the former leader resumes, it immediately gets a
//! keep-alive for a lease that the new leader has granted. The former leader must not answer that the lease
//! does not exist. After the pause it receives old responses of followers, but these responses do not prove
//! that it is still the leader.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use mainstay_proto::etcdserverpb as pb;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    bulk::{SteadyWriters, ValuePool},
    cluster::{Cluster, HEAL_TIMEOUT},
    connection::Connection,
    progress,
};

const ROUNDS: usize = 12;
/// Many writers, so that many old append responses wait for the paused leader.
const WRITERS: usize = 24;
/// How long keep-alives are repeated after the former leader resumes. That member learns of the new term
/// after one or two heartbeats.
const REPEAT_TIME: Duration = Duration::from_millis(300);
/// The time to live in seconds, longer than one round.
const TTL: i64 = 60;
/// The time limit for a response. A request may have to wait until there is a new leader.
const RESPONSE_MAX: Duration = Duration::from_secs(9);

/// # Errors
/// If an existing lease was reported as expired, or a member does not recover.
pub async fn run(cluster: &mut Cluster, pool: &ValuePool) -> anyhow::Result<()> {
    let mut response_count = 0;
    for round in 0..ROUNDS {
        let (_, leader) = progress::wait_for_leader(cluster).await?;
        let connections = cluster.connect()?;
        let writers: Vec<_> = connections.iter().cycle().take(WRITERS).cloned().collect();
        let mut steady_writers = SteadyWriters::spawn(&writers, pool, Duration::ZERO);
        let (requests, receiver) = mpsc::channel(1);
        let mut lease = connections[leader].lease();
        let id = grant(&connections[leader]).await?;
        requests.send(pb::LeaseKeepAliveRequest { id }).await?;
        let opened = lease.lease_keep_alive(ReceiverStream::new(receiver));
        let mut responses = timeout(RESPONSE_MAX, opened).await??.into_inner();
        let first = timeout(RESPONSE_MAX, responses.message()).await??;
        if first.is_none_or(|response| response.ttl != TTL) {
            bail!("round {round}: the leader did not renew a lease");
        }
        cluster.members[leader].pause()?;
        let other = &connections[(leader + 1) % connections.len()];
        let id = grant(other).await?;
        // The former leader is still paused. When it resumes, it reads this request first.
        requests.send(pb::LeaseKeepAliveRequest { id }).await?;
        cluster.members[leader].resume()?;
        let resumed_at = Instant::now();
        loop {
            let response = timeout(RESPONSE_MAX, responses.message()).await;
            let response = response.context("a keep-alive got no response")?;
            // The member may end the stream with an error, but it must not send a wrong time to live.
            let Ok(Some(response)) = response else { break };
            response_count += 1;
            if response.ttl <= 0 {
                bail!("round {round}: a former leader reported the existing lease {id} as expired");
            }
            if resumed_at.elapsed() >= REPEAT_TIME {
                break;
            }
            requests.send(pb::LeaseKeepAliveRequest { id }).await?;
        }
        steady_writers.stop().await?;
        cluster.wait_healthy(HEAL_TIMEOUT).await?;
    }
    ensure!(response_count > 0, "no keep-alive got a response");
    Ok(())
}

/// Grants a lease. Retries until there is a leader.
async fn grant(connection: &Connection) -> anyhow::Result<i64> {
    let deadline = Instant::now() + HEAL_TIMEOUT;
    let mut lease = connection.lease();
    loop {
        let request = pb::LeaseGrantRequest { ttl: TTL, id: 0 };
        match timeout(RESPONSE_MAX, lease.lease_grant(request)).await {
            Ok(Ok(response)) => return Ok(response.into_inner().id),
            failed if Instant::now() >= deadline => bail!("cannot grant a lease: {failed:?}"),
            _ => sleep(Duration::from_millis(50)).await,
        }
    }
}
