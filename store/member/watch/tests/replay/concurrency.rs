//! Streams run on several threads while another thread commits. No event may be lost, duplicated or
//! out of order.

use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use mainstay_watch::{Hub, Stream, StreamControl};
use prost::Message;

use crate::support::{Harness, all_from, options, revision};

const COMMITS: i64 = 2000;
/// The revision of the first write to an empty store.
const FIRST: i64 = 2;
/// The last revision. The commits write 1, 2, 3, 1, 2, 3, ... revisions. The value is computed in
/// advance, because a stream may see the last event before the publisher could tell it which
/// revision is the last.
const LAST: i64 = FIRST - 1 + COMMITS / 3 * 6 + (COMMITS % 3) * (COMMITS % 3 + 1) / 2;
const STREAMS: u64 = 6;
/// Number of responses after which a stream replaces its watch with a new one.
const RESPONSES_PER_WATCH: u32 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_lose_no_events_during_concurrent_commits() {
    let mut options = options();
    // So small that the ring often no longer has what a stream needs.
    options.ring_bytes_max = 6000;
    let mut harness = Harness::new(options);
    let hub = harness.hub.clone();
    let streams: Vec<_> = (0..STREAMS)
        .map(|seed| tokio::spawn(follow(hub.clone(), seed)))
        .collect();
    let publisher = std::thread::spawn(move || {
        let mut revision = 0;
        for commit in 0..COMMITS {
            let writes = [("a", Some("1")), ("b", Some("2")), ("c", Some("3"))];
            let count = 1 + (commit % 3) as usize;
            revision = harness.write(writes.get(..count).unwrap_or(&writes));
        }
        assert_eq!(revision, LAST);
        harness
    });
    for stream in streams {
        stream.await.expect("the stream got all events in order");
    }
    let harness = publisher.join().expect("the publisher");
    let stats = harness.hub.stats();
    assert_eq!(
        (stats.streams, stats.watchers, stats.slow_watchers),
        (0, 0, 0)
    );
    assert_eq!(stats.pending_events, 0);
}

/// Watches all keys until the last event. Sometimes it replaces its watch with one that begins now or
/// in the past.
async fn follow(hub: Hub, seed: u64) {
    let (control, mut stream) = hub.open_stream();
    for round in seed.. {
        if watch_for_a_while(&control, &mut stream, round).await {
            return;
        }
        control
            .cancel(watch_id(round))
            .await
            .expect("an open stream");
        while !response(&mut stream).await.canceled {}
    }
}

fn watch_id(round: u64) -> i64 {
    1 + round as i64
}

async fn response(stream: &mut Stream) -> WatchResponse {
    let frame = stream.next_whole().await.expect("an open stream");
    WatchResponse::decode(frame).expect("a response")
}

/// Returns true when the last event has arrived.
async fn watch_for_a_while(control: &StreamControl, stream: &mut Stream, round: u64) -> bool {
    // Half of the watches begin in the past. A third of the watches need previous records.
    let from_now = round.is_multiple_of(2);
    let start_revision = match from_now {
        true => 0,
        false => FIRST + (round as i64 * 37) % 500,
    };
    let prev_kv = round.is_multiple_of(3);
    let request = WatchCreateRequest {
        watch_id: watch_id(round),
        prev_kv,
        ..all_from(start_revision)
    };
    control.create(request).await.expect("an open stream");
    let (mut next_revision, mut responses_left) = (start_revision, RESPONSES_PER_WATCH);
    while responses_left > 0 {
        let response = response(stream).await;
        responses_left -= 1;
        // If all commits are published, this watch reads to the end. A new watch would start in the
        // past again and might never reach the end.
        if response.created && revision(&response) >= LAST {
            responses_left = u32::MAX;
        }
        assert_eq!(response.watch_id, watch_id(round));
        if response.created && from_now {
            next_revision = revision(&response) + 1;
        }
        for event in &response.events {
            let kv = event.kv.as_ref().expect("a record");
            assert_eq!(
                kv.mod_revision, next_revision,
                "an event is lost, duplicated or out of order"
            );
            assert_eq!(event.prev_kv.is_some(), prev_kv && kv.version > 1);
            next_revision += 1;
        }
        if next_revision > LAST {
            // If this is the `created` response, the watch began after the last event and gets nothing.
            // Then return false: the watch of the next round begins in the past.
            return !response.created;
        }
    }
    false
}
