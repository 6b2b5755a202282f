//! Tests with real threads.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::task::{Context, Waker};
use std::thread;
use std::time::Duration;

use mainstay_threads::{
    ClientThreads, Pool, Queue, TaskThread, client_task, run_in_own_task, wake_first, wake_together,
};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::yield_now;

fn client_threads(count: usize) -> ClientThreads {
    ClientThreads::start(NonZeroUsize::new(count).unwrap()).unwrap()
}

/// Runs `connection` on one of the client threads and returns its result.
async fn run_on<T: Send + 'static>(
    threads: &ClientThreads,
    connection: impl Future<Output = T> + Send + 'static,
) -> T {
    let (sender, result) = oneshot::channel();
    let connection = async move { drop(sender.send(connection.await)) };
    threads.spawner().spawn(connection).await;
    result.await.unwrap()
}

/// Starts requests on the calling thread. Each one adds 1 to `served` when `event` has changed.
async fn start_requests(count: usize, event: watch::Receiver<()>, served: Arc<AtomicUsize>) {
    for _ in 0..count {
        let (mut event, served) = (event.clone(), served.clone());
        tokio::spawn(async move {
            client_task(pin!(event.changed())).await.unwrap();
            served.fetch_add(1, Relaxed);
        });
    }
    // Tasks run in order: when the empty task below has run, all requests are waiting.
    tokio::spawn(async {}).await.unwrap();
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_client_task_fails_on_the_consensus_thread() {
    let request = || async { client_task(pin!(async { 7 })).await };
    assert_eq!(run_on(&client_threads(1), request()).await, 7);
    let consensus = TaskThread::consensus().unwrap();
    let failure = consensus.runtime().spawn(request()).await.unwrap_err();
    let expected = "a task for a client must not run on the consensus thread";
    assert!(failure.to_string().contains(expected), "{failure}");
}

#[tokio::test]
async fn each_thread_gets_the_same_number_of_connections() {
    let threads = client_threads(3);
    let mut connections = HashMap::new();
    for _ in 0..9 {
        let (sender, thread) = oneshot::channel();
        let connection = async move {
            sender.send(thread::current().id()).unwrap();
            std::future::pending().await
        };
        threads.spawner().spawn(connection).await;
        *connections.entry(thread.await.unwrap()).or_insert(0) += 1;
    }
    assert_eq!(connections.into_values().collect::<Vec<_>>(), [3, 3, 3]);
}

#[tokio::test]
async fn a_thousand_requests_need_one_wake_up_of_their_thread() {
    let threads = client_threads(1);
    let (event, receiver) = watch::channel(());
    let served = Arc::new(AtomicUsize::new(0));
    run_on(&threads, start_requests(1000, receiver, served.clone())).await;
    // While the thread is blocked, tokio keeps each wake-up from another thread in its global queue.
    let (resume, until_resumed) = mpsc::channel::<()>();
    let (sender, runtime) = oneshot::channel();
    let block = async move {
        sender.send(Handle::current()).unwrap();
        until_resumed.recv().unwrap_err();
    };
    threads.spawner().spawn(block).await;
    let runtime = runtime.await.unwrap();
    wake_together(|| event.send(())).unwrap();
    let wake_ups = runtime.metrics().global_queue_depth();
    drop(resume);
    assert_eq!(wake_ups, 1);
    while served.load(Relaxed) < 1000 {
        yield_now().await;
    }
}

#[tokio::test]
async fn other_tasks_run_between_thousands_of_woken_ones() {
    const STREAMS: usize = 5_000;
    let longest_run = run_on(&client_threads(1), async {
        let (event, receiver) = watch::channel(());
        let served = Arc::new(AtomicUsize::new(0));
        start_requests(STREAMS, receiver, served.clone()).await;
        let apply = thread::spawn(move || wake_together(|| event.send(())));
        apply.join().unwrap().unwrap();
        let (mut served_before, mut longest_run) = (0, 0);
        while served_before < STREAMS {
            yield_now().await;
            let served_now = served.load(Relaxed);
            longest_run = longest_run.max(served_now - served_before);
            served_before = served_now;
        }
        longest_run
    })
    .await;
    assert!(
        longest_run <= 1_000,
        "{longest_run} streams ran before another task got its turn"
    );
}

#[tokio::test]
async fn a_reply_runs_before_the_events_that_were_published_earlier() {
    let (served, served_before_reply) = run_on(&client_threads(1), async {
        let (event, receiver) = watch::channel(());
        let (reply, until_reply) = oneshot::channel();
        let served = Arc::new(AtomicUsize::new(0));
        let of_writer = served.clone();
        let writer = tokio::spawn(async move {
            client_task(pin!(until_reply)).await.unwrap();
            of_writer.load(Relaxed)
        });
        start_requests(10, receiver, served.clone()).await;
        let publish = move || {
            event.send(()).unwrap();
            wake_first(|| reply.send(()).unwrap());
        };
        thread::spawn(|| wake_together(publish)).join().unwrap();
        (served, writer.await.unwrap())
    })
    .await;
    assert_eq!(served_before_reply, 0);
    while served.load(Relaxed) < 10 {
        yield_now().await;
    }
}

#[tokio::test]
async fn requests_that_are_ready_together_arrive_in_one_batch() {
    let queue = Arc::new(Queue::default());
    let consensus = TaskThread::consensus().unwrap();
    let receiver = queue.clone();
    let batch = async move { receiver.receive_all().await };
    let batch = consensus.runtime().spawn(batch);
    // Tasks run in order: when the empty task below has run, the receiver is waiting.
    consensus.runtime().spawn(async {}).await.unwrap();
    let threads = client_threads(1);
    run_on(&threads, async move {
        for number in 0..100 {
            let queue = queue.clone();
            tokio::spawn(async move {
                queue.push(number);
                // Give the receiver a chance to run, in case this push has woken it too early.
                thread::yield_now();
            });
        }
    })
    .await;
    assert_eq!(batch.await.unwrap().len(), 100);
}

#[tokio::test]
async fn a_client_thread_can_block_until_the_receiver_has_an_item() {
    let queue = Arc::new(Queue::default());
    let consensus = TaskThread::consensus().unwrap();
    let (receiver, (sender, until_received)) = (queue.clone(), mpsc::channel());
    let receive = async move { sender.send(receiver.receive_all().await) };
    consensus.runtime().spawn(receive);
    // Tasks run in order: when the empty task below has run, the receiver is waiting.
    consensus.runtime().spawn(async {}).await.unwrap();
    let items = run_on(&client_threads(1), async move {
        queue.push_and_wake(7);
        until_received.recv_timeout(Duration::from_secs(60))
    })
    .await;
    assert_eq!(items.unwrap(), [7]);
}

#[tokio::test]
async fn a_pool_does_not_wait_for_another_one() {
    let [scans, readers] = ["scan", "reader"].map(|name| Pool::new(name, 1).unwrap());
    let (resume, until_resumed) = mpsc::channel::<()>();
    let scan = scans.run(move || until_resumed.recv());
    let name = readers.run(|| thread::current().name().map(str::to_owned));
    assert_eq!(name.await.unwrap().as_deref(), Some("reader"));
    resume.send(()).unwrap();
    scan.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stream_that_is_no_longer_polled_does_not_keep_a_lock() {
    let lock = Arc::new(Mutex::new(()));
    let guard = lock.lock().await;
    let same_lock = lock.clone();
    let stream = pin!(run_in_own_task(async move { drop(same_lock.lock().await) }));
    let polled = stream.poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending());
    // Tasks run in order: when the first empty task below has run, the stream's work is waiting for the lock.
    // When the second one has run, the work has got the lock and has released it.
    tokio::spawn(async {}).await.unwrap();
    drop(guard);
    tokio::spawn(async {}).await.unwrap();
    assert!(lock.try_lock().is_ok());
}

#[tokio::test]
async fn only_the_consensus_thread_has_a_higher_priority() {
    use rustix::process::{getpriority_process, setpriority_process};

    let niceness = || getpriority_process(None).unwrap();
    let normal = niceness();
    let may_raise = std::thread::spawn(move || setpriority_process(None, normal - 10).is_ok());
    let may_raise = may_raise.join().unwrap();
    let consensus = TaskThread::consensus().unwrap();
    let nice_values = consensus.runtime().spawn(async move {
        let pool = Pool::new("pool", 1).unwrap();
        let in_pool = pool.run(niceness).await.unwrap();
        let blocking = tokio::task::spawn_blocking(niceness).await.unwrap();
        (niceness(), in_pool, blocking)
    });
    let consensus_niceness = if may_raise {
        (normal - 10).max(-20)
    } else {
        normal
    };
    assert_eq!(
        nice_values.await.unwrap(),
        (consensus_niceness, normal, normal)
    );
}
