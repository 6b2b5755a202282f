use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_client::kv::Op;
use mainstay_client::{Client, Error};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::{Fixture, poll, wait_for};

const TTL: Duration = Duration::from_secs(5);

/// Waits until `count` clients have a key below the prefix. The lock holder or leader has one key,
/// and so does each client that waits.
async fn wait_for_keys(client: &Client, prefix: &str, count: i64) -> Result<()> {
    poll("the keys of all clients", async || {
        let found = client.get(prefix).prefix().await?.count;
        Ok((found >= count).then_some(()))
    })
    .await
}

/// Clients, including etcdctl, get a lock one at a time. A txn with the condition `fence()` writes
/// nothing if the client no longer holds the lock.
pub async fn locks(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let holders = Arc::new(AtomicUsize::new(0));
    let mut tasks = Vec::new();
    for _ in 0..8 {
        let (client, holders) = (fixture.client()?, holders.clone());
        tasks.push(tokio::spawn(async move {
            let lease = client.lease(TTL).await?;
            for _ in 0..3 {
                let lock = client.lock("l", &lease).await?;
                let others = holders.fetch_add(1, Ordering::SeqCst);
                ensure!(others == 0, "two clients hold the lock");
                let fenced_txn = client.txn().when(lock.fence());
                fenced_txn.then(Op::put("guarded", "1")).await?;
                holders.fetch_sub(1, Ordering::SeqCst);
                lock.unlock().await?;
            }
            Ok(lease.revoke().await?)
        }));
    }
    for task in tasks {
        wait_for("a client that waits for the lock", task).await???;
    }
    let response = client.get("guarded").await?;
    ensure!(response.first().is_some_and(|kv| kv.version == 24));

    let lease = client.lease(TTL).await?;
    let lock = client.lock("l", &lease).await?;
    let mut etcdctl = Command::new(fixture.options.program("etcdctl")?)
        .args(fixture.cluster.command_flags())
        .args(["lock", "l"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(etcdctl.stdout.take().context("stdout")?).lines();
    wait_for_keys(&client, "l/", 2).await?;
    let fence = lock.fence();
    lock.unlock().await?;
    let line = wait_for("the lock of etcdctl", lines.next_line()).await??;
    ensure!(line.is_some_and(|line| line.starts_with("l/")));
    let late_txn = client.txn().when(fence).then(Op::put("guarded", "late"));
    let written = late_txn.await?.succeeded;
    ensure!(!written, "the fence must reject the earlier holder");
    let waiting = client.lock("l", &lease);
    tokio::select! {
        held = waiting => anyhow::bail!("the call must wait for the lock of etcdctl: {held:?}"),
        () = tokio::time::sleep(Duration::from_millis(300)) => {}
    }
    etcdctl.kill().await?;
    Ok(())
}

/// When a leader resigns or loses its lease, the next candidate becomes the leader. Observers see
/// every leader.
pub async fn elections(fixture: &mut Fixture<'_>) -> Result<()> {
    let (one, two) = (fixture.client()?, fixture.client()?);
    let (first_lease, second_lease) = (one.lease(TTL).await?, two.lease(TTL).await?);
    let mut observer = fixture.client()?.election("e").observe();
    ensure!(observer.next().await?.is_none());
    let leadership = one.election("e").campaign("first", &first_lease).await?;
    let seen = wait_for("the first leader", observer.next()).await??;
    ensure!(seen.is_some_and(|leader| leader.value == "first"));
    leadership.proclaim("still first").await?;
    let seen = wait_for("the proclaimed value", observer.next()).await??;
    ensure!(seen.is_some_and(|leader| leader.value == "still first"));
    let election = two.election("e");
    let campaign = tokio::spawn(async move {
        let leadership = election.campaign("second", &second_lease).await;
        (leadership, second_lease)
    });
    wait_for_keys(&one, "e/", 2).await?;
    leadership.resign().await?;
    let (leadership, second_lease) = wait_for("the second leader", campaign).await??;
    let leadership = leadership?;
    let leader = one.election("e").leader().await?;
    ensure!(
        leader.is_some_and(|leader| leader.value == "second" && leader.lease == second_lease.id())
    );
    second_lease.revoke().await?;
    match leadership.proclaim("too late").await {
        Err(Error::LeaseLost { .. } | Error::Refused { .. }) => {}
        other => anyhow::bail!("proclaim must fail without a lease: {other:?}"),
    }
    ensure!(one.election("e").leader().await?.is_none());
    Ok(())
}
