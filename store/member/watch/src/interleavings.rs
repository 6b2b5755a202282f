//! Runs streams and publications on separate threads and tests many orders of their steps. If an event
//! is lost, the test fails with a deadlock, because no later event wakes the stream.

use std::{path::PathBuf, sync::Arc};

use bytes::Bytes;
use mainstay_mvcc::{Change, Store};
use mainstay_proto::{
    etcdserverpb::{WatchCreateRequest, WatchResponse},
    mvccpb::KeyValue,
};
use prost::Message;
use shuttle::{
    Config, Runner,
    future::block_on,
    scheduler::{PctScheduler, RandomScheduler},
    thread,
};

use crate::{CancelReasons, HeaderIds, Hub, Options, Stream, StreamControl, mailbox::MATCHES_MAX};

/// Number of interleavings that each of the two schedulers in [`explore`] tests.
const ORDERS: usize = 2_000;
/// Maximum number of preemptions in a run of `PctScheduler`.
const PREEMPTIONS: usize = 3;
/// Stack size in bytes. The store is opened and read on these stacks too.
const STACK_BYTES: usize = 1 << 20;
/// The revision of the first write to an empty store.
const FIRST: i64 = 2;
/// The last revision of [`Stores::full`].
const LAST_STORED: i64 = 6;

/// The stores that all test runs of a scenario share.
struct Stores {
    /// An empty store.
    empty: Store,
    /// A store with one put of the same key at each revision from [`FIRST`] to [`LAST_STORED`].
    full: Store,
    _dir: tempfile::TempDir,
}

/// Runs the scenario with two schedulers. The first chooses each step at random. The second preempts a thread only
/// at a few random points. `runs` is the number of runs for each scheduler.
fn explore(runs: usize, scenario: impl Fn(&Stores) + Send + Sync + 'static) {
    let dir = tempfile::tempdir().expect("a directory");
    let stores = Arc::new(Stores {
        empty: store(dir.path().join("empty"), FIRST - 1),
        full: store(dir.path().join("full"), LAST_STORED),
        _dir: dir,
    });
    // Streams create timers, but do not wait for them in these tests.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.expect("a runtime");
    let _entered = runtime.enter();
    let mut config = Config::new();
    config.stack_size = STACK_BYTES;
    let scenario = Arc::new(scenario);
    let (first_scenario, first_stores) = (scenario.clone(), stores.clone());
    Runner::new(RandomScheduler::new(runs), config.clone())
        .run(move || first_scenario(&first_stores));
    Runner::new(PctScheduler::new(PREEMPTIONS, runs), config).run(move || scenario(&stores));
}

fn store(dir: PathBuf, last: i64) -> Store {
    let options = mainstay_mvcc::Options {
        checkpoint: false,
        ..mainstay_mvcc::Options::new(dir)
    };
    let (store, mut writer) = Store::open(options).expect("a store");
    for _ in FIRST..=last {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        mutation.put(b"k", "v".into(), 0, false).expect("a put");
        mutation.finish();
        batch.commit(Bytes::new()).expect("a commit");
    }
    store
}

fn hub(stores: &Stores) -> Hub {
    let options = Options::new(
        Arc::new(HeaderIds::default),
        CancelReasons::default(),
        mainstay_admission::memory::Memory::unlimited(),
    );
    Hub::new(stores.empty.clone(), options)
}

/// Publishes the revisions as one commit.
fn publish(hub: &Hub, revisions: std::ops::RangeInclusive<i64>) {
    let last = *revisions.end();
    let change = |revision| Change {
        revision,
        sub: 0,
        delete: false,
        kv: KeyValue {
            key: "k".into(),
            value: "v".into(),
            mod_revision: revision,
            create_revision: FIRST,
            version: revision,
            lease: 0,
        },
        prev: None,
    };
    hub.publish(last, revisions.map(change).collect());
}

fn watch(hub: &Hub, start_revision: i64) -> (StreamControl, Stream) {
    let (control, stream) = hub.open_stream();
    let request = WatchCreateRequest {
        key: "k".into(),
        start_revision,
        ..WatchCreateRequest::default()
    };
    block_on(control.create(request)).expect("an open stream");
    (control, stream)
}

fn next(stream: &mut Stream) -> WatchResponse {
    let frame = block_on(stream.next_whole()).expect("an open stream");
    WatchResponse::decode(frame).expect("a response")
}

fn revision(response: &WatchResponse) -> i64 {
    response.header.as_ref().expect("a header").revision
}

