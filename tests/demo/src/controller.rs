//! The controller: starts and stops workers until they match the spec of each worker kind.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use mainstay_client::controller::{Action, Controller, LeaderElection};
use mainstay_client::kv::{Compare, Op};
use mainstay_client::resource::{Object, Resources};
use mainstay_client::{Client, Error};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use crate::fleet::{
    self, CONTROLLER_TTL, ELECTION, Kind, KindStatus, MAX_WORKERS, WORKER_TTL, Worker,
};

struct Context {
    client: Client,
    endpoints: String,
    kinds: Resources<Kind>,
    stop: Arc<Notify>,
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
    let context = Arc::new(Context {
        kinds: client.resources(),
        client,
        endpoints,
        stop,
    });
    // If this replica loses the leadership, it starts again with new local copies of the kinds and workers.
    while let Err(error) = lead(&context, &name).await {
        match error {
            Error::LeaseLost { .. } => eprintln!("{name}: {error}"),
            error => bail!(error),
        }
    }
    Ok(())
}

async fn lead(context: &Arc<Context>, name: &str) -> Result<(), Error> {
    let client = &context.client;
    let workers: Resources<Worker> = client.resources();
    let stop = context.stop.clone();
    let controller = Controller::new(context.kinds.clone())
        .owns(&workers, |worker: &Object<Worker>| {
            fleet::kind_of(&worker.name).map(str::to_owned)
        })
        .leader_election(LeaderElection::new(client, ELECTION, name, CONTROLLER_TTL))
        .until(async move { stop.notified().await });
    let on_error = |_, _: &anyhow::Error, _| Action::BackOff;
    controller.run(reconcile, on_error, context.clone()).await
}

/// Starts missing workers of a kind and stops those that the spec does not declare.
async fn reconcile(kind: Arc<Object<Kind>>, context: Arc<Context>) -> Result<Action> {
    if kind.is_being_deleted() {
        stop_extra(&context, &kind, 0).await?;
        context.kinds.remove_finalizer(&kind, "fleet").await?;
        return Ok(Action::AwaitChange);
    }
    // The finalizer keeps the deleted kind until its workers have stopped.
    context.kinds.add_finalizer(&kind, "fleet").await?;
    let count = kind.spec.workers.min(MAX_WORKERS);
    let workers = stop_extra(&context, &kind, count).await?;
    let mut status = KindStatus {
        working: 0,
        starting: 0,
    };
    for number in 0..count {
        match workers.get(&number) {
            Some(worker) if worker.pid.is_some() => status.working += 1,
            Some(_) => status.starting += 1,
            None => {
                start(&context, &kind, number).await?;
                status.starting += 1;
            }
        }
    }
    context.kinds.update_status(&kind, status).await?;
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
        match number {
            Some(number) if number < count && worker.job == kind.spec.job => {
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
    tokio::spawn(async move { child.wait().await });
    Ok(())
}
