//! Controllers under one election, and leaderships across a restore.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_client::concurrency::Lock;
use mainstay_client::controller::{Action, Controller, LeaderElection, Metrics, back_off};
use mainstay_client::kv::Op;
use mainstay_client::resource::Object;
use mainstay_client::testing::Member;
use mainstay_client::{Client, Error, Lease};
use tokio::sync::oneshot;

use super::{LONG, Route, Site, echo, idle, keys, poll, until, until_keys, until_status, wait_for};

async fn until_candidates(client: &Client, count: usize) -> Result<()> {
    poll("the candidates", async || {
        Ok((keys(client, "leader/").await?.len() == count).then_some(()))
    })
    .await
}

fn is_fenced<T>(result: Result<T, Error>) -> bool {
    matches!(result, Err(Error::LeaseLost { .. }))
}

pub async fn controllers_share_an_election(member: &mut Member) -> Result<()> {
    let client = member.client();
    client.put("sites/shop", "to: a").await?;
    client.put("routes/one", "to: a").await?;
    let election = |identity| LeaderElection::new(&client, "leader", identity, LONG);
    let (mine, metrics) = (election("me"), [(); 3].map(|()| Metrics::default()));
    let (stops, mut running): (Vec<_>, Vec<_>) = [mine.clone(), mine, election("me")]
        .into_iter()
        .zip(&metrics)
        .map(|(election, metrics)| {
            let (stop, stopped) = oneshot::channel::<()>();
            let controller = Controller::new(client.resources::<Route>())
                .leader_election(election)
                .metrics(metrics.clone());
            (
                stop,
                idle(controller.until(async { stopped.await.unwrap_or(()) })),
            )
        })
        .unzip();
    until("a reconcile of each controller", || {
        metrics.iter().all(|metrics| metrics.reconciles() == 1)
    })
    .await?;

    // Another identity is another replica. It leads when the last of the three has stopped.
    let _other = echo(
        &client,
        Controller::new(client.resources()).leader_election(election("other")),
    );
    until_candidates(&client, 2).await?;
    for (stop, running) in stops.into_iter().zip(&mut running) {
        ensure!(
            client
                .election("leader")
                .leader()
                .await?
                .context("no leader")?
                .value
                == "me"
        );
        drop(stop);
        wait_for("the stop", running.join_next())
            .await?
            .context("no task")???;
    }
    until_status(&client, "shop", "a").await
}

/// The backup has the keys of both candidates.
pub async fn a_restore_revives_no_leadership(member: &mut Member) -> Result<()> {
    let client = member.client();
    for end in ["resign", "drop", "revoke", "delete"] {
        let leases = [client.lease(LONG).await?, client.lease(LONG).await?];
        let election = client.election("leader");
        let mut old = Some(election.campaign("old", &leases[0]).await?);
        let (fenced, condition) = old
            .as_ref()
            .map(|old| (old.client(), old.fence()))
            .context("no leadership")?;
        let end_old = async {
            until_candidates(&client, 2).await?;
            member.back_up().await?;
            match (end, &old) {
                ("revoke", _) => client.revoke_lease(leases[0].id()).await?,
                ("delete", Some(old)) => drop(client.delete(old.key()).await?),
                ("resign", _) => old.take().context("no leadership")?.resign().await?,
                _ => old = None,
            }
            if let Some(old) = &old {
                wait_for("the loss", old.lost(&leases[0])).await?;
            }
            anyhow::Ok(())
        };
        let (new, ended) = tokio::join!(election.campaign("new", &leases[1]), end_old);
        let (new, ()) = (new?, ended?);
        new.client().put("key", "new").await?;

        member.restore().await?;
        ensure!(election.leader().await?.context("no leader")?.value == "old");
        ensure!(is_fenced(fenced.put("key", "old").await), "{end}");
        ensure!(
            !client
                .txn()
                .when(condition)
                .then(Op::put("key", "old"))
                .await?
                .succeeded,
            "{end}"
        );
        // The store has forgotten that the second candidate has won.
        wait_for("the loss after the restore", new.lost(&leases[1])).await?;
        client.revoke_lease(leases[0].id()).await?;
        ensure!(
            is_fenced(new.client().put("key", "new").await)
                && keys(&client, "key").await?.is_empty()
        );
        client.revoke_lease(leases[1].id()).await?;
    }
    Ok(())
}

