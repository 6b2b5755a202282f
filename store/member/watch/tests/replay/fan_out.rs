//! Sends the events of one key to ten thousand watches. The cost of publishing must not depend on
//! the number of watches.

use std::time::{Duration, Instant};

use crate::support::{Client, Harness, key, options, revision};

const STREAMS: usize = 100;
const WATCHES_PER_STREAM: usize = 100;

#[tokio::test]
async fn publishing_costs_one_match_per_stream_not_per_watch() {
    let mut harness = Harness::new(options());
    let mut clients = Vec::new();
    for _ in 0..STREAMS {
        let mut client = Client::new(&harness);
        for _ in 0..WATCHES_PER_STREAM {
            client.create(key("k")).await;
            assert!(client.next().await.created);
        }
        clients.push(client);
    }
    assert_eq!(
        harness.hub.stats().watchers,
        (STREAMS * WATCHES_PER_STREAM) as u64
    );
    // Only the fastest round counts, because other work on the machine can delay any round.
    let mut publish_time = Duration::MAX;
    let mut pull_time = Duration::MAX;
    let rounds = 20;
    for _ in 0..rounds {
        let begin = Instant::now();
        harness.write(&[("k", Some("value"))]);
        publish_time = publish_time.min(begin.elapsed());
        let begin = Instant::now();
        for client in &mut clients {
            for _ in 0..WATCHES_PER_STREAM {
                assert_eq!(client.next().await.events.len(), 1);
            }
        }
        pull_time = pull_time.min(begin.elapsed());
    }
    let events = (rounds * STREAMS * WATCHES_PER_STREAM) as u32;
    println!(
        "{publish_time:?} to commit and publish one write, {:?} to pull one event",
        pull_time / (STREAMS * WATCHES_PER_STREAM) as u32
    );
    assert_eq!(harness.hub.stats().events_total, u64::from(events));
    // Compare two durations of the same run: if publishing did work for each of the ten thousand
    // watches, it would take about as long as pulling ten thousand responses.
    assert!(
        publish_time * 2 < pull_time,
        "publishing took {publish_time:?}, pulling took {pull_time:?}"
    );
}

#[tokio::test]
async fn live_watches_get_one_revision_in_each_response_in_the_order_of_revisions() {
    let mut harness = Harness::new(options());
    let mut client = Client::new(&harness);
    for name in ["a", "b"] {
        client.create(key(name)).await;
        assert!(client.next().await.created);
    }
    let keys = ["a", "a", "b", "a", "b", "b"];
    let last = harness.commit(&keys.map(|name| vec![(name, Some("value"))]));
    for (name, expected) in keys.into_iter().zip(last - 5..) {
        let response = client.next().await;
        let found = (
            response.watch_id,
            revision(&response),
            response.events.len(),
        );
        assert_eq!(found, (i64::from(name == "b"), expected, 1));
    }
}

#[tokio::test]
async fn only_a_burst_for_many_watches_of_one_key_is_merged() {
    // Watches of the key, other watches, revisions, and the events in each response.
    for (watches, others, revisions, expected) in [
        (1, 0, 500, 1),
        (1, 500, 50, 1),
        (63, 1, 50, 1),
        (100, 0, 10, 1),
        (100, 0, 11, 11),
    ] {
        let mut harness = Harness::new(options());
        let mut client = Client::new(&harness);
        for name in [vec!["k"; watches], vec!["other"; others]].concat() {
            client.create(key(name)).await;
            assert!(client.next().await.created);
        }
        harness.commit(&vec![vec![("k", Some("value"))]; revisions]);
        for _ in 0..watches * revisions / expected {
            let response = client.next().await;
            assert_eq!(response.events.len(), expected, "{watches}, {revisions}");
            let last = response.events.last().unwrap().kv.as_ref().unwrap();
            assert_eq!(revision(&response), last.mod_revision);
        }
    }
}
