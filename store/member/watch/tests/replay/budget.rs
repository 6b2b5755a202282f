//! When many clients do not read their events, the memory for all these clients together must stay limited.

use std::time::Duration;

use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use prost::Message;

use crate::support::{Client, Harness, all_from, options};

const CLIENTS: usize = 150;
const REVISIONS: i64 = 100;
const VALUE_BYTES: usize = 10_000;
const BUDGET_BYTES: usize = 16 << 20;
/// Bytes that a stream may collect when the budget is used up: 16 KiB, plus the revision that
/// takes the batch over 16 KiB.
const STREAM_BYTES_MAX: usize = (16 << 10) + 2 * VALUE_BYTES;

#[tokio::test]
async fn slow_clients_share_one_memory_limit() {
    let mut harness = Harness::new(mainstay_watch::Options {
        pending_bytes_max: BUDGET_BYTES,
        ..options()
    });
    let value = "v".repeat(VALUE_BYTES);
    for _ in 0..REVISIONS {
        harness.write(&[("k", Some(&value))]);
    }
    let mut clients: Vec<_> = (0..CLIENTS).map(|_| Client::new(&harness)).collect();
    let mut held_frames = Vec::new();
    for client in &mut clients {
        client.create(all_from(2)).await;
        assert!(client.next().await.created);
        // Taken from the stream, but not received by the client yet.
        held_frames.push(client.stream.next().await.expect("events"));
    }
    let bytes: usize = held_frames
        .iter()
        .map(|frame| frame.bytes.len() + frame.rest)
        .sum();
    assert!(
        bytes <= BUDGET_BYTES + CLIENTS * STREAM_BYTES_MAX,
        "the streams hold {bytes} bytes, more than the limit"
    );
    assert!(harness.hub.stats().pending_bytes > 0);

    for (client, frame) in clients.iter_mut().zip(held_frames) {
        let mut whole = frame.bytes.to_vec();
        if frame.rest > 0 {
            whole.extend(client.stream.next_whole().await.expect("the rest"));
        }
        let mut events = WatchResponse::decode(&whole[..])
            .expect("a response")
            .events;
        while events.len() < REVISIONS as usize {
            events.extend(client.next().await.events);
        }
        let revisions = events.iter().filter_map(|event| event.kv.as_ref());
        assert!(revisions.map(|kv| kv.mod_revision).eq(2..2 + REVISIONS));
        assert!(client.next_within(Duration::from_millis(1)).await.is_none());
    }
    assert_eq!(harness.hub.stats().pending_bytes, 0);
}

#[tokio::test]
async fn a_large_revision_needs_no_room_and_each_watch_gets_its_own_events() {
    let mut harness = Harness::new(mainstay_watch::Options {
        room_bytes_max: 1 << 20,
        ..options()
    });
    let names = Vec::from_iter((0..20_000).map(|number| format!("k{:05}", number * 7 % 20_000)));
    harness.commit(&[names
        .iter()
        .map(|name| (name.as_str(), Some("value")))
        .collect()]);
    let mut stopped = Client::new(&harness);
    stopped.create(all_from(2)).await;
    assert!(stopped.next().await.created);
    let frame = stopped.stream.next().await.expect("events");
    assert!(frame.rest > 0 && !harness.hub.is_full());

    for (from, end) in [("k", "l"), ("k00100", "k00200"), ("k19999", "l")] {
        let mut client = Client::new(&harness);
        client
            .create(WatchCreateRequest {
                key: from.into(),
                range_end: end.into(),
                ..all_from(2)
            })
            .await;
        assert!(client.next().await.created);
        let keys = client
            .next()
            .await
            .events
            .into_iter()
            .flat_map(|event| event.kv)
            .map(|kv| kv.key);
        assert!(
            keys.eq(names
                .iter()
                .filter(|name| (from..end).contains(&name.as_str())))
        );
    }
}

#[tokio::test]
async fn a_store_has_its_share_while_stopped_clients_of_others_fill_the_room() {
    let options = mainstay_watch::Options {
        room_bytes_max: 1 << 20,
        ..options()
    };
    let mut other = Harness::new(options.clone());
    let long = "v".repeat(900_000);
    other.write(&[("k", Some(&long)), ("k", Some(&long))]);
    let mut stopped = Client::new(&other);
    stopped
        .create(WatchCreateRequest {
            prev_kv: true,
            ..all_from(3)
        })
        .await;
    assert!(stopped.next().await.created);
    let head = stopped.stream.next().await.expect("a frame");
    assert!(head.bytes.len() < 100 && head.rest > 1_800_000);
    let _unsent = stopped.stream.next().await;
    assert!(other.hub.is_full());

    let mut own = Harness::new(options);
    let value = "v".repeat(20_000);
    own.write(&[("k", Some(value.as_str())); 100]);
    let mut client = Client::new(&own);
    client
        .create(WatchCreateRequest {
            prev_kv: true,
            ..all_from(2)
        })
        .await;
    let mut events = 0;
    while events < 100 {
        events += client.next().await.events.len();
    }
    own.write(&[("k", Some(&value))]);
    assert_eq!(client.next().await.events.len(), 1);
}