/// Restores a backup in which the first lock is held, after the second has taken over.
async fn restore_two_owners(member: &mut Member, leases: &[Lease; 2]) -> Result<(Lock, Lock)> {
    let client = member.client();
    let old = client.lock("leader", &leases[0]).await?;
    let end_old = async {
        until_candidates(&client, 2).await?;
        member.back_up().await?;
        anyhow::Ok(client.delete(old.key()).await?)
    };
    let (new, ended) = tokio::join!(client.lock("leader", &leases[1]), end_old);
    let (new, _) = (new?, ended?);
    member.restore().await?;
    Ok((old, new))
}

pub async fn an_owner_learns_of_a_restore_before_its_watch(member: &mut Member) -> Result<()> {
    let client = member.client();
    let leases = [client.lease(LONG).await?, client.lease(LONG).await?];
    let (old, new) = restore_two_owners(member, &leases).await?;
    let either = async {
        tokio::select! {
            lost = old.lost(&leases[0]) => Err(lost),
            _ = new.lost(&leases[1]) => Ok(()),
        }
    };
    wait_for("the loss after the restore", either).await??;
    old.client().put("key", "old").await?;
    Ok(())
}

/// The first owner never learns that its key was deleted, so only the store can keep the two apart.
pub async fn a_restore_leaves_one_owner_of_a_lock(member: &mut Member) -> Result<()> {
    let client = member.client();
    let leases = [client.lease(LONG).await?, client.lease(LONG).await?];
    let (old, new) = restore_two_owners(member, &leases).await?;
    ensure!(keys(&client, "leader/").await?.len() == 2);
    ensure!(
        !client
            .txn()
            .when(new.fence())
            .then(Op::put("key", "new"))
            .await?
            .succeeded
    );
    let conditional = new
        .client()
        .txn()
        .when(mainstay_client::kv::Compare::missing("key"));
    ensure!(is_fenced(conditional.then(Op::put("key", "new")).await));
    old.client().put("key", "old").await?;
    Ok(())
}

pub async fn a_restore_spares_the_leader_of_its_backup(member: &mut Member) -> Result<()> {
    let client = member.client();
    let replica = |identity| {
        echo(
            &client,
            Controller::new(client.resources())
                .leader_election(LeaderElection::new(&client, "leader", identity, LONG)),
        )
    };
    let mut leader = replica("first");
    until_candidates(&client, 1).await?;
    let _waiting = replica("second");
    until_candidates(&client, 2).await?;
    member.back_up().await?;
    member.restore().await?;
    until_candidates(&client, 2).await?;
    client.put("sites/shop", "to: a").await?;
    until_status(&client, "shop", "a").await?;
    ensure!(leader.try_join_next().is_none());
    Ok(())
}

/// The leader freezes in a reconcile. Another replica takes over, the cluster is restored, and the old leader thaws.
pub async fn a_frozen_leader_cannot_write_after_a_restore(member: &mut Member) -> Result<()> {
    let client = member.client();
    let (thaw, frozen) = std::sync::mpsc::channel::<()>();
    let (report, written) = oneshot::channel();
    let channels = Arc::new(std::sync::Mutex::new(Some((frozen, report))));
    let reconcile = move |_: Arc<Object<Site>>, client: Arc<Client>| {
        let (client, channels) = (client.with_current_fence(), channels.lock().unwrap().take());
        let write = async move {
            let Some((frozen, report)) = channels else {
                return;
            };
            // This blocks the only thread of the replica, and with it the renewal of its lease.
            frozen.recv().unwrap_err();
            report.send(client.put("out", "old").await).unwrap();
        };
        async { tokio::spawn(write).await.map(|()| Action::AwaitChange) }
    };
    let (endpoint, (_alive, dead)) = (member.endpoint().to_owned(), oneshot::channel::<()>());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            let client = Client::builder().endpoint(endpoint).build().unwrap();
            let election = LeaderElection::new(&client, "leader", "old", Duration::from_secs(5));
            let controller = Controller::new(client.resources()).leader_election(election);
            assert!(is_fenced(
                controller.run(reconcile, back_off, Arc::new(client)).await
            ));
            dead.await.unwrap_err();
        });
    });
    until_candidates(&client, 1).await?;
    let _new = echo(
        &client,
        Controller::new(client.resources())
            .leader_election(LeaderElection::new(&client, "leader", "new", LONG)),
    );
    until_candidates(&client, 2).await?;
    member.back_up().await?;
    client.put("sites/shop", "to: a").await?;
    until_status(&client, "shop", "a").await?;
    member.restore().await?;
    ensure!(
        client
            .election("leader")
            .leader()
            .await?
            .context("no leader")?
            .value
            == "old"
    );
    drop(thaw);
    ensure!(is_fenced(
        wait_for("the write of the old leader", written).await??
    ));
    until_keys(&client, "out", &[]).await
}
