//! Several controllers as one service.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use mainstay_client::controller::{Controller, LeaderElection, Manager, back_off};
use mainstay_client::testing::Member;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::{
    LONG, Route, Site, do_nothing, echo_spec, http_get, keys, poll, sample, until, until_status,
    wait_for,
};

/// Two controllers for sites and one for routes. Together they watch three prefixes.
fn add_controllers(manager: &mut Manager, client: &Client) {
    let (sites, routes) = (client.resources::<Site>(), client.resources::<Route>());
    let with_config = |controller: Controller<Site>| {
        controller.watches(client.reflect("config/"), |_| Vec::new())
    };
    manager.add(
        with_config(Controller::new(sites.clone())),
        echo_spec,
        back_off,
        Arc::new(client.clone()),
    );
    let owner = Controller::new(sites.clone()).owns(&routes, |route| Some(route.spec.to.clone()));
    manager.add(with_config(owner), do_nothing, back_off, Arc::new(()));
    let watcher = Controller::new(routes)
        .name("router")
        .watches_objects(&sites, |site| [site.spec.to.clone()]);
    manager.add(watcher, do_nothing, back_off, Arc::new(()));
}

pub async fn controllers_share_one_watch(member: &mut Member) -> Result<()> {
    let (client, mut manager) = (member.client(), Manager::new());
    let cache = manager.objects(&client.resources::<Site>());
    add_controllers(&mut manager, &client);
    let own_cache = Controller::new(client.resources::<Site>()).objects();
    let health = manager.health();
    let _running = JoinSet::from_iter([manager.run()]);
    until("the readiness", || health.readiness().is_ok()).await?;
    let (_, page) = http_get(member.endpoint(), "/metrics").await?;
    ensure!(
        sample(&page, "etcd_debugging_mvcc_watcher_total") == Some(3.0),
        "{page}"
    );
    client.put("sites/shop", "to: a").await?;
    until("the status in the cache", || {
        cache.get("shop").is_some_and(|site| site.is_observed())
    })
    .await?;
    ensure!(Arc::ptr_eq(&cache.all()[0], &own_cache.all()[0]));
    Ok(())
}

pub async fn a_deposed_manager_enters_the_election_again(member: &mut Member) -> Result<()> {
    let client = member.client();
    let lease = client.lease(LONG).await?;
    let rival = client.election("leader");
    let first = rival.campaign("rival", &lease).await?;
    let (stop, stopped) = oneshot::channel::<()>();
    let election = LeaderElection::new(&client, "leader", "me", LONG);
    let mut manager = Manager::new()
        .leader_election(election)
        .until(async { stopped.await.unwrap_or(()) });
    let (cache, health) = (
        manager.objects(&client.resources::<Site>()),
        manager.health(),
    );
    add_controllers(&mut manager, &client);
    let mut running = JoinSet::from_iter([manager.run()]);

    client.put("sites/shop", "to: a").await?;
    until("the cache of a waiting replica", || {
        cache.len() == 1 && health.readiness().is_ok()
    })
    .await?;
    ensure!(keys(&client, "sites.").await?.is_empty());
    first.resign().await?;
    until_status(&client, "shop", "a").await?;
    for spec in ["b", "c"] {
        ensure!(client.delete("leader/").prefix().await?.count == 1);
        client.put("sites/shop", format!("to: {spec}")).await?;
        until_status(&client, "shop", spec).await?;
    }
    drop(stop);
    wait_for("the shutdown", running.join_next())
        .await?
        .context("no task")???;
    ensure!(keys(&client, "leader/").await?.is_empty() && health.readiness().is_err());
    Ok(())
}

pub async fn probes_and_metrics_are_served(member: &mut Member) -> Result<()> {
    let client = member.client();
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let mut manager = Manager::new().serve(listener);
    add_controllers(&mut manager, &client);
    client.put("sites/shop", "to: a").await?;
    let _running = JoinSet::from_iter([manager.run()]);
    let until_ready = async |code| {
        poll("the readiness", async || {
            Ok(Some(http_get(&address, "/readyz").await?).filter(|it| it.0 == code))
        })
        .await
    };
    until_ready(200).await?;
    let page = poll("the reconciles", async || {
        let (_, page) = http_get(&address, "/metrics").await?;
        let count = |name| {
            sample(
                &page,
                &format!("controller_reconciles_total{{controller=\"{name}\"}}"),
            )
        };
        Ok(
            (["sites", "sites-2", "router"].map(count) >= [Some(1.0), Some(1.0), Some(0.0)]
                && count("router").is_some())
            .then(|| page.clone()),
        )
    });
    ensure!(page.await?.matches("# TYPE controller_reconciles ").count() == 1);
    ensure!(http_get(&address, "/other").await?.0 == 404);

    member.stop()?;
    ensure!(
        until_ready(503).await?.1.starts_with("cannot watch")
            && http_get(&address, "/healthz").await?.0 == 200
    );
    member.restart().await?;
    until_ready(200).await.map(drop)
}
