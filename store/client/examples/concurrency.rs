//! Three tasks use a lock to increment one counter without losing an update. Then two candidates compete
//! in an election. `etcdctl lock` and `etcdctl elect` use the same keys, so they can compete
//! with this program.

use std::time::Duration;

use mainstay_client::concurrency::Election;
use mainstay_client::kv::Op;
use mainstay_client::{Client, Error};

/// If a process dies, its lock or leadership is free again after this time.
const TTL: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?.namespaced("examples/concurrency/");
    client.put("count", "0").await?;
    tokio::try_join!(increment(&client), increment(&client), increment(&client))?;
    let found = client.get("count").await?;
    assert_eq!(found.first().map(|kv| &kv.value[..]), Some(&b"3"[..]));
    client.delete("count").await?;

    let election = client.election("leader");
    tokio::try_join!(lead(&client, "first"), lead(&client, "second"))?;
    assert_eq!(leader(&election).await?, None);
    Ok(())
}

async fn increment(client: &Client) -> Result<(), Error> {
    let lease = client.lease(TTL).await?;
    let lock = client.lock("counter", &lease).await?;

    let found = client.get("count").await?;
    let text = found.first().map(|kv| String::from_utf8_lossy(&kv.value));
    let count: u32 = text.and_then(|text| text.parse().ok()).unwrap_or(0);
    // The fence is a transaction condition: the write fails if this process has lost the lock.
    let put = Op::put("count", (count + 1).to_string());
    let response = client.txn().when(lock.fence()).then(put).await?;
    assert!(response.succeeded, "the lock was lost");

    lock.unlock().await?;
    lease.revoke().await
}

async fn lead(client: &Client, name: &str) -> Result<(), Error> {
    let lease = client.lease(TTL).await?;
    let election = client.election("leader");
    let leadership = election.campaign(name, &lease).await?;
    assert_eq!(leader(&election).await?.as_deref(), Some(name));
    // A leader can change its value while it leads.
    leadership.proclaim(format!("{name}, resigning")).await?;
    println!("leader: {:?}", leader(&election).await?);
    leadership.resign().await?;
    lease.revoke().await
}

async fn leader(election: &Election) -> Result<Option<String>, Error> {
    let leader = election.leader().await?;
    Ok(leader.map(|leader| String::from_utf8_lossy(&leader.value).into_owned()))
}
