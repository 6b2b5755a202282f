//! Objects that live on a lease.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use mainstay_client::resource::Object;
use mainstay_client::testing::Member;
use mainstay_client::{Client, Error};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::{LONG, Running, Site, get, keys, poll, wait_for};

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
