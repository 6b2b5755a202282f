//! Previous records cost memory only for watched keys, and only for one response at a time.

use mainstay_mvcc::Change;
use mainstay_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use prost::Message;

use crate::support::{Client, Harness, all_from, key, options, range};

const KEYS: usize = 80;
const VALUE_BYTES: usize = 256 << 10;
/// What gRPC clients accept by default. All values together are five times as large.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

fn name(number: usize) -> String {
    format!("k{number:03}")
}

fn value(number: usize) -> String {
    name(number).repeat(VALUE_BYTES / 4)
}

fn filled() -> Harness {
    let mut harness = Harness::new(options());
    for number in 0..KEYS {
        harness.write(&[(&name(number), Some(&value(number)))]);
    }
    harness
}

async fn watch_prev(harness: &Harness, request: WatchCreateRequest) -> Client {
    let mut client = Client::new(harness);
    let request = WatchCreateRequest {
        prev_kv: true,
        ..request
    };
    client.create(request).await;
    assert!(client.next().await.created);
    client
}

/// Deletes all keys in one revision, but does not publish the changes.
fn delete_all(harness: &mut Harness) -> (i64, Vec<Change>) {
    harness.writer.set_want_prev(harness.hub.wants_prev());
    let mut batch = harness.writer.begin();
    let mut mutation = batch.mutate();
    mutation.delete_range(b"k", b"l", false).expect("a delete");
    let revision = mutation.finish();
    (revision, batch.commit("".into()).expect("a commit"))
}

fn prev_bytes(changes: &[Change]) -> usize {
    let read = changes.iter().filter_map(|change| change.prev.as_ref());
    read.map(|prev| prev.value.len()).sum()
}

/// Reads the deletes of these keys and checks their previous values.
async fn deletes(client: &mut Client, numbers: std::ops::Range<usize>) -> Vec<WatchResponse> {
    let (mut responses, mut expected) = (Vec::new(), numbers.peekable());
    while expected.peek().is_some() {
        let response = client.next().await;
        for event in &response.events {
            let number = expected.next().expect("no further event");
            let prev = event.prev_kv.as_ref().expect("a previous record");
            assert!(prev.key == name(number) && prev.value == value(number));
        }
        responses.push(response);
    }
    responses
}

fn largest(responses: &[WatchResponse]) -> usize {
    let sizes = responses.iter().map(Message::encoded_len);
    sizes.max().expect("a response")
}

#[tokio::test]
async fn a_delete_reads_only_the_values_that_are_watched_with_prev_kv() {
    let mut harness = filled();
    let _unrelated = watch_prev(&harness, key("other")).await;
    let mut inside = watch_prev(&harness, key(&name(7))).await;
    // Of three watches of the same keys, one is cancelled, one ends with its stream, and one does not
    // want previous records.
    let mut cancelled = watch_prev(&harness, range("k", "l")).await;
    drop(watch_prev(&harness, range("k", "l")).await);
    cancelled.control.cancel(0).await.expect("an open stream");
    assert!(cancelled.next().await.canceled);
    cancelled.create(range("k", "l")).await;
    assert!(cancelled.next().await.created);

    let (revision, changes) = delete_all(&mut harness);
    assert_eq!(prev_bytes(&changes), VALUE_BYTES);
    harness.hub.publish(revision, changes);
    deletes(&mut inside, 7..8).await;
}

#[tokio::test]
async fn a_watch_that_starts_between_the_write_and_the_event_gets_previous_records() {
    let mut harness = filled();
    let (revision, changes) = delete_all(&mut harness);
    assert_eq!(prev_bytes(&changes), 0);
    let mut client = watch_prev(&harness, range(&name(3), &name(6))).await;
    harness.hub.publish(revision, changes);
    assert_eq!(deletes(&mut client, 3..6).await.len(), 1);
    assert_eq!(harness.hub.stats().pending_events, 0);
}

#[tokio::test]
async fn a_large_revision_is_read_fragment_by_fragment_or_sent_whole() {
    let mut harness = filled();
    let fragments = WatchCreateRequest {
        fragment: true,
        ..range("k", "l")
    };
    let mut in_fragments = watch_prev(&harness, fragments).await;
    let mut whole = watch_prev(&harness, range("k", "l")).await;
    let (revision, changes) = delete_all(&mut harness);
    assert!(prev_bytes(&changes) <= 16 << 20);
    harness.hub.publish(revision, changes);

    let responses = deletes(&mut in_fragments, 0..KEYS).await;
    assert!(largest(&responses) < options().fragment_bytes_max);
    let (last, others) = responses.split_last().expect("a response");
    assert!(!last.fragment && others.iter().all(|response| response.fragment));
    assert_eq!(deletes(&mut whole, 0..KEYS).await.len(), 1);
}

#[tokio::test]
async fn a_watch_from_the_past_reads_previous_records_response_by_response() {
    let mut harness = filled();
    let first_delete = harness.store.revision() + 1;
    for number in 0..KEYS {
        harness.write(&[(&name(number), None)]);
    }
    let mut client = watch_prev(&harness, all_from(first_delete)).await;
    let responses = deletes(&mut client, 0..KEYS).await;
    assert!(largest(&responses) < RESPONSE_BYTES_MAX);
    assert!(responses.iter().all(|response| !response.fragment));
}

#[tokio::test]
async fn a_watch_continues_after_a_revision_that_is_too_large_to_share() {
    let mut harness = Harness::new(options());
    let names: Vec<_> = (0..KEYS)
        .map(|number| (name(number), value(number)))
        .collect();
    let puts = names.iter().map(|(key, value)| (&**key, Some(&**value)));
    harness.write(&[(&name(5), Some("before"))]);
    harness.commit(&[puts.collect()]);
    let last = harness.long_delete("k", "l");
    let request = WatchCreateRequest {
        start_revision: 2,
        ..key(&name(5))
    };
    let mut client = watch_prev(&harness, request).await;
    let mut seen = Vec::new();
    while seen.len() < 3 {
        for event in client.next().await.events {
            let revision = event.kv.expect("a record").mod_revision;
            seen.push((revision, event.prev_kv.map(|prev| prev.value.len())));
        }
    }
    assert_eq!(seen, [(2, None), (3, Some(6)), (last, Some(VALUE_BYTES))]);
}

#[tokio::test]
async fn both_changes_of_a_key_in_one_revision_have_the_same_previous_record() {
    let mut harness = Harness::new(options());
    harness.write(&[("k", Some("old"))]);
    let mut client = watch_prev(&harness, key("k")).await;
    harness.commit(&[vec![("k", Some("new")), ("k", None)]]);
    let events = client.next().await.events.into_iter();
    let values: Vec<_> = events.filter_map(|it| Some(it.prev_kv?.value)).collect();
    assert_eq!(values, ["old", "old"]);
}
