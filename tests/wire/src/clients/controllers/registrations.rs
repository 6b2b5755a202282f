//! Objects that live on a lease.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use mainstay_client::controller::{Controller, Manager, back_off};
use mainstay_client::resource::{Object, ObjectRef};
use mainstay_client::testing::{Member, eventually};
use mainstay_client::{Client, Error};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::{LONG, Route, Running, Site, get, keys, poll, wait_for};

/// One call of the work. `cancelled` closes when the work is dropped.
struct Work {
    me: Arc<Object<Site>>,
    client: Client,
    cancelled: oneshot::Receiver<()>,
}

struct Process {
    works: mpsc::UnboundedReceiver<Work>,
    stop: oneshot::Sender<()>,
    running: Running,
}

impl Process {
    fn start(client: &Client, spec: &str) -> Process {
        let ((report, works), (stop, stopped)) = (mpsc::unbounded_channel(), oneshot::channel());
        let registration = client.resources().register("w1", Site::from(spec), LONG);
        let client = client.clone();
        let work = move |me| {
            let (report, client) = (report.clone(), client.clone());
            async move {
                let (_alive, cancelled) = oneshot::channel();
                assert!(
                    report
                        .send(Work {
                            me,
                            client: client.with_current_fence(),
                            cancelled
                        })
                        .is_ok()
                );
                std::future::pending().await
            }
        };
        let running = JoinSet::from_iter([registration
            .until(async { stopped.await.unwrap_or(()) })
            .run(work)]);
        Process {
            works,
            stop,
            running,
        }
    }

    async fn next(&mut self) -> Result<Work> {
        wait_for("a registration", self.works.recv())
            .await?
            .context("the registration has ended")
    }

    async fn stop(mut self) -> Result<()> {
        drop(self.stop);
        Ok(wait_for("the stop", self.running.join_next())
            .await?
            .context("no task")???)
    }
}

pub async fn an_object_is_registered_again(member: &mut Member) -> Result<()> {
    let client = member.client();
    let mut process = Process::start(&client, "first");
    let mut work = process.next().await?;
    // As `etcdctl put` does, this detaches the key from its lease.
    client.put("sites/w1", "to: edited").await?;
    poll("the lease", async || {
        Ok((get::<Site>(&client, "w1").await?.lease() == work.me.lease()).then_some(()))
    })
    .await?;
    for revokes in [true, false] {
        work.client
            .resources()
            .update_status(&work.me, "busy".to_owned())
            .await?;
        match revokes {
            true => {
                client
                    .revoke_lease(work.me.lease().context("no lease")?)
                    .await?
            }
            false => drop(client.delete("sites/w1").await?),
        }
        let old = std::mem::replace(&mut work, process.next().await?);
        ensure!(old.cancelled.await.is_err() && work.me.created > old.me.created);
        ensure!(matches!(
            old.client.put("key", "").await,
            Err(Error::LeaseLost { .. })
        ));
        let stored = get::<Site>(&client, "w1").await?;
        ensure!(
            stored.spec.to == "edited"
                && stored.created == work.me.created
                && stored.status.is_none()
        );
    }
    process.stop().await?;
    ensure!(keys(&client, "").await?.is_empty() && client.leases().await?.is_empty());
    Ok(())
}

pub async fn a_name_is_not_taken_from_a_live_process(member: &mut Member) -> Result<()> {
    let client = member.client();
    let mut first = Process::start(&client, "first");
    let work = first.next().await?;
    let mut second = Process::start(&client, "second");
    Process::start(&client, "third").stop().await?;
    work.client.put("key", "").await?;
    ensure!(second.works.is_empty());
    first.stop().await?;
    ensure!(second.next().await?.me.spec.to == "second");
    second.stop().await?;

    client.put("sites/w1", "to: without a lease").await?;
    let ended = wait_for(
        "the refusal",
        Process::start(&client, "fourth").running.join_next(),
    )
    .await?;
    ensure!(
        matches!(ended, Some(Ok(Err(Error::Value { .. })))),
        "{ended:?}"
    );
    Ok(())
}

/// Each route is assigned to the only site, which is a process that reports its routes.
pub async fn a_process_that_is_cut_off_loses_its_work_and_returns(
    member: &mut Member,
) -> Result<()> {
    let (client, link) = (member.client(), member.link().await?);
    let (routes, mut manager) = (client.resources::<Route>(), Manager::new());
    let sites = manager.objects(&client.resources::<Site>());
    let cache = sites.clone();
    let assign = move |route: Arc<Object<Route>>, client: Arc<Client>| {
        let site = serde_json::json!(cache.all().pop().map(|site| site.reference())).to_string();
        async move {
            client
                .resources()
                .update_status(&route, site)
                .await
                .map(|()| mainstay_client::controller::Action::AwaitChange)
        }
    };
    let controller = Controller::new(routes.clone()).watches_all(&client.resources::<Site>());
    manager.add(controller, assign, back_off, Arc::new(client.clone()));
    let _scheduler = JoinSet::from_iter([manager.run()]);

    let (report, mut reports) = mpsc::unbounded_channel();
    let linked = link.client();
    let work = move |me: Arc<Object<Site>>| {
        let (mut manager, report) = (Manager::new(), report.clone());
        let cache = manager.objects(&linked.resources::<Route>());
        let by_site =
            cache.index(|route| serde_json::from_str::<ObjectRef>(route.status.as_ref()?).ok());
        let follow = cache.updates().for_each(move |()| {
            report
                .send((me.reference(), by_site.count(&me.reference())))
                .unwrap();
            std::future::ready(())
        });
        async { tokio::join!(manager.run(), follow).0 }
    };
    let registration =
        link.client()
            .resources()
            .register("w1", Site::from("a"), Duration::from_secs(4));
    let _process = JoinSet::from_iter([registration.run(work)]);
    client
        .batch()
        .create("a", &Route::from("a"))
        .create("b", &Route::from("b"))
        .await?;
    let mut with_all_routes = async |other_than: Option<&ObjectRef>| loop {
        let (me, count) = wait_for("a report", reports.recv())
            .await?
            .context("the process has ended")?;
        if count == 2 && Some(&me) != other_than {
            return anyhow::Ok(me);
        }
    };
    let first = with_all_routes(None).await?;
    link.cut();
    eventually(
        || routes.get("a"),
        |route| {
            route
                .as_ref()
                .is_some_and(|route| route.status.as_deref() == Some("null"))
        },
    )
    .await;
    link.heal();
    let second = with_all_routes(Some(&first)).await?;
    ensure!(sites.resolve(&first).is_none() && sites.resolve(&second).is_some());
    Ok(())
}
