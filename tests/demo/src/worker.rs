//! A worker process. It runs the jobs that are assigned to its registration; here it only prints their names.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mainstay_client::controller::{Action, Controller, Index, Manager, back_off};
use mainstay_client::resource::{Object, ObjectRef};
use mainstay_client::{Client, Error};
use tokio::sync::Mutex;

use crate::fleet::{Job, Worker, worker_of};

struct Context {
    client: Client,
    by_worker: Index<Job, ObjectRef>,
    running: Mutex<BTreeSet<String>>,
}

pub async fn run(client: Client, name: String, ttl: Duration) -> Result<(), Error> {
    let registration = client.resources().register(
        name,
        Worker {
            pid: std::process::id(),
        },
        ttl,
    );
    registration
        .until_signal()
        .run(|me| work(client.clone(), me.reference()))
        .await
}

/// The library drops this future, and with it the jobs, when the registration is lost.
async fn work(client: Client, me: ObjectRef) -> Result<(), Error> {
    println!("{} starts without jobs", me.name);
    let (mut manager, jobs) = (Manager::new(), client.resources::<Job>());
    let controller = Controller::new(client.resources())
        .only(move |worker| worker.reference() == me)
        .watches_objects(&jobs, |job| worker_of(job).map(|worker| worker.name));
    let context = Context {
        client,
        by_worker: manager.objects(&jobs).index(worker_of),
        running: Mutex::default(),
    };
    manager.add(controller, run_jobs, back_off, Arc::new(context));
    manager.run().await
}

async fn run_jobs(me: Arc<Object<Worker>>, context: Arc<Context>) -> Result<Action, Error> {
    let wanted = BTreeSet::from_iter(context.by_worker.names(&me.reference()));
    let mut running = context.running.lock().await;
    running
        .difference(&wanted)
        .for_each(|job| println!("{} stops {job}", me.name));
    wanted
        .difference(&running)
        .for_each(|job| println!("{} runs {job}", me.name));
    *running = wanted;
    context
        .client
        .resources()
        .update_status(&me, running.len())
        .await?;
    Ok(Action::AwaitChange)
}
