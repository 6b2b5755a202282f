//! Children that end with their owner.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use mainstay_client::controller::{Action, Controller, Manager, Metrics, back_off};
use mainstay_client::resource::Object;
use mainstay_client::testing::{Member, eventually};
use mainstay_client::{Client, Error};
use tokio::task::JoinSet;

use super::{Route, Running, Site, get, idle, keys, metric, poll, until, until_keys};

/// Creates a site with one route of the same name.
async fn family(client: &Client, name: &str) -> Result<Object<Site>> {
    client.resources::<Site>().create(name, &"a".into()).await?;
    let site = get(client, name).await?;
    client
        .resources::<Route>()
        .create_owned(name, &name.into(), &site)
        .await?;
    Ok(site)
}

fn owner_controller(client: &Client) -> Running {
    idle(
        Controller::new(client.resources::<Site>()).owns(&client.resources::<Route>(), |route| {
            Some(route.spec.to.clone())
        }),
    )
}

pub async fn children_end_with_their_owner(member: &mut Member) -> Result<()> {
    let client = member.client().namespaced("app/");
    let routes = client.resources::<Route>();
    let _running = owner_controller(&client);
    let (site, _) = (
        family(&client, "gone").await?,
        family(&client, "stays").await?,
    );
    routes
        .create_owned(
            "grandchild",
            &"x".into(),
            &get::<Route>(&client, "gone").await?,
        )
        .await?;
    routes.create("unreferenced", &"gone".into()).await?;
    // The reference of the first object with this name must not bind the second.
    routes
        .create_owned("recreated", &"gone".into(), &site)
        .await?;
    client.delete("routes/recreated").await?;
    client.put("routes/recreated", "to: gone").await?;
    client
        .put("routes.owned-by/of-another-program", "text")
        .await?;

    client.delete("sites/gone").await?;
    until_keys(
        &client,
        "routes/",
        &["routes/recreated", "routes/stays", "routes/unreferenced"],
    )
    .await?;
    ensure!(
        keys(&client, "routes.owned-by/of").await?.len() == 1
            && keys(&client, "routes.owned-by/g").await?.is_empty()
    );
    let late = routes.create_owned("late", &"gone".into(), &site).await;
    ensure!(matches!(late, Err(Error::Conflict { .. })), "{late:?}");
    Ok(())
}

pub async fn children_end_although_no_controller_ran(member: &mut Member) -> Result<()> {
    let of_children = |client: &Client| idle(Controller::new(client.resources::<Route>()));
    for (namespace, start) in [
        ("owner/", owner_controller as fn(&Client) -> Running),
        ("child/", of_children),
    ] {
        let client = member.client().namespaced(namespace);
        for name in ["deleted", "replaced", "unreadable"] {
            client
                .resources()
                .add_finalizer(&family(&client, name).await?, "test")
                .await?;
        }
        client.put("routes/unreadable", "{").await?;
        client.delete("sites").prefix().await?;
        client.put("sites/replaced", "to: a").await?;
        family(&client, "stays").await?;
        client.put("sites/stays", "{").await?;
        client.compact(client.get("now").await?.revision).await?;
        let _running = start(&client);
        until_keys(
            &client,
            "routes",
            &["routes.owned-by/stays", "routes/stays"],
        )
        .await?;
    }
    Ok(())
}

pub async fn children_wait_for_finalizers(member: &mut Member) -> Result<()> {
    let client = member.client();
    let (sites, routes) = (client.resources::<Site>(), client.resources::<Route>());
    let _running = owner_controller(&client);
    let (site, _) = (
        family(&client, "held").await?,
        family(&client, "plain").await?,
    );
    let route = get::<Route>(&client, "held").await?;
    ensure!(route.is_owned_by(&site));
    sites.add_finalizer(&site, "test").await?;
    routes.add_finalizer(&route, "test").await?;
    sites.delete("held").await?;
    sites.delete("plain").await?;
    until_keys(&client, "routes/", &["routes/held"]).await?;

    sites.remove_finalizer(&site, "test").await?;
    until_keys(&client, "routes/", &[]).await?;
    ensure!(get::<Route>(&client, "held").await?.is_being_deleted());
    routes.remove_finalizer(&route, "test").await?;
    until_keys(&client, "", &[]).await
}

