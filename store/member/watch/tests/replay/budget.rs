//! When many clients do not read their events, the memory for all these clients together must stay limited.

use std::cell::RefCell;
use std::time::Duration;

use mainstay_admission::memory::{Account, Memory};
use mainstay_admission::{Owner, Rank};
use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use mainstay_watch::Frame;
use prost::Message;
use tokio::time::timeout;

use crate::support::{Client, Harness, all_from, options};

const CLIENTS: usize = 150;
const REVISIONS: i64 = 100;
const VALUE_BYTES: usize = 10_000;
const LIMIT: usize = 16 << 20;

#[tokio::test]
async fn slow_clients_share_one_memory_limit() {
    let mut harness = Harness::new(mainstay_watch::Options {
        memory: Memory::new(LIMIT),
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
    let bytes = harness.hub.unsent_bytes();
    assert!(
        (1..LIMIT / 2).contains(&bytes),
        "the streams hold {bytes} bytes"
    );

    for (client, frame) in clients.iter_mut().zip(held_frames) {
        let (mut whole, rest) = (frame.bytes.to_vec(), frame.rest);
        drop(frame);
        if rest > 0 {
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
        memory: Memory::new(4 << 20),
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

/// Reads a whole response. `between` runs after each frame.
async fn read_response(client: &mut Client, begun: Frame, between: impl Fn()) -> WatchResponse {
    let (mut whole, mut rest) = (begun.bytes.to_vec(), begun.rest);
    drop(begun);
    while rest > 0 {
        between();
        let frame = client.stream.next().await.expect("a frame");
        assert_eq!(frame.bytes.len() + frame.rest, rest);
        whole.extend(frame.bytes);
        rest = frame.rest;
    }
    WatchResponse::decode(&whole[..]).expect("a response")
}

#[tokio::test]
async fn slow_clients_give_their_events_back_and_still_get_all_of_them() {
    const SLOW: usize = 12;
    for (is_live, prev_kv, fragment) in [
        (true, false, false),
        (true, true, true),
        (false, false, true),
        (false, true, false),
    ] {
        let memory = Memory::new(32 << 20);
        let mut harness = Harness::new(mainstay_watch::Options {
            memory: memory.clone(),
            ..options()
        });
        let value = |number: usize, letter: char| format!("{number}{letter}").repeat(100_000);
        let mut slow = Vec::new();
        for number in 0..SLOW {
            let key = format!("k{number}");
            harness.write(&[(&key, Some(&value(number, 'a')))]);
            let create = WatchCreateRequest {
                key: key.clone().into(),
                start_revision: harness.hub.published() + 1,
                prev_kv,
                fragment,
                ..Default::default()
            };
            let mut client = Client::new(&harness);
            let write = |harness: &mut Harness| harness.write(&[(&key, Some(&value(number, 'b')))]);
            if !is_live {
                write(&mut harness);
            }
            client.create(create).await;
            assert!(client.next().await.created);
            if is_live {
                write(&mut harness);
            }
            let begun = client.stream.next().await.expect("a frame");
            slow.push((client, begun));
        }
        assert!(harness.hub.unsent_bytes() > SLOW * 200_000);

        // This waiter never fits, so the memory stays needed.
        let other = Account::new(&memory, Owner::Host);
        let mut waiter = std::pin::pin!(other.take(1 << 30, Rank::First));
        assert!(timeout(Duration::ZERO, &mut waiter).await.is_err());
        let reclaim = || (0..5).for_each(|_| memory.reclaim());
        reclaim();
        assert!(harness.hub.unsent_bytes() < SLOW * 100_000);

        for (number, (mut client, begun)) in slow.into_iter().enumerate() {
            let events = read_response(&mut client, begun, reclaim).await.events;
            let [event] = &events[..] else {
                panic!("{} events", events.len());
            };
            assert!(event.kv.as_ref().unwrap().value == value(number, 'b'));
            let previous = event.prev_kv.as_ref().map(|kv| kv.value.clone());
            assert!(previous == prev_kv.then(|| value(number, 'a').into()));
        }
        assert_eq!(harness.hub.unsent_bytes(), 0);
    }
}

/// With short slices, each event would be read hundreds of times, and other streams would wait for these reads.
#[tokio::test]
async fn a_slow_stream_keeps_a_whole_slice_also_without_resident_memory() {
    let memory = Memory::new(16 << 20);
    let mut harness = Harness::new(mainstay_watch::Options {
        memory: memory.clone(),
        ..options()
    });
    let mut client = Client::new(&harness);
    client.create(all_from(0)).await;
    assert!(client.next().await.created);
    let value = "v".repeat(900_000);
    harness.write(&[("k", Some(&value))]);
    let begun = client.stream.next().await.expect("a frame");
    let other = Account::new(&memory, Owner::Host);
    let mut resident = other.grant();
    while resident.try_set_aside(resident.bytes() + 4096) {}
    let mut waiter = std::pin::pin!(other.take(1 << 30, Rank::First));
    assert!(timeout(Duration::ZERO, &mut waiter).await.is_err());
    (0..5).for_each(|_| memory.reclaim());

    let held = RefCell::new(Vec::new());
    let observe = || held.borrow_mut().push(harness.hub.unsent_bytes());
    let events = read_response(&mut client, begun, observe).await.events;
    assert!(events[0].kv.as_ref().unwrap().value == value);
    let usual = held.borrow()[held.borrow().len() / 2];
    assert!((60_000..100_000).contains(&usual), "{held:?}");
}

#[tokio::test]
async fn streams_that_stop_while_memory_is_short_hold_no_frames_and_outlive_a_compaction() {
    let memory = Memory::new(16 << 20);
    let mut harness = Harness::new(mainstay_watch::Options {
        memory: memory.clone(),
        ..options()
    });
    let mut clients: Vec<_> = (0..CLIENTS).map(|_| Client::new(&harness)).collect();
    for client in &mut clients {
        client.create(all_from(0)).await;
        assert!(client.next().await.created);
    }
    let value = "v".repeat(200_000);
    harness.write(&[("k", Some(&value))]);
    let other = Account::new(&memory, Owner::Host);
    let mut taken = other.grant();
    assert!(taken.try_resize(memory.plan().transit / 2));
    let mut frames = Vec::new();
    for client in &mut clients {
        frames.push(client.stream.next().await.expect("a frame"));
        assert!(timeout(Duration::ZERO, client.stream.next()).await.is_err());
    }
    assert!(harness.hub.unsent_bytes() < 2 * value.len());

    harness.write(&[("k", Some("later"))]);
    harness.compact(harness.hub.published());
    let mut waiter = std::pin::pin!(other.take(1 << 30, Rank::First));
    assert!(timeout(Duration::ZERO, &mut waiter).await.is_err());
    (0..5).for_each(|_| memory.reclaim());
    for (client, frame) in clients.iter_mut().zip(frames) {
        let events = read_response(client, frame, || ()).await.events;
        assert!(events[0].kv.as_ref().unwrap().value == value);
    }
}

#[tokio::test]
async fn watches_are_refused_when_they_fill_the_memory_and_accepted_when_one_ends() {
    let harness = Harness::new(mainstay_watch::Options {
        memory: Memory::new(1 << 20),
        ..options()
    });
    let mut client = Client::new(&harness);
    let mut created = 0;
    let refusal = loop {
        client.create(all_from(0)).await;
        match client.next().await {
            response if response.canceled => break response,
            _ => created += 1,
        }
    };
    assert_eq!(refusal.cancel_reason, "no memory");
    assert!((300..600).contains(&created), "{created}");
    client.control.cancel(0).await.unwrap();
    assert!(client.next().await.canceled);
    client.create(all_from(0)).await;
    assert!(!client.next().await.canceled);
    drop(client);
    assert_eq!(harness.hub.watch_bytes(), 0);
}
