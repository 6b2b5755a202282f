//! One worker process. It runs until its lease ends.

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use mainstay_client::kv::{Compare, Op};
use tokio::signal::unix::{SignalKind, signal};

use crate::fleet::Worker;

pub async fn run(client: Client, name: String, job: String, lease: &str) -> Result<()> {
    let id = i64::from_str_radix(lease, 16).context("--lease is not a hexadecimal number")?;
    let lease = client.adopt_lease(id).await?;
    let worker = Worker {
        job,
        pid: Some(std::process::id()),
    };
    let key = format!("fleet/workers/{name}");
    let put = Op::put_leased(&key, serde_json::to_vec(&worker)?, id);
    let txn = client.txn().when(Compare::exists(&key)).then(put);
    ensure!(txn.await?.succeeded, "the key of {name} was deleted");
    let mut sigterm = signal(SignalKind::terminate())?;
    tokio::select! {
        // Either the controller revoked the lease, or the store is unreachable and another worker may
        // have taken over. Stop in both cases.
        error = lease.lost() => eprintln!("{name}: {error}"),
        _ = sigterm.recv() => lease.revoke().await?,
    }
    Ok(())
}
