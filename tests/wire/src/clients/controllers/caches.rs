//! Decoded objects, indexes and filters.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use mainstay_client::Error;
use mainstay_client::controller::{Action, Controller, Manager, Metrics, back_off};
use mainstay_client::resource::Object;
use mainstay_client::testing::Member;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::{Route, Site, echo, get, until, until_status};

pub async fn objects_are_decoded_once(member: &mut Member) -> Result<()> {
    let client = member.client();
    let sites = client.resources::<Site>();
    for first in (0..1000).step_by(100) {
        (first..first + 100)
            .fold(client.txn(), |txn, number| {
                txn.then_do(client.put(format!("sites/{number}"), "to: a"))
            })
            .await?;
    }
    let mut reflector = sites.reflect();
    let early = sites.objects(&reflector);
    reflector.next().await?;
    let (first, late) = (
        early.get("0").context("no object")?,
        sites.objects(&reflector),
    );
    ensure!(early.all().len() == 1000 && Arc::ptr_eq(&first, &late.all()[0]));
    Ok(())
}

pub async fn an_index_follows_whole_transactions(member: &mut Member) -> Result<()> {
    let client = member.client();
    let sites = client.resources::<Site>();
    let mut reflector = sites.reflect();
    let cache = sites.objects(&reflector);
    let early = cache.index(|site| Some(site.spec.to.clone()));
    client
        .batch()
        .create("a", &Site::from("left"))
        .create("b", &Site::from("right"))
        .await?;
    reflector.next().await?;
    let late = cache.index(|site| {
        assert_ne!(site.spec.to, "poison");
        site.spec.to.chars().collect::<Vec<_>>()
    });
    ensure!(
        early.names("left") == ["a"] && late.names(&'t') == ["a", "b"] && late.count(&'x') == 0
    );

    ensure!(early.get("left")[0].name == "a" && late.get(&'t').len() == 2);

    let swap = client
        .batch()
        .put("a", &Site::from("right"))
        .put("b", &Site::from("left"));
    let swapped = swap.put("c", &Site::from("poison")).await?;
    while reflector.cache().revision() < swapped {
        reflector.next().await?;
    }
    ensure!(
        early.get("left")[0].name == "b"
            && early.names("right") == ["a"]
            && early.count("poison") == 1
    );
    ensure!(late.count(&'p') == 0);

    sites.delete("b").await?;
    while cache.len() == 3 {
        reflector.next().await?;
    }
    ensure!(early.count("left") == 0 && late.names(&'t') == ["a"]);
    ensure!(late.get(&'t').len() == 1);
    Ok(())
}

/// With one reconcile at a time, the status of `last` shows that all earlier changes were handled.
pub async fn filters_and_selectors_leave_out_reconciles(member: &mut Member) -> Result<()> {
    let client = member.client();
    let (sites, routes, metrics) = (
        client.resources::<Site>(),
        client.resources::<Route>(),
        Metrics::default(),
    );
    let new_specs = routes
        .changes()
        .filter(|change| change.differs(|route| route.generation));
    let controller = Controller::new(sites.clone())
        .filter(|change| change.differs(|site| site.spec.to.len()))
        .only(|site| site.name != "foreign")
        .watches_objects(new_specs, |route| [route.spec.to.clone()])
        .concurrency(1)
        .metrics(metrics.clone());
    let cache = controller.objects();
    sites.put("foreign", &"x".into()).await?;
    sites.put("shop", &"aa".into()).await?;
    let _running = echo(&client, controller);
    until_status(&client, "shop", "aa").await?;

    sites.put("shop", &"bb".into()).await?;
    sites.put("last", &"1".into()).await?;
    until_status(&client, "last", "1").await?;
    ensure!(get::<Site>(&client, "shop").await?.status.as_deref() == Some("aa"));
    ensure!(cache.get("shop").context("no object")?.spec.to == "bb");

    routes.put("foreign", &"foreign".into()).await?;
    routes.put("shop", &"shop".into()).await?;
    until_status(&client, "shop", "bb").await?;
    routes
        .update_status(&get(&client, "shop").await?, "seen".to_owned())
        .await?;
    sites.put("last", &"2".into()).await?;
    routes.put("last", &"last".into()).await?;
    until_status(&client, "last", "2").await?;
    until("the end of the reconcile", || metrics.reconciles() >= 4).await?;
    ensure!(metrics.reconciles() == 4 && get::<Site>(&client, "foreign").await?.status.is_none());
    Ok(())
}

pub async fn readers_of_one_object_do_not_overwrite_each_other(member: &mut Member) -> Result<()> {
    let sites = member.client().resources::<Site>();
    sites.put("shop", &"a".into()).await?;
    let mut reflector = sites.reflect();
    let cache = sites.objects(&reflector);
    reflector.next().await?;
    let [first, second] = [(); 2].map(|()| cache.get("shop").unwrap());
    sites.update_status(&first, "first".to_owned()).await?;
    let result = sites.update_status(&second, "second".to_owned()).await;
    ensure!(matches!(result, Err(Error::Conflict { .. })), "{result:?}");
    Ok(())
}

/// The reconcile chooses a route, and that route is deleted before the choice is in the status and in the index.
pub async fn a_change_during_a_reconcile_reaches_it_through_an_index(
    member: &mut Member,
) -> Result<()> {
    let (client, mut manager) = (member.client(), Manager::new());
    let (sites, routes) = (client.resources::<Site>(), client.resources::<Route>());
    client
        .batch()
        .create("shop", &Site::from("a"))
        .create("doomed", &Route::from("a"))
        .await?;
    let (cache, by_route) = (
        manager.objects(&routes),
        manager.objects(&sites).index(|site| site.status.clone()),
    );
    let looked_up = Arc::new(Notify::new());
    let notifier = looked_up.clone();
    let controller = Controller::new(sites.clone()).watches_objects(&routes, move |route| {
        notifier.notify_one();
        by_route.names(&route.name)
    });
    let reconcile = move |site: Arc<Object<Site>>, looked_up: Arc<Notify>| {
        let (choice, sites, routes) = (cache.all().pop(), sites.clone(), routes.clone());
        async move {
            if let Some(route) = &choice {
                routes.delete(&route.name).await?;
                looked_up.notified().await;
            }
            sites
                .update_status(
                    &site,
                    choice.map_or("none".to_owned(), |route| route.name.clone()),
                )
                .await?;
            Ok::<_, Error>(Action::AwaitChange)
        }
    };
    manager.add(controller, reconcile, back_off, looked_up);
    let _running = JoinSet::from_iter([manager.run()]);
    until_status(&client, "shop", "none").await
}