pub async fn no_child_is_created_twice_or_without_a_collector(member: &mut Member) -> Result<()> {
    const SITES: usize = 100;
    let (client, metrics) = (member.client(), Metrics::default());
    (0..SITES)
        .fold(client.txn(), |txn, number| {
            txn.then_do(client.put(format!("sites/{number}"), "to: a"))
        })
        .await?;
    for owns in [false, true] {
        let (mut manager, routes) = (Manager::new(), client.resources::<Route>());
        let cache = manager.objects(&routes);
        let controller = Controller::new(client.resources()).metrics(metrics.clone());
        let controller = if owns {
            controller.owns(&routes, Object::owner_name)
        } else {
            controller
        };
        // The second reconcile of each site begins at once.
        let reconcile = move |site: Arc<Object<Site>>, _| {
            let (is_missing, routes) = (cache.get(&site.name).is_none(), routes.clone());
            async move {
                if is_missing {
                    routes.create_owned(&site.name, &"a".into(), &site).await?;
                    return Ok(Action::RequeueAfter(std::time::Duration::ZERO));
                }
                routes.ensure_owned(&site.name, &"b".into(), &site).await?;
                Ok::<_, Error>(Action::AwaitChange)
            }
        };
        manager.add(
            controller,
            reconcile,
            |_, _, _| Action::AwaitChange,
            Arc::new(()),
        );
        let _running = JoinSet::from_iter([manager.run()]);
        until("a refusal for each site", || {
            metrics.reconciles() >= SITES as u64
        })
        .await?;
        poll("all routes", async || {
            let found = client.get("routes/").prefix().await?.kvs;
            let is_done =
                found.len() == SITES * usize::from(owns) && found.iter().all(|kv| kv.version == 2);
            Ok(is_done.then_some(()))
        })
        .await?;
        ensure!(metric(&metrics, "reconcile_errors_total") == SITES as f64);
    }
    let (foreign, routes) = (
        get::<Site>(&client, "1").await?,
        client.resources::<Route>(),
    );
    ensure!(matches!(
        routes.ensure_owned("0", &"c".into(), &foreign).await,
        Err(Error::Conflict { .. })
    ));
    Ok(())
}

pub async fn a_restore_brings_back_owner_and_child(member: &mut Member) -> Result<()> {
    let client = member.client();
    let mut manager = Manager::new();
    let cache = manager.objects(&client.resources::<Route>());
    manager.add(
        Controller::new(client.resources::<Route>()),
        super::do_nothing,
        back_off,
        Arc::new(()),
    );
    let _running = JoinSet::from_iter([manager.run()]);
    family(&client, "shop").await?;
    family(&client, "marker").await?;
    member.back_up().await?;
    client.delete("sites/").prefix().await?;
    until_keys(&client, "", &[]).await?;
    member.restore().await?;
    until("the list after the restore", || cache.len() == 2).await?;
    client.get("now").await?;
    client.delete("sites/marker").await?;
    until_keys(&client, "routes/", &["routes/shop"]).await?;
    cache
        .get("shop")
        .context("the child of a restored owner was deleted")
        .map(drop)
}

/// The spec of a site is the number of its routes, and their spec.
pub async fn children_match_the_wanted_set(member: &mut Member) -> Result<()> {
    let (client, mut manager) = (member.client(), Manager::new());
    let routes = client.resources::<Route>();
    let by_site = manager.objects(&routes).index(Object::owner_name);
    let controller = Controller::new(client.resources()).owns(&routes, Object::owner_name);
    let reconcile = move |site: Arc<Object<Site>>, client: Arc<Client>| {
        let (existing, count) = (by_site.get(&site.name), site.spec.to.parse().unwrap());
        let wanted = Vec::from_iter(
            (0..count).map(|number: usize| (number.to_string(), Route::from(&*site.spec.to))),
        );
        async move {
            client
                .resources()
                .set_children(&site, &existing, wanted)
                .await
                .map(|()| Action::AwaitChange)
        }
    };
    manager.add(controller, reconcile, back_off, Arc::new(client.clone()));
    let _running = JoinSet::from_iter([manager.run()]);
    routes.create("foreign", &"x".into()).await?;
    for count in [100, 150, 3, 0] {
        client.put("sites/shop", format!("to: '{count}'")).await?;
        for has_drifted in [false, true] {
            if has_drifted && count > 0 {
                client.delete("routes/1").await?;
                client.put("routes/2", "{").await?;
            }
            let is_right = |route: &&Object<Route>| route.spec.to == count.to_string();
            eventually(
                || routes.list(),
                |all| {
                    all.len() == count + 1 && all.iter().flatten().filter(is_right).count() == count
                },
            )
            .await;
        }
    }
    client.put("routes/foreign", "{").await?;
    eventually(|| routes.reported_error("foreign"), Option::is_some).await;
    Ok(())
}
