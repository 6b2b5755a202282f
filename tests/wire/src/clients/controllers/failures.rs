//! Specs that cannot be decoded, reconciles that panic or hang, and missing permissions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_client::access::Permission;
use mainstay_client::controller::{Action, Controller, Metrics, back_off};
use mainstay_client::resource::Object;
use mainstay_client::testing::Member;
use mainstay_client::{Client, Error};
use serde_json::Value;
use tokio::task::JoinSet;

use super::{
    Route, Running, Site, echo_spec, get, idle, metric, poll, until, until_keys, until_status,
    wait_for,
};

async fn until_record(
    client: &Client,
    key: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<Value> {
    poll(key, async || {
        let found = client.get(key).await?;
        let record = found
            .first()
            .map(|kv| serde_json::from_slice(&kv.value))
            .transpose()?;
        Ok(record.filter(&is_wanted))
    })
    .await
}

/// The status is the spec, followed by the value of the key `worker`.
fn with_worker(client: &Client, metrics: &Metrics, has_finalizer: bool) -> Running {
    let reconcile = move |site: Arc<Object<Site>>, client: Arc<Client>| async move {
        let sites = client.resources();
        let apply = async {
            let worker = client
                .get("worker")
                .await?
                .first()
                .map(|kv| kv.value.escape_ascii().to_string());
            sites
                .update_status(
                    &site,
                    format!("{} on {}", site.spec.to, worker.unwrap_or_default()),
                )
                .await?;
            Ok::<_, Error>(Action::AwaitChange)
        };
        match has_finalizer {
            true => {
                sites
                    .with_finalizer(&site, "test", apply, async { Ok(()) })
                    .await
            }
            false => apply.await,
        }
    };
    let controller = Controller::new(client.resources())
        .watches(client.reflect("worker"), |_| vec!["shop".to_owned()]);
    JoinSet::from_iter([controller.metrics(metrics.clone()).run(
        reconcile,
        back_off,
        Arc::new(client.clone()),
    )])
}

pub async fn a_typo_is_reported_and_the_object_stays_managed(member: &mut Member) -> Result<()> {
    const STATUS: &str = "sites.status/shop";
    for has_finalizer in [false, true] {
        let new_client = || {
            Client::builder()
                .endpoint(member.endpoint())
                .namespace(format!("{has_finalizer}/"))
                .build()
        };
        let (client, metrics) = (new_client()?, Metrics::default());
        client.put("worker", "w1").await?;
        client.put("sites/shop", "to: a").await?;
        let running = with_worker(&client, &metrics, has_finalizer);
        until_status(&client, "shop", "a on w1").await?;

        let typo = client.put("sites/shop", "too: b").await?.revision;
        let record = until_record(&client, STATUS, |record| {
            record["error"]["generation"] == typo
        })
        .await?;
        ensure!(
            record["error"]["message"]
                .to_string()
                .contains("missing field `to`")
                && record["status"] == "a on w1"
        );
        ensure!(
            record["observedGeneration"] != typo && metric(&metrics, "unreadable_objects") == 1.0
        );
        client.put("worker", "w2").await?;
        until_record(&client, STATUS, |record| {
            record["status"] == "a on w2" && record["error"].is_object()
        })
        .await?;

        // Another process has never seen the good spec.
        drop(running);
        let _running = with_worker(&new_client()?, &Metrics::default(), has_finalizer);
        client.put("worker", "w3").await?;
        until_record(&client, STATUS, |record| {
            record["status"] == "a on w3" && record["error"].is_object()
        })
        .await?;
        client.put("sites/shop", "to: c").await?;
        until_record(&client, STATUS, |record| {
            record["status"] == "c on w3" && record["error"].is_null()
        })
        .await?;

        client.put("sites/never-good", "{").await?;
        until_record(&client, "sites.status/never-good", |record| {
            record["error"].is_object()
        })
        .await?;
        client.delete("sites/").prefix().await?;
        until_keys(&client, "sites", &[]).await?;
    }
    Ok(())
}

pub async fn a_typo_in_a_watched_kind_is_reported(member: &mut Member) -> Result<()> {
    let (client, metrics) = (member.client(), Metrics::default());
    client.put("sites/shop", "to: a").await?;
    client.put("routes/one", "to: shop").await?;
    let controller = Controller::new(client.resources::<Site>())
        .owns(&client.resources::<Route>(), |route| {
            Some(route.spec.to.clone())
        });
    let _running = idle(controller.metrics(metrics.clone()));
    until("the first reconcile", || metrics.reconciles() == 1).await?;
    client.put("routes/one", "{").await?;
    until_record(&client, "routes.status/one", |record| {
        record["error"].is_object()
    })
    .await?;
    until("the reconcile of the owner", || metrics.reconciles() >= 2).await?;
    client.put("routes/one", "to: shop").await?;
    until_keys(&client, "routes", &["routes/one"]).await
}

pub async fn panics_are_retried(member: &mut Member) -> Result<()> {
    let (client, metrics, calls) = (
        member.client(),
        Metrics::default(),
        Arc::new(AtomicUsize::new(0)),
    );
    client.put("sites/shop", "to: a").await?;
    // The function panics, then its future, and then the error policy.
    let reconcile = move |site, client| {
        let call = calls.fetch_add(1, Relaxed);
        assert_ne!(call, 0);
        async move {
            assert_ne!(call, 1);
            ensure!(call != 2);
            Ok(echo_spec(site, client).await?)
        }
    };
    let controller = Controller::new(client.resources())
        .watches(client.reflect("poison"), |_| panic!("in a watch"));
    let run = controller.metrics(metrics.clone()).run(
        reconcile,
        |_, _, _| panic!("in the policy"),
        Arc::new(client.clone()),
    );
    let _running = JoinSet::from_iter([run]);
    until_status(&client, "shop", "a").await?;
    ensure!(metric(&metrics, "reconcile_errors_total") == 3.0);
    client.put("poison", "").await?;
    until("a reconcile of all objects", || metrics.reconciles() == 5).await
}

pub async fn hangs_are_shown_or_retried(member: &mut Member) -> Result<()> {
    let (client, metrics) = (member.client(), Metrics::default());
    client.put("sites/shop", "to: a").await?;
    let hang = |_, _| std::future::pending::<Result<Action, Error>>();
    let controller = Controller::new(client.resources::<Site>()).metrics(metrics.clone());
    let _hanging = JoinSet::from_iter([controller.run(hang, back_off, Arc::new(()))]);
    until("an age in the metrics", || {
        metric(&metrics, "longest_running_seconds") > 0.3
    })
    .await?;

    let calls = Arc::new(AtomicUsize::new(0));
    let hang_once = move |site, client| {
        let is_first = calls.fetch_add(1, Relaxed) == 0;
        async move {
            if is_first {
                std::future::pending::<()>().await;
            }
            echo_spec(site, client).await
        }
    };
    let controller = Controller::new(client.resources()).timeout(Duration::from_millis(500));
    let _retrying =
        JoinSet::from_iter([controller.run(hang_once, back_off, Arc::new(client.clone()))]);
    until_status(&client, "shop", "a").await?;
    ensure!(metrics.reconciles() == 0 && metric(&metrics, "running") == 1.0);
    Ok(())
}

/// A controller that may only read still reconciles an object whose error it cannot report.
pub async fn a_denial_names_the_user_and_the_keys(member: &mut Member) -> Result<()> {
    let access = member.client().access();
    for name in ["root", "reader"] {
        access.add_user(name, "secret").await?;
        access.add_role(name).await?;
        access.grant_role(name, name).await?;
    }
    for prefix in ["sites/", "sites."] {
        access
            .grant_permission("reader", Permission::read().prefix(prefix))
            .await?;
    }
    access.enable().await?;
    let [root, reader] = ["root", "reader"].map(|name| {
        Client::builder()
            .endpoint(member.endpoint())
            .user(name, "secret")
            .build()
            .unwrap()
    });
    let mut denied = idle(Controller::new(reader.resources::<Route>()));
    let read = wait_for("the denial", denied.join_next())
        .await?
        .context("no task")??
        .err()
        .context("no error")?;
    let write = reader
        .resources::<Site>()
        .create("shop", &"a".into())
        .await
        .err()
        .context("no error")?;
    for (error, keys) in [(read, "'routes.' to 'routes0'"), (write, "sites/shop")] {
        let text = error.to_string();
        ensure!(
            error.is_denied() && text.contains("\"reader\"") && text.contains(keys),
            "{text}"
        );
    }

    let metrics = Metrics::default();
    root.put("sites/shop", "to: a").await?;
    ensure!(get::<Site>(&reader, "shop").await?.spec.to == "a");
    let _running = idle(Controller::new(reader.resources::<Site>()).metrics(metrics.clone()));
    until("the first reconcile", || metrics.reconciles() == 1).await?;
    root.put("sites/shop", "{").await?;
    until("a reconcile with the last good spec", || {
        metrics.reconciles() == 2
    })
    .await
}
