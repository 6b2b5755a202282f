//! Runs the hand-overs between threads in many orders. If a wake-up is lost, the test fails with a
//! deadlock, because nothing else wakes the receiver.

use std::pin::pin;
use std::sync::Arc;

use shuttle::future::block_on;
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::thread::{self, JoinHandle};
use shuttle::{Config, Runner};
use tokio::sync::{Barrier, mpsc, oneshot};

use crate::role::Role;
use crate::sync::Handle;
use crate::{ConnectionSpawner, Queue, client_task, wake_together};

/// Number of orders that each of the two schedulers tests.
const ORDERS: usize = 2_000;
/// Maximum number of preemptions with `PctScheduler`.
const PREEMPTIONS: usize = 3;

fn explore(scenario: fn()) {
    Runner::new(RandomScheduler::new(ORDERS), Config::new()).run(scenario);
    Runner::new(PctScheduler::new(PREEMPTIONS, ORDERS), Config::new()).run(scenario);
}

fn spawn_client(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    thread::spawn(move || {
        Role::Client.assign_to_this_thread();
        block_on(client_task(pin!(task)));
    })
}

fn join_all(threads: impl IntoIterator<Item = JoinHandle<()>>) {
    for thread in threads {
        thread.join().expect("the thread has finished");
    }
}

/// A request and the channel for its result.
type Request = (u32, oneshot::Sender<u32>);

/// Two clients send two requests each, and wait for the results. The result of a request is its
/// number.
fn spawn_clients(queue: &Arc<Queue<Request>>) -> [JoinHandle<()>; 2] {
    [[1, 2], [3, 4]].map(|numbers| {
        let queue = queue.clone();
        spawn_client(async move {
            let results = numbers.map(|number| {
                let (sender, result) = oneshot::channel();
                queue.push((number, sender));
                (number, result)
            });
            for (number, result) in results {
                assert_eq!(result.await, Ok(number));
            }
        })
    })
}

/// Answers the requests of [`spawn_clients`].
fn answer(queue: &Queue<Request>) {
    let mut answered = Vec::new();
    while answered.len() < 4 {
        let batch = block_on(queue.receive_all());
        wake_together(|| {
            for (number, sender) in batch {
                answered.push(number);
                sender.send(number).expect("the client waits");
                thread::yield_now();
            }
        });
    }
    let position = |number| answered.iter().position(|other| *other == number);
    assert!(position(1) < position(2) && position(3) < position(4));
}

/// The path of a linearizable read: from a client thread to the consensus thread, and back.
#[test]
fn the_consensus_thread_answers_every_read() {
    explore(|| {
        let reads = Arc::new(Queue::default());
        let clients = spawn_clients(&reads);
        answer(&reads);
        join_all(clients);
    });
}

/// The path of a write: from a client thread to the consensus thread, to the apply thread, and back.
#[test]
fn the_apply_thread_answers_every_write() {
    explore(|| {
        let (proposals, committed) = (Arc::new(Queue::default()), Arc::new(Queue::default()));
        let clients = spawn_clients(&proposals);
        let to_apply = committed.clone();
        let consensus = thread::spawn(move || {
            for _ in 0..4 {
                // One at a time, so that items stay in the queue.
                let proposal = block_on(proposals.receive(|items| items.pop_front()));
                to_apply.push(proposal.expect("an item"));
            }
        });
        answer(&committed);
        join_all(clients.into_iter().chain([consensus]));
    });
}

/// The leader has refused a batch, and another task returns it to the queue.
#[test]
fn items_that_return_to_the_queue_wake_the_receiver() {
    explore(|| {
        let proposals = Arc::new(Queue::default());
        let queue = proposals.clone();
        let client = spawn_client(async move { queue.push(1) });
        let refused_batch = block_on(proposals.receive_all());
        let queue = proposals.clone();
        let retry = thread::spawn(move || queue.change(|items| items.extend(refused_batch)));
        assert_eq!(block_on(proposals.receive_all()), [1]);
        join_all([client, retry]);
    });
}

/// Two listeners accept four connections, but only one connection at a time may wait for a thread. No
/// connection ends before all have started. So a connection must stop counting as waiting when it
/// starts, not when it ends.
#[test]
fn every_accepted_connection_starts_while_the_others_are_open() {
    explore(|| {
        let runtimes = [Handle::current(), Handle::current()];
        let spawner = ConnectionSpawner::new(runtimes.into_iter(), 1);
        let all_started = Arc::new(Barrier::new(4));
        let (report, mut ended) = mpsc::unbounded_channel();
        let listeners = [[1, 2], [3, 4]].map(|numbers| {
            let (spawner, all_started) = (spawner.clone(), all_started.clone());
            let report = report.clone();
            thread::spawn(move || {
                for number in numbers {
                    let (all_started, report) = (all_started.clone(), report.clone());
                    block_on(spawner.spawn(async move {
                        all_started.wait().await;
                        report.send(number).expect("the test waits");
                    }));
                }
            })
        });
        join_all(listeners);
        let mut numbers = [(); 4].map(|()| block_on(ended.recv()));
        numbers.sort_unstable();
        assert_eq!(numbers, [1, 2, 3, 4].map(Some));
    });
}
