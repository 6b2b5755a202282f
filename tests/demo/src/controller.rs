//! The controller: starts and stops workers until they match the spec of each worker kind.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use futures::channel::mpsc::{self, UnboundedSender};
use mainstay_client::controller::{Action, Controller, LeaderElection};
use mainstay_client::kv::{Compare, Op};
use mainstay_client::resource::{Object, Resources};
use mainstay_client::{Client, Error};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, Notify};

use crate::fleet::{
    self, CONTROLLER_TTL, ELECTION, Kind, KindStatus, MAX_WORKERS, WORKER_TTL, Worker,
};

struct Context {
    client: Client,
    endpoints: String,
    kinds: Resources<Kind>,
    /// The leases of the processes that have exited.
    exited: Arc<Mutex<BTreeSet<i64>>>,
    /// Takes the names of kinds to reconcile.
    trigger: UnboundedSender<String>,
}

pub async fn run(client: Client, endpoints: String, name: String) -> Result<()> {
    let stop = Arc::new(Notify::new());
    let notifier = stop.clone();
    let mut sigterm = signal(SignalKind::terminate())?;
    tokio::spawn(async move {
        sigterm.recv().await;
        // `Notify` stores the notification, so a later `notified()` also returns.
        notifier.notify_one();
    });
    // If this replica loses the leadership, it starts again with new local copies of the kinds and workers.
    while let Err(error) = lead(&client, &endpoints, &name, stop.clone()).await {
        match error {
            Error::LeaseLost { .. } => eprintln!("{name}: {error}"),
            error => bail!(error),
        }
    }
    Ok(())
}

async fn lead(
    client: &Client,
    endpoints: &str,
    name: &str,
    stop: Arc<Notify>,
) -> Result<(), Error> {
    let (trigger, exits) = mpsc::unbounded();
    let context = Arc::new(Context {
        client: client.clone(),
        endpoints: endpoints.to_owned(),
        kinds: client.resources(),
        exited: Arc::default(),
        trigger,
    });
    let workers: Resources<Worker> = client.resources();
    let controller = Controller::new(context.kinds.clone())
        .owns(&workers, |worker: &Object<Worker>| {
            fleet::kind_of(&worker.name).map(str::to_owned)
        })
        .reconcile_on(exits)
        .leader_election(LeaderElection::new(client, ELECTION, name, CONTROLLER_TTL))
        .until(async move { stop.notified().await });
    let on_error = |_, _: &anyhow::Error, _| Action::BackOff;
    controller.run(reconcile, on_error, context.clone()).await
}

/// The finalizer keeps a deleted kind until its workers have stopped.
async fn reconcile(kind: Arc<Object<Kind>>, context: Arc<Context>) -> Result<Action> {
    let cleanup = async { stop_extra(&context, &kind, 0).await.map(drop) };
    context
        .kinds
        .with_finalizer(&kind, "fleet", apply(&kind, &context), cleanup)
        .await
}

/// Starts missing workers of a kind and stops those that the spec does not declare.
async fn apply(kind: &Object<Kind>, context: &Context) -> Result<Action> {
    let count = kind.spec.workers.min(MAX_WORKERS);
    let workers = stop_extra(context, kind, count).await?;
    let mut status = KindStatus {
        working: 0,
        starting: 0,
    };
    for number in 0..count {
        match workers.get(&number) {
            Some(worker) if worker.pid.is_some() => status.working += 1,
            Some(_) => status.starting += 1,
            None => {
                start(context, kind, number).await?;
                status.starting += 1;
            }
        }
    }
    context.kinds.update_status(kind, status).await?;
    Ok(Action::AwaitChange)
}

/// Stops workers that are no longer needed or have the wrong job. Returns the remaining workers by number.
async fn stop_extra(
    context: &Context,
    kind: &Object<Kind>,
    count: usize,
) -> Result<BTreeMap<usize, Worker>> {
    let prefix = format!("fleet/workers/{}.", kind.name);
    let mut remaining = BTreeMap::new();
    for kv in context.client.get(prefix).prefix().await?.kvs {
        let Some((name, worker)) = fleet::decode_worker(&kv) else {
            continue;
        };
        // The prefix of the kind `blue` also matches the workers of the kind `blue.dark`.
        if fleet::kind_of(&name) != Some(kind.name.as_str()) {
            continue;
        }
        let number = name
            .rsplit_once('.')
            .and_then(|(_, text)| text.parse().ok());
        // A process that has failed at its start keeps its lease, so that it is not restarted without a pause.
        let has_exited = context.exited.lock().await.remove(&kv.lease) && worker.pid.is_some();
        match number {
            Some(number) if !has_exited && number < count && worker.job == kind.spec.job => {
                remaining.insert(number, worker);
            }
            // Revoking the lease deletes the worker's key and makes the worker exit.
            _ => context.client.revoke_lease(kv.lease).await?,
        }
    }
    Ok(remaining)
}

/// Creates the key of a worker and starts its process. The transaction fails if the key exists, so two
/// controllers never start the same worker. The process takes over the lease of the key.
async fn start(context: &Context, kind: &Object<Kind>, number: usize) -> Result<()> {
    let client = &context.client;
    let name = format!("{}.{number}", kind.name);
    let worker = Worker {
        job: kind.spec.job.clone(),
        pid: None,
    };
    let lease = client.lease(WORKER_TTL).await?;
    let key = format!("fleet/workers/{name}");
    let put = Op::put_leased(&key, serde_json::to_vec(&worker)?, lease.id());
    let txn_result = client.txn().when(Compare::missing(&key)).then(put).await;
    let spawn_result = match txn_result {
        Ok(response) if response.succeeded => spawn(context, &name, &worker, lease.id()),
        Ok(_) => Err(anyhow::anyhow!("another controller has created {name}")),
        Err(error @ Error::OutcomeUnknown { .. }) => Err(error.into()),
        Err(error) => bail!(error),
    };
    match spawn_result {
        // The process renews the lease from now on.
        Ok(()) => Ok(()),
        Err(error) => {
            lease.revoke().await?;
            Err(error)
        }
    }
}

fn spawn(context: &Context, name: &str, worker: &Worker, lease: i64) -> Result<()> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let mut command = std::process::Command::new(program);
    command
        .args(["worker", "--endpoints", &context.endpoints])
        .args(["--name", name, "--job", &worker.job])
        .args(["--lease", &format!("{lease:x}")])
        .stdin(Stdio::null())
        // The worker gets its own process group, so that it keeps running when this controller ends.
        .process_group(0);
    let mut child = tokio::process::Command::from(command)
        .spawn()
        .with_context(|| format!("cannot start {name}"))?;
    let exited = context.exited.clone();
    let trigger = context.trigger.clone();
    let kind = fleet::kind_of(name).unwrap_or_default().to_owned();
    tokio::spawn(async move {
        // After a clean exit, the lease has ended already.
        if child.wait().await.is_ok_and(|status| !status.success()) {
            exited.lock().await.insert(lease);
            // If another replica leads by now, it sees the lease expire.
            let _ = trigger.unbounded_send(kind);
        }
    });
    Ok(())
}
