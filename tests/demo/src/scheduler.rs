//! Two controllers under one election: one creates the jobs of each batch, and one assigns each job to a live worker.

use std::sync::Arc;
use std::time::Duration;

use mainstay_client::controller::{
    Action, Controller, Index, LeaderElection, Manager, Objects, back_off,
};
use mainstay_client::resource::Object;
use mainstay_client::{Client, Error};
use tokio::net::TcpListener;

use crate::fleet::{Batch, Job, Worker, WorkerId, worker_of};

/// So many new children always fit into one transaction.
const JOBS_PER_TRANSACTION: usize = 40;
/// Collects the changes of many jobs into one update of their batch.
const DEBOUNCE: Duration = Duration::from_millis(100);

struct Context {
    client: Client,
    jobs: Objects<Job>,
    workers: Objects<Worker>,
    by_batch: Index<Job>,
    by_worker: Index<Job, Option<WorkerId>>,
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
        by_worker: by_worker.clone(),
        jobs: cache,
    });

    let batches = Controller::new(client.resources())
        .owns(&jobs, Object::owner_name)
        .debounce(DEBOUNCE);
    manager.add(batches, create_jobs, back_off, context.clone());

    // A worker that comes or goes concerns its own jobs, and those without a worker.
    let registrations = workers
        .changes()
        .filter(|change| change.changes(|worker| worker.created));
    let concerned = move |worker: &Object<Worker>| {
        let own = by_worker.names(&Some(WorkerId::of(worker)));
        [own, by_worker.names(&None)].concat()
    };
    let assigner = Controller::new(jobs)
        .watches_objects(registrations, concerned)
        .concurrency(32);
    manager.add(assigner, assign, back_off, context);
    manager.run().await
}

/// The library deletes the jobs of a deleted batch.
async fn create_jobs(batch: Arc<Object<Batch>>, context: Arc<Context>) -> Result<Action, Error> {
    let Context { client, jobs, .. } = &*context;
    let name = |number| format!("{}.{number}", batch.name);
    let is_own = |job: Arc<Object<Job>>| job.is_owned_by(&batch);
    let missing = (0..batch.spec.jobs).filter(|&it| !jobs.get(&name(it)).is_some_and(is_own));
    for numbers in Vec::from_iter(missing).chunks(JOBS_PER_TRANSACTION) {
        let mut changes = client.batch();
        for &number in numbers {
            changes = changes.create_owned(&name(number), &Job { number }, &batch);
        }
        changes.await?;
    }
    let mut assigned = 0;
    for job in context.by_batch.get(&batch.name) {
        match job.spec.number < batch.spec.jobs {
            true => assigned += usize::from(worker_of(&job).is_some()),
            false => client.resources::<Job>().delete(&job.name).await?,
        }
    }
    client.resources().update_status(&batch, assigned).await?;
    Ok(Action::AwaitChange)
}

/// A job stays with its worker until that registration has ended. Then it goes to the worker with the fewest jobs.
async fn assign(job: Arc<Object<Job>>, context: Arc<Context>) -> Result<Action, Error> {
    let (client, workers) = (&context.client, context.workers.all());
    let live = Vec::from_iter(workers.iter().map(|worker| Some(WorkerId::of(worker))));
    let least_busy = live.iter().min_by_key(|id| context.by_worker.count(*id));
    let current = live.iter().find(|id| **id == worker_of(&job));
    let worker = current.or(least_busy).cloned().flatten();
    client.resources().update_status(&job, worker).await?;
    Ok(Action::AwaitChange)
}