/// Reads until the event of revision `last` arrives. Each event must arrive exactly once and in
/// order, beginning with `first`. If `first` is `None`, the events begin with the revision after the
/// creation of the watch.
fn read_to(stream: &mut Stream, first: Option<i64>, last: i64) {
    let created = next(stream);
    assert!(created.created, "{created:?}");
    let mut expected = first.unwrap_or(revision(&created) + 1);
    while expected <= last {
        for event in next(stream).events {
            let kv = event.kv.expect("a record");
            assert_eq!(
                kv.mod_revision, expected,
                "an event is lost, duplicated or out of order"
            );
            expected += 1;
        }
    }
}

#[test]
fn a_live_watch_gets_the_last_event() {
    explore(ORDERS, |stores| {
        let hub = hub(stores);
        let (_control, mut stream) = watch(&hub, 0);
        let publisher = thread::spawn(move || {
            for revision in FIRST..FIRST + 3 {
                publish(&hub, revision..=revision);
            }
        });
        read_to(&mut stream, None, FIRST + 2);
        publisher.join().expect("the publisher");
    });
}

#[test]
fn the_first_stream_gets_every_event_after_its_creation() {
    explore(ORDERS, |stores| {
        let hub = hub(stores);
        let publishing_hub = hub.clone();
        let publisher = thread::spawn(move || {
            for revision in FIRST..FIRST + 3 {
                publish(&publishing_hub, revision..=revision);
            }
        });
        let (_control, mut stream) = watch(&hub, 0);
        read_to(&mut stream, None, FIRST + 2);
        publisher.join().expect("the publisher");
    });
}

#[test]
fn a_watch_that_begins_in_the_past_gets_the_last_event() {
    explore(ORDERS, |stores| {
        let hub = hub(stores);
        // The store is empty, so the past event must come from the hub's ring buffer. The hub keeps
        // events there only while it has a stream, so open one.
        let _other = hub.open_stream();
        publish(&hub, FIRST..=FIRST);
        let (_control, mut stream) = watch(&hub, FIRST);
        let publisher = thread::spawn(move || {
            publish(&hub, FIRST + 1..=FIRST + 2);
            publish(&hub, FIRST + 3..=FIRST + 3);
        });
        read_to(&mut stream, Some(FIRST), FIRST + 3);
        publisher.join().expect("the publisher");
    });
}

#[test]
fn the_last_event_arrives_after_more_matches_than_the_mailbox_can_hold() {
    explore(ORDERS / 100, |stores| {
        let hub = hub(stores);
        let (_control, mut stream) = watch(&hub, 0);
        let last = FIRST + MATCHES_MAX as i64 + 2;
        let publisher = thread::spawn(move || {
            publish(&hub, FIRST..=last);
            publish(&hub, last + 1..=last + 1);
        });
        read_to(&mut stream, None, last + 1);
        publisher.join().expect("the publisher");
    });
}

#[test]
fn events_skipped_by_a_snapshot_are_read_from_its_store() {
    explore(ORDERS, |stores| {
        let hub = hub(stores);
        let (_control, mut stream) = watch(&hub, FIRST);
        let full = stores.full.clone();
        let installer = thread::spawn(move || hub.reset(full));
        read_to(&mut stream, Some(FIRST), LAST_STORED);
        installer.join().expect("the installer");
    });
}

#[test]
fn progress_comes_after_all_events_up_to_its_revision() {
    explore(ORDERS, |stores| {
        let hub = hub(stores);
        let (control, mut stream) = watch(&hub, 0);
        let mut seen = revision(&next(&mut stream));
        let publisher = thread::spawn(move || {
            publish(&hub, FIRST..=FIRST);
            publish(&hub, FIRST + 1..=FIRST + 1);
        });
        block_on(control.progress()).expect("an open stream");
        loop {
            let response = next(&mut stream);
            if response.events.is_empty() {
                assert!(
                    revision(&response) <= seen,
                    "the progress response overtook events"
                );
                break;
            }
            seen = revision(&response);
        }
        publisher.join().expect("the publisher");
    });
}

#[test]
fn closing_ends_every_stream() {
    explore(ORDERS, |stores| {
        let hub = hub(stores);
        let closing_hub = hub.clone();
        let closer = thread::spawn(move || closing_hub.close());
        let (_control, mut stream) = hub.open_stream();
        assert_eq!(block_on(stream.next_whole()), None);
        closer.join().expect("the closer");
    });
}
