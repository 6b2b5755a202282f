//! Controllers and leases on a bad day: without a cluster, beside frozen members, and with keys of another release.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::channel::mpsc;
use mainstay_client::controller::{Action, Controller, LeaderElection, Metrics, NotReady};
use mainstay_client::prometheus_client::{encoding::text::encode, registry::Registry};
use mainstay_client::resource::{Json, Object, Resource, Resources};
use mainstay_client::{Client, Error};
use tokio::task::JoinSet;

use super::links::Links;
use super::links::State::{Closed, Stalled, Whole};
use super::{Fixture, poll, wait_for};

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Number(pub u64);

impl Resource for Number {
    const KIND: &'static str = "numbers";
    type Status = u64;
    type Format = Json;
}

/// The status counts the reconciles.
async fn count(
    number: Arc<Object<Number>>,
    numbers: Arc<Resources<Number>>,
) -> Result<Action, Error> {
    numbers
        .update_status(&number, number.status.unwrap_or(0) + 1)
        .await?;
    Ok(Action::AwaitChange)
}

fn start(controller: Controller<Number>, client: &Client) -> JoinSet<Result<(), Error>> {
    JoinSet::from_iter([controller.run(
        count,
        |_, _, _| Action::BackOff,
        Arc::new(client.resources()),
    )])
}

/// Starts the controller after the objects exist. Otherwise its first list and a put could each cause a reconcile.
async fn start_with(
    names: &[&str],
    controller: Controller<Number>,
    client: &Client,
) -> Result<JoinSet<Result<(), Error>>> {
    let numbers = client.resources::<Number>();
    for name in names {
        numbers.put(name, &Number(0)).await?;
    }
    let task = start(controller, client);
    for name in names {
        wait_for_status(&numbers, name, 1).await?;
    }
    Ok(task)
}

async fn wait_for_status(numbers: &Resources<Number>, name: &str, status: u64) -> Result<()> {
    let has_it = numbers.wait_for(name, |number| {
        number.is_some_and(|number| number.status == Some(status))
    });
    wait_for(&format!("status {status} of {name}"), has_it).await??;
    Ok(())
}

/// The first outage hits the list, and the second the watch. Both also hit a replica that waits for the leadership.
pub async fn readiness(fixture: &mut Fixture<'_>) -> Result<()> {
    let direct = fixture.client()?;
    let lease = direct.lease(Duration::from_secs(60)).await?;
    let _leadership = direct.election("post").campaign("other", &lease).await?;
    let links = Links::start(fixture)?;
    let client = Client::builder()
        .endpoints(&links.endpoints)
        .deadline(Duration::from_secs(3))
        .build()?;
    links.set([Closed; 3]);
    let both = [Metrics::default(), Metrics::default()];
    let [alone, replica] = both
        .clone()
        .map(|metrics| Controller::new(client.resources()).metrics(metrics));
    let election = LeaderElection::new(&client, "post", "waiting", Duration::from_secs(3));
    let _tasks = [
        start(alone, &client),
        start(replica.leader_election(election), &client),
    ];
    for state in [Closed, Whole, Closed, Whole] {
        links.set([state; 3]);
        for metrics in &both {
            let mut registry = Registry::default();
            metrics.register(&mut registry);
            poll(
                &format!("the readiness and the metrics show links that are {state:?}"),
                async || {
                    let mut page = String::new();
                    encode(&mut page, &registry)?;
                    let is_shown = match (metrics.readiness(), state) {
                        (Ok(()), Whole) => page.contains("\nready 1"),
                        (Err(NotReady::Retrying(_)), Closed) => {
                            page.contains("\nready 0") && !page.contains("store_errors_total 0")
                        }
                        _ => false,
                    };
                    Ok(is_shown.then_some(()))
                },
            )
            .await?;
        }
    }
    Ok(())
}

pub async fn old_records(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let numbers = client.resources::<Number>();
    let reconcile = |number: Arc<Object<Number>>, numbers: Arc<Resources<Number>>| async move {
        let apply = async {
            numbers
                .update_status(&number, number.spec.0)
                .await
                .map(|()| Action::AwaitChange)
        };
        numbers
            .with_finalizer(&number, "test", apply, async { Ok(()) })
            .await
    };
    let _task = JoinSet::from_iter([Controller::new(numbers.clone()).run(
        reconcile,
        |_, _, _| Action::BackOff,
        Arc::new(numbers.clone()),
    )]);
    for old in [r#"{"observedGeneration":999,"status":"seven"}"#, "{}", ""] {
        let puts = [
            ("numbers/a", "\u{feff}7\r\n"),
            ("numbers.status/a", old),
            ("numbers.held/a", old),
        ];
        puts.iter()
            .fold(client.txn(), |txn, (key, value)| {
                txn.then_do(client.put(key, *value))
            })
            .await?;
        wait_for_status(&numbers, "a", 7).await?;
        ensure!(numbers.get("a").await?.context("no object")?.finalizers == ["test"]);
        client
            .txn()
            .then_do(client.put("numbers.status/a", old))
            .then_do(client.delete("numbers/a"))
            .await?;
        wait_for(
            "the cleanup",
            numbers.wait_for("a", |number| number.is_none()),
        )
        .await??;
    }
    Ok(())
}

pub async fn triggers(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let numbers = client.resources::<Number>();
    let (one, names) = mpsc::unbounded();
    let (all, signals) = mpsc::unbounded();
    let controller = Controller::new(numbers.clone())
        .reconcile_on(names)
        .reconcile_all_on(signals);
    let _task = start_with(&["a", "b"], controller, &client).await?;
    one.unbounded_send("missing".to_owned())?;
    one.unbounded_send("a".to_owned())?;
    wait_for_status(&numbers, "a", 2).await?;
    drop(one);
    all.unbounded_send(())?;
    wait_for_status(&numbers, "a", 3).await?;
    wait_for_status(&numbers, "b", 2).await
}

/// The renewal loses its member, and tries a frozen one before the one that serves.
pub async fn lease(fixture: &mut Fixture<'_>) -> Result<()> {
    let ttl = Duration::from_secs(12);
    let links = Links::start(fixture)?;
    let client = Client::builder().endpoints(&links.endpoints).build()?;
    links.set([Whole, Closed, Closed]);
    client.get("this read finds the first member").await?;
    let lease = client.lease(ttl).await?;
    links.set([Closed, Stalled, Whole]);
    let direct = fixture.client()?;
    direct.put("clock", "").expires_in(ttl).await?;
    poll("the end of a TTL", async || {
        Ok((direct.get("clock").await?.count == 0).then_some(()))
    })
    .await?;
    ensure!(lease.is_held(), lease.lost().await);
    Ok(())
}

/// The cluster begins anew. Its first object has the same revision as before, but another value.
pub async fn lower_revision(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let numbers = client.resources::<Number>();
    let controller = Controller::new(numbers.clone());
    let _task = start_with(&["a", "b", "c", "d"], controller, &client).await?;
    fixture.cluster.kill_all()?;
    for member in &fixture.cluster.members {
        std::fs::remove_dir_all(member.data())?;
    }
    fixture.cluster.start_all().await?;
    fixture.client()?.put("numbers/a", "7").await?;
    // The new list and the put can each cause a reconcile, so their number is not fixed.
    let is_observed = numbers.wait_for("a", |number| number.is_some_and(Object::is_observed));
    wait_for("a reconcile of the new object", is_observed).await??;
    Ok(())
}
