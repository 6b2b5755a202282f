//! A worker that registers itself with a key. The key is attached to a lease, so it disappears when
//! the worker dies.

use std::time::Duration;

use mainstay_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?.namespaced("examples/lease/");
    // The client renews the lease until the handle is dropped. If this process dies, the lease expires
    // within ten seconds and the key is deleted.
    let lease = client.lease(Duration::from_secs(10)).await?;
    client.put("workers/7", "ready").lease(lease.id()).await?;

    tokio::select! {
        count = work(&client) => println!("{} workers", count?),
        // The key is gone, so other processes do not count this worker any more. The worker must stop.
        error = lease.lost() => return Err(error),
    }

    // Revoke the lease at shutdown, so that the key is deleted immediately.
    lease.revoke().await?;
    assert_eq!(client.get("workers/7").await?.count, 0);
    Ok(())
}

async fn work(client: &Client) -> Result<i64, Error> {
    let workers = client.get("workers/").prefix().count_only().await?;
    assert!(workers.count > 0);
    Ok(workers.count)
}
