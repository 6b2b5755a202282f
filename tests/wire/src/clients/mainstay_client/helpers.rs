//! Whole transactions, updates, streams, leases by ID, and fenced clients.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use mainstay_client::controller::{Action, Controller, LeaderElection};
use mainstay_client::kv::{Compare, Op, OpResponse, StepResponse};
use mainstay_client::watch::WatchUpdate;
use mainstay_client::{Client, CompareResult, Error};
use tokio::sync::mpsc;

use super::outages::Number;
use super::{Fixture, wait_for};

const TTL: Duration = Duration::from_secs(600);

pub async fn all(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?.namespaced("n/");
    transactions(&client).await?;

    let numbers = client.resources::<Number>();
    let mut events = client.watch("numbers/a").await?.into_stream();
    let lease = client.grant_lease(TTL).await?;
    client.put("numbers/a", "0").lease(lease).await?;
    ensure!(matches!(
        events.next().await,
        Some(Ok(WatchUpdate::Events { .. }))
    ));
    try_join_all((0..5).map(|_| numbers.update("a", |number| number.0 += 1))).await?;
    ensure!(numbers.update("missing", |_| ()).await.is_err());
    fixture.client()?.put("outside", "").lease(lease).await?;
    let info = client.lease_info(lease).await?.context("no lease")?;
    ensure!(
        info.keys == ["numbers/a"] && info.granted_ttl == TTL,
        "{info:?}"
    );
    ensure!(client.leases().await? == [lease] && client.lease_info(1).await?.is_none());

    for statuses in [&[1][..], &[2, 1]] {
        let number = numbers.get("a").await?.context("no object")?;
        for status in statuses {
            numbers.update_status(&number, *status).await?;
        }
    }
    ensure!(numbers.get("a").await?.and_then(|number| number.status) == Some(1));
    client.put("numbers/bad", "x").await?;
    client.put("numbers.status/orphan", "x").await?;
    let listed = numbers.list().await?;
    ensure!(
        matches!(&listed[..], [Ok(number), Err(_)] if number.spec.0 == 5),
        "{listed:?}"
    );
    let pages = client
        .get("numbers/")
        .prefix()
        .pages()
        .max_bytes(10)
        .into_stream();
    ensure!(
        pages
            .map_ok(|page| page.len())
            .try_collect::<Vec<_>>()
            .await?
            == [1, 1]
    );
    client.update("numbers/bad", |_| anyhow::Ok(None)).await?;
    ensure!(numbers.list().await?.len() == 1);
    Ok(())
}

async fn transactions(client: &Client) -> Result<()> {
    let first = client.put("t/a", "1").await?.revision;
    client.put("t/b", "2").await?;
    let inner = client
        .txn()
        .when(Compare::mod_revision("t/", CompareResult::Greater, first).prefix());
    let inner = inner.otherwise_do(
        client
            .namespaced("t/")
            .delete("a")
            .until("b")
            .returning_previous(),
    );
    let outer = client.txn().when(Compare::exists("t/").until("t/c"));
    let outer = outer
        .then_do(client.put("t/b", "3").returning_previous())
        .then_do(inner);
    let response = outer.clone().nested().await?;
    let [
        StepResponse::Op(OpResponse::Put(put)),
        StepResponse::Txn(inner),
    ] = &response.responses[..]
    else {
        bail!("{response:?}");
    };
    ensure!(put.before.as_ref().is_some_and(|kv| kv.value == "2") && !inner.succeeded);
    ensure!(
        matches!(&inner.responses[..], [StepResponse::Op(OpResponse::Delete(deleted))] if deleted.before[0].key == "a")
    );
    let flat = client
        .txn()
        .then_do(outer)
        .then_do(client.get("t/").prefix().count_only())
        .await?;
    ensure!(
        matches!(&flat.responses[..], [OpResponse::Put(_), OpResponse::Get(found)] if found.count == 1),
        "{flat:?}"
    );
    Ok(())
}

pub async fn fences(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?.namespaced("n/");
    let leases = [client.lease(TTL).await?, client.lease(TTL).await?];
    let lock = client
        .try_lock("lock", &leases[0])
        .await?
        .context("the lock is free")?;
    for lease in &leases {
        ensure!(client.try_lock("lock", lease).await?.is_none());
    }
    transactions(&lock.client().namespaced("inner/")).await?;
    ensure!(client.delete("lock/").prefix().await?.count == 1);
    // A key with the same name is another lock.
    client.put(lock.key(), "").await?;
    wait_for("the loss of the lock", lock.lost(&leases[0])).await?;
    check_refused(&lock.client()).await?;
    for unfenced in [
        client.txn().then_do(lock.client().put("a", "")),
        client
            .txn()
            .otherwise_do(client.txn().then_do(lock.client().delete("a"))),
        client
            .txn()
            .then_do(lock.client().txn().then_do(client.put("a", ""))),
    ] {
        ensure!(matches!(unfenced.await, Err(Error::Refused { .. })));
    }

    let (report, mut reports) = mpsc::unbounded_channel();
    let reconcile = move |_, client: Arc<Client>| {
        let report = report.clone();
        async move {
            let largest = (0..128).fold(client.txn(), |txn, number| {
                txn.then(Op::put(format!("{number}"), ""))
            });
            largest.clone().await?;
            ensure!(largest.clone().when(Compare::exists("0")).await?.succeeded);
            let failed = largest.clone().when(Compare::missing("0")).await?;
            ensure!(!failed.succeeded && failed.responses.is_empty());
            // With a second list, the transaction has no room for the fence, and must not be sent without it.
            let too_large = largest
                .when(Compare::exists("0"))
                .otherwise(Op::get("0"))
                .await;
            ensure!(matches!(too_large, Err(Error::Refused { .. })));
            let fitting = (2..128).fold(client.txn(), |txn, number| {
                txn.then(Op::put(format!("{number}"), ""))
            });
            ensure!(
                fitting
                    .when(Compare::exists("0"))
                    .otherwise(Op::get("0"))
                    .await?
                    .succeeded
            );
            report.send(client.with_current_fence())?;
            Ok(Action::AwaitChange)
        }
    };
    client.put("numbers/a", "1").await?;
    let controller = Controller::new(client.resources::<Number>())
        .leader_election(LeaderElection::new(&client, "post", "a", TTL));
    let task = tokio::spawn(controller.run(
        reconcile,
        |_, _, _| Action::BackOff,
        Arc::new(client.clone()),
    ));
    let fenced = wait_for("a reconcile", reports.recv())
        .await?
        .context("the controller has ended")?;
    client.delete("post/").prefix().await?;
    let ended = wait_for("the end of the leader", task).await??;
    ensure!(matches!(ended, Err(Error::LeaseLost { .. })), "{ended:?}");
    check_refused(&fenced).await
}

async fn check_refused(fenced: &Client) -> Result<()> {
    let before = fenced.get("a").await?.revision;
    for result in [
        fenced.put("a", "").await.map(drop),
        fenced.delete("").prefix().await.map(drop),
        fenced
            .txn()
            .when(Compare::exists("missing"))
            .otherwise(Op::put("a", ""))
            .await
            .map(drop),
        fenced
            .namespaced("x")
            .resources()
            .put("a", &Number(1))
            .await
            .map(drop),
    ] {
        ensure!(matches!(result, Err(Error::LeaseLost { .. })), "{result:?}");
    }
    ensure!(fenced.txn().then(Op::get("a")).await?.revision == before);
    Ok(())
}
