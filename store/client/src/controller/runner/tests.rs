//! Tests of the controller's loop. Each test sends the messages of the sources, and decides when each reconcile ends.

use futures::stream::select_all;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Code;

use super::*;

/// The name of a started reconcile, and the sender that ends it.
type StartedReconcile = (String, oneshot::Sender<Action>);

struct TestRun {
    sources: Vec<mpsc::UnboundedSender<SourceMessage>>,
    started: mpsc::UnboundedReceiver<StartedReconcile>,
    stop: Option<oneshot::Sender<()>>,
    task: tokio::task::JoinHandle<Result<(), Error>>,
}

fn start(sources: usize, concurrency: usize, grace: Duration) -> TestRun {
    let (senders, receivers): (_, Vec<_>) = (0..sources).map(|_| mpsc::unbounded_channel()).unzip();
    let (report_start, started) = mpsc::unbounded_channel::<StartedReconcile>();
    let (stop, stopped) = oneshot::channel();
    let task = tokio::spawn(async move {
        let runner = Runner {
            concurrency,
            grace,
            ..Runner::default()
        };
        let triggers = select_all(receivers.into_iter().map(UnboundedReceiverStream::new));
        let reconcile = |name: String| {
            let (end, action) = oneshot::channel();
            report_start.send((name, end)).unwrap();
            async move { action.await.unwrap() }
        };
        let stop = async move { stopped.await.unwrap_or(()) };
        runner
            .run(triggers, sources, Vec::new, reconcile, stop)
            .await
    });
    TestRun {
        sources: senders,
        started,
        stop: Some(stop),
        task,
    }
}

impl TestRun {
    fn trigger(&self, source: usize, names: &[&str]) {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        self.sources[source]
            .send(SourceMessage::Names(names))
            .unwrap();
    }

    fn send_synced(&self, source: usize) {
        self.sources[source]
            .send(SourceMessage::Synced(source))
            .unwrap();
    }

    async fn next_started(&mut self) -> StartedReconcile {
        self.started.recv().await.unwrap()
    }
}

#[tokio::test]
async fn nothing_is_reconciled_before_all_sources_are_synced() {
    let mut run = start(2, 8, Duration::ZERO);
    run.trigger(0, &["a"]);
    run.send_synced(0);
    // The second source is not synced, so "a" must not have started.
    tokio::task::yield_now().await;
    assert!(run.started.try_recv().is_err());
    run.trigger(1, &["b"]);
    run.send_synced(1);
    let (first, _) = run.next_started().await;
    let (second, _) = run.next_started().await;
    let mut names = [first, second];
    names.sort();
    assert_eq!(names, ["a", "b"]);
}

#[tokio::test]
async fn an_object_is_not_reconciled_twice_at_the_same_time() {
    let mut run = start(1, 8, Duration::ZERO);
    run.send_synced(0);
    run.trigger(0, &["a"]);
    let (_, end_first) = run.next_started().await;
    run.trigger(0, &["a", "b"]);
    let (other, _end) = run.next_started().await;
    assert_eq!(other, "b", "\"a\" must not start again while it runs");
    end_first.send(Action::AwaitChange).unwrap();
    assert_eq!(run.next_started().await.0, "a");
}

#[tokio::test]
async fn the_number_of_running_reconciles_is_limited() {
    let mut run = start(1, 2, Duration::ZERO);
    run.send_synced(0);
    run.trigger(0, &["a", "b", "c"]);
    let (_, end_first) = run.next_started().await;
    let (_, _end_second) = run.next_started().await;
    // Give the loop one more trigger, so that it runs again.
    run.trigger(0, &["a"]);
    tokio::task::yield_now().await;
    assert!(run.started.try_recv().is_err());
    end_first.send(Action::AwaitChange).unwrap();
    assert_eq!(run.next_started().await.0, "c");
}

#[tokio::test]
async fn a_failing_object_is_retried_and_does_not_block_others() {
    let mut run = start(1, 8, Duration::ZERO);
    run.send_synced(0);
    run.trigger(0, &["bad"]);
    for _ in 0..3 {
        let (name, end) = run.next_started().await;
        assert_eq!(name, "bad");
        end.send(Action::BackOff).unwrap();
    }
    run.trigger(0, &["good"]);
    let mut seen = Vec::new();
    while !seen.contains(&"good".to_owned()) {
        let (name, end) = run.next_started().await;
        seen.push(name);
        end.send(Action::BackOff).unwrap();
    }
}

#[tokio::test]
async fn a_shutdown_waits_for_running_reconciles_and_starts_no_new_ones() {
    let mut run = start(1, 1, Duration::from_secs(60));
    run.send_synced(0);
    run.trigger(0, &["a", "b"]);
    let (_, end) = run.next_started().await;
    run.stop.take().unwrap().send(()).unwrap();
    tokio::task::yield_now().await;
    assert!(!run.task.is_finished());
    end.send(Action::AwaitChange).unwrap();
    run.task.await.unwrap().unwrap();
    assert!(
        run.started.recv().await.is_none(),
        "\"b\" must not start after the shutdown has begun"
    );
}

#[tokio::test]
async fn a_shutdown_cancels_a_reconcile_that_does_not_finish() {
    let mut run = start(1, 1, Duration::from_millis(1));
    run.send_synced(0);
    run.trigger(0, &["a"]);
    let (_, _end) = run.next_started().await;
    run.stop.take().unwrap().send(()).unwrap();
    run.task.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_cancelled_run_resets_its_metrics() {
    let metrics = Metrics::default();
    let is_leading = || {
        let (mut registry, mut text) = (Registry::default(), String::new());
        metrics.register(&mut registry);
        encode(&mut text, &registry).unwrap();
        text.contains("\nleading 1\n")
    };
    let runner = Runner {
        metrics: metrics.clone(),
        ..Runner::default()
    };
    let reconcile = |_| std::future::ready(Action::AwaitChange);
    let mut run = Box::pin(runner.run(
        futures::stream::pending(),
        1,
        Vec::new,
        reconcile,
        std::future::pending(),
    ));
    assert!((&mut run).now_or_never().is_none());
    assert!(is_leading());
    drop(run);
    assert!(!is_leading());
}

#[tokio::test]
async fn a_failed_source_ends_the_controller() {
    let run = start(1, 1, Duration::ZERO);
    let denied = Error::Refused {
        call: "Range",
        code: Code::PermissionDenied,
        message: "permission denied".to_owned(),
    };
    run.sources[0].send(SourceMessage::Failed(denied)).unwrap();
    let error = run.task.await.unwrap().unwrap_err();
    assert_eq!(error.code(), Some(Code::PermissionDenied));
}
