use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::Error;

use super::watches::event_texts;
use super::{Fixture, wait_for};

/// Longer than a Raft election, even on a machine with two cores.
pub(super) const LONG_TTL: Duration = Duration::from_secs(15);

/// Number of rounds in `check_new_leases`. In each round, each member grants two new leases.
const LEASE_ROUNDS: usize = 100;

/// Number of rounds of the write load in `new_leases`. Each round writes 800 KiB, so the total is far
/// below etcd's quota of 2 GB.
const LOAD_ROUNDS: usize = 300;

/// After a member has granted a lease, it answers requests about this lease immediately, even while the
/// leader has many entries to apply.
pub async fn new_leases(fixture: &mut Fixture<'_>) -> Result<()> {
    let writer = fixture.client()?;
    let load = tokio::spawn(async move {
        let value = vec![b'v'; 200 << 10];
        for at in 0..LOAD_ROUNDS {
            let keys = (at * 4..at * 4 + 4).map(|key| key % 64);
            let puts = keys.map(|key| {
                writer
                    .put(format!("load/{key}"), value.clone())
                    .into_future()
            });
            if futures::future::try_join_all(puts).await.is_err() {
                return;
            }
        }
    });
    let checks = fixture.endpoints().into_iter().map(check_new_leases);
    let checked = futures::future::try_join_all(checks).await;
    load.abort();
    checked.map(drop)
}

async fn check_new_leases(endpoint: String) -> Result<()> {
    let mut client = etcd_client::Client::connect([&endpoint], None).await?;
    for at in 0..LEASE_ROUNDS {
        let name = || format!("lease {at} of {endpoint}");
        let id = client.lease_grant(60, None).await?.id();
        let seconds_left = client.lease_time_to_live(id, None).await?.ttl();
        ensure!(seconds_left > 0, "{}: {seconds_left} s left", name());
        let response = client.leases().await?;
        let is_listed = response.leases().iter().any(|lease| lease.id() == id);
        ensure!(is_listed, "{}: not in the list of leases", name());
        let id = client.lease_grant(60, None).await?.id();
        client.lease_keep_alive(id).await.with_context(name)?;
        client.lease_revoke(id).await?;
        let renewed = client.lease_keep_alive(id).await;
        ensure!(renewed.is_err(), "{}: renewed after it was revoked", name());
    }
    Ok(())
}

/// The client renews a lease while the handle of the lease exists. The handle reports when the lease is lost.
pub async fn all(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let ttl = Duration::from_secs(5);
    let kept = client.lease(ttl).await?;
    let dropped = client.lease(ttl).await?;
    client.put("kept", "1").lease(kept.id()).await?;
    client.put("dropped", "1").lease(dropped.id()).await?;
    let mut watch = client.watch("dropped").without_puts().await?;
    drop(dropped);
    // Wait until the dropped lease expires. The other one must be renewed during this time.
    event_texts(&mut watch, 1).await?;
    ensure!(kept.is_held() && client.get("kept").await?.count == 1);
    kept.revoke().await?;
    ensure!(client.get("kept").await?.count == 0);
    // Restart all members one after another. A short lease would expire during an election, so use a long TTL.
    let kept = client.lease(LONG_TTL).await?;
    client.put("kept", "1").lease(kept.id()).await?;
    fixture.restart_each_member().await?;
    ensure!(kept.is_held() && client.get("kept").await?.count == 1);
    kept.revoke().await?;
    ensure!(client.get("kept").await?.count == 0);

    let revoked = client.lease(Duration::from_secs(3)).await?;
    let id = revoked.id();
    let hexadecimal = format!("{id:x}");
    fixture.etcdctl(&["lease", "revoke", &hexadecimal]).await?;
    match wait_for("the loss of a lease", revoked.lost()).await? {
        Error::LeaseLost { id: lost, .. } if lost == id => {}
        other => bail!("expected the loss of the revoked lease, got {other:?}"),
    }
    let not_renewed = client.lease(ttl).await?;
    fixture.cluster.kill_all()?;
    let error = wait_for("the loss of a lease", not_renewed.lost()).await?;
    ensure!(error.to_string().contains("not renewed within"), "{error}");
    Ok(())
}
