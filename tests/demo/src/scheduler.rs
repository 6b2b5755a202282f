//! Two controllers under one election: one creates the jobs of each batch, and one assigns each job to a live worker.

use std::sync::Arc;
use std::time::Duration;

use mainstay_client::controller::{
    Action, Controller, Index, LeaderElection, Manager, Objects, back_off,
};
use mainstay_client::resource::Object;
use mainstay_client::{Client, Error};
use tokio::net::TcpListener;

use crate::fleet::{Batch, Job, Worker, worker_of};

const PARALLEL_ASSIGNMENTS: usize = 32;
/// Collects the changes of many jobs into one update of their batch.
const DEBOUNCE: Duration = Duration::from_millis(100);

struct Context {
    client: Client,
    workers: Objects<Worker>,
    by_batch: Index<Job>,
}

pub async fn run(
    client: Client,
    name: String,
    ttl: Duration,
    probes: TcpListener,
) -> Result<(), Error> {
    let election = LeaderElection::new(&client, "fleet/leader", name, ttl);
    let mut manager = Manager::new()
        .leader_election(election)
        .serve(probes)
        .until_signal();
    let (jobs, workers) = (client.resources::<Job>(), client.resources::<Worker>());
    let cache = manager.objects(&jobs);
    let by_worker = cache.index(|job| [worker_of(job)]);
    let context = Arc::new(Context {
        client: client.clone(),
        workers: manager.objects(&workers),
        by_batch: cache.index(Object::owner_name),
    });

    let batches = Controller::new(client.resources())
        .owns(&jobs, Object::owner_name)
        .debounce(DEBOUNCE);
    manager.add(batches, create_jobs, back_off, context.clone());

    // A worker that comes or goes concerns its own jobs, and those without a worker.
    let registrations = workers
        .changes()
        .filter(|change| change.differs(|worker| worker.created));
    let concerned = move |worker: &Object<Worker>| {
        let own = by_worker.names(&Some(worker.reference()));
        [own, by_worker.names(&None)].concat()
    };
    let assigner = Controller::new(jobs)
        .watches_objects(registrations, concerned)
        .concurrency(PARALLEL_ASSIGNMENTS);
    manager.add(assigner, assign, back_off, context);
    manager.run().await
}

/// The library deletes the jobs of a deleted batch.
async fn create_jobs(batch: Arc<Object<Batch>>, context: Arc<Context>) -> Result<Action, Error> {
    let (client, existing) = (&context.client, context.by_batch.get(&batch.name));
    let assigned = existing.iter().filter_map(|job| worker_of(job)).count();
    let job = |number| (format!("{}.{number}", batch.name), Job { number });
    let (jobs, wanted) = (client.resources(), (0..batch.spec.jobs).map(job));
    jobs.set_children(&batch, &existing, wanted).await?;
    client.resources().update_status(&batch, assigned).await?;
    Ok(Action::AwaitChange)
}

/// A job stays with its worker until that registration has ended. Then its number selects the next worker.
async fn assign(job: Arc<Object<Job>>, context: Arc<Context>) -> Result<Action, Error> {
    let (client, live) = (&context.client, context.workers.all());
    let current = worker_of(&job).and_then(|worker| context.workers.resolve(&worker));
    let next = live.get(usize::from(job.spec.number) % live.len().max(1));
    let worker = current.as_ref().or(next).map(|worker| worker.reference());
    client.resources().update_status(&job, worker).await?;
    Ok(Action::AwaitChange)
}
