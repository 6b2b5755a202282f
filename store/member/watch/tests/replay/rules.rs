//! etcd's rules for watch streams.

use std::time::Duration;

use mainstay_proto::etcdserverpb::{
    WatchCreateRequest, WatchResponse, watch_create_request::FilterType,
};

use crate::support::{Client, Harness, all_from, key, options, range, revision};

/// How long to wait before concluding that no response comes.
const NO_RESPONSE_TIME: Duration = Duration::from_millis(150);

fn keys(response: &WatchResponse) -> Vec<(String, i64)> {
    let key = |event: &mainstay_proto::mvccpb::Event| {
        let kv = event.kv.as_ref().expect("a key");
        (
            String::from_utf8_lossy(&kv.key).into_owned(),
            kv.mod_revision,
        )
    };
    response.events.iter().map(key).collect()
}

#[tokio::test]
async fn watch_ids_follow_etcds_rules() {
    let mut harness = Harness::new(options());
    let mut client = Client::new(&harness);
    harness.write(&[("a", Some("1"))]);
    client.create(key("a")).await;
    let created = client.next().await;
    assert_eq!(
        (created.watch_id, created.created, created.canceled),
        (0, true, false)
    );
    assert_eq!(revision(&created), 2);
    client
        .create(WatchCreateRequest {
            watch_id: 1,
            ..key("a")
        })
        .await;
    assert_eq!(client.next().await.watch_id, 1);
    client.create(key("a")).await;
    assert_eq!(client.next().await.watch_id, 2, "ids in use are skipped");

    client
        .create(WatchCreateRequest {
            watch_id: 1,
            ..key("a")
        })
        .await;
    let refusal = client.next().await;
    assert_eq!(
        (refusal.watch_id, refusal.created, refusal.canceled),
        (-1, true, true)
    );
    assert_eq!(refusal.cancel_reason, "duplicate");
    client.create(range("b", "a")).await;
    assert_eq!(client.next().await.cancel_reason, "empty");
    client.create(all_from(-1)).await;
    let refusal = client.next().await;
    assert_eq!(
        (refusal.cancel_reason.as_str(), refusal.compact_revision),
        ("compacted", 0)
    );
    client
        .control
        .refuse("not allowed".into())
        .await
        .expect("an open stream");
    let refusal = client.next().await;
    assert_eq!(
        (refusal.watch_id, refusal.cancel_reason.as_str()),
        (-1, "not allowed")
    );

    client.control.cancel(77).await.expect("an open stream");
    client.control.cancel(1).await.expect("an open stream");
    let canceled = client.next().await;
    assert_eq!(
        (canceled.watch_id, canceled.canceled, canceled.created),
        (1, true, false)
    );
    assert!(canceled.cancel_reason.is_empty());
    client
        .create(WatchCreateRequest {
            watch_id: 1,
            ..key("z")
        })
        .await;
    assert_eq!(
        client.next().await.watch_id,
        1,
        "a client may reuse a canceled id"
    );
    client.create(key("a")).await;
    assert_eq!(
        client.next().await.watch_id,
        3,
        "the server does not choose a used id again"
    );
    assert_eq!(harness.hub.stats().watchers, 4);
    drop(client);
    assert_eq!(
        (harness.hub.stats().watchers, harness.hub.stats().streams),
        (0, 0)
    );
}

#[tokio::test]
async fn events_come_in_order_with_their_revision() {
    let mut harness = Harness::new(options());
    let mut client = Client::new(&harness);
    client.create(range("a", "c")).await;
    assert!(client.next().await.created);
    harness.commit(&[vec![("b", Some("1")), ("a", Some("1")), ("c", Some("1"))]]);
    let response = client.next().await;
    assert_eq!(keys(&response), [("b".into(), 2), ("a".into(), 2)]);
    assert_eq!(revision(&response), 2);
    harness.write(&[("c", Some("2"))]);
    harness.write(&[("a", None), ("b", Some("2"))]);
    let response = client.next().await;
    assert_eq!(keys(&response), [("a".into(), 4)]);
    assert_eq!(response.events[0].r#type, 1);
    let response = client.next().await;
    assert_eq!(keys(&response), [("b".into(), 5)]);
    assert_eq!(revision(&response), 5);
    assert_eq!(client.next_within(NO_RESPONSE_TIME).await, None);
}

#[tokio::test]
async fn a_watch_can_begin_in_the_past_or_in_the_future() {
    let mut harness = Harness::new(options());
    for _ in 0..3 {
        harness.write(&[("a", Some("x"))]);
    }
    let mut client = Client::new(&harness);
    client.create(all_from(3)).await;
    client.create(all_from(7)).await;
    client.create(all_from(0)).await;
    for id in 0..3 {
        let created = client.next().await;
        assert_eq!(
            (created.watch_id, created.created, revision(&created)),
            (id, true, 4)
        );
    }
    let past = client.next().await;
    assert_eq!(
        (past.watch_id, keys(&past)),
        (0, vec![("a".into(), 3), ("a".into(), 4)])
    );
    assert_eq!(
        revision(&past),
        4,
        "responses of a slow watch have the current revision"
    );
    for at in 5..=7 {
        harness.write(&[("a", Some("x"))]);
        let mut responses = vec![client.next().await, client.next().await];
        if at == 7 {
            responses.push(client.next().await);
        }
        assert!(responses.iter().all(|r| keys(r) == [("a".into(), at)]));
        let mut ids: Vec<_> = responses.iter().map(|r| r.watch_id).collect();
        ids.sort_unstable();
        assert_eq!(ids, if at == 7 { vec![0, 1, 2] } else { vec![0, 2] });
    }
    assert_eq!(client.next_within(NO_RESPONSE_TIME).await, None);
}

#[tokio::test]
async fn a_watch_below_the_compact_revision_is_created_and_then_canceled() {
    let mut harness = Harness::new(options());
    for _ in 0..8 {
        harness.write(&[("a", Some("x"))]);
    }
    harness.compact(6);
    let mut client = Client::new(&harness);
    client.create(all_from(5)).await;
    let created = client.next().await;
    assert!(created.created && !created.canceled);
    let canceled = client.next().await;
    assert!(canceled.canceled && !canceled.created);
    assert_eq!((canceled.compact_revision, revision(&canceled)), (6, 0));
    assert!(canceled.cancel_reason.is_empty());
    client.create(all_from(6)).await;
    assert!(client.next().await.created);
    assert_eq!(
        keys(&client.next().await).len(),
        4,
        "the compact revision itself is kept"
    );
}

#[tokio::test]
async fn a_progress_request_needs_all_watches_to_be_up_to_date() {
    let mut harness = Harness::new(options());
    harness.write(&[("a", Some("1"))]);
    let mut client = Client::new(&harness);
    client.control.progress().await.expect("an open stream");
    assert_eq!(
        client.next_within(NO_RESPONSE_TIME).await,
        None,
        "no response without a watch"
    );
    client.create(key("a")).await;
    assert!(client.next().await.created);
    harness.write(&[("b", Some("1")), ("b", Some("2"))]);
    client.control.progress().await.expect("an open stream");
    client.control.progress().await.expect("an open stream");
    for _ in 0..2 {
        let progress = client.next().await;
        assert_eq!((progress.watch_id, revision(&progress)), (-1, 4));
        assert!(progress.events.is_empty());
    }
    harness.write(&[("a", Some("2"))]);
    client.control.progress().await.expect("an open stream");
    assert_eq!(
        keys(&client.next().await),
        [("a".into(), 5)],
        "events come before the progress response"
    );
    assert_eq!(revision(&client.next().await), 5);

    client
        .create(WatchCreateRequest {
            start_revision: 100,
            ..key("a")
        })
        .await;
    assert!(client.next().await.created);
    client.control.progress().await.expect("an open stream");
    assert_eq!(
        client.next_within(NO_RESPONSE_TIME).await,
        None,
        "no response while a watch begins in the future"
    );
}

#[tokio::test(start_paused = true)]
async fn idle_watches_get_progress_notifications() {
    let mut harness = Harness::new({
        let mut options = options();
        options.progress_interval = Duration::from_millis(1);
        options
    });
    harness.write(&[("a", Some("1"))]);
    let mut client = Client::new(&harness);
    client
        .create(WatchCreateRequest {
            progress_notify: true,
            ..key("a")
        })
        .await;
    client.create(key("a")).await;
    let future_watch = WatchCreateRequest {
        start_revision: 50,
        ..key("a")
    };
    client
        .create(WatchCreateRequest {
            progress_notify: true,
            ..future_watch
        })
        .await;
    for _ in 0..3 {
        assert!(client.next().await.created);
    }
    let begin = tokio::time::Instant::now();
    for _ in 0..3 {
        let progress = client.next().await;
        assert_eq!((progress.watch_id, revision(&progress)), (0, 2));
        assert!(progress.events.is_empty());
    }
    assert!(
        begin.elapsed() >= Duration::from_millis(200),
        "the progress interval of 1 ms must be raised to the minimum of 100 ms"
    );
}

#[tokio::test]
async fn filters_and_prev_kv_change_the_events() {
    let mut harness = Harness::new(options());
    harness.write(&[("a", Some("1"))]);
    let mut client = Client::new(&harness);
    let filter_puts = vec![FilterType::Noput as i32, 99];
    client
        .create(WatchCreateRequest {
            filters: filter_puts,
            ..key("a")
        })
        .await;
    client
        .create(WatchCreateRequest {
            prev_kv: true,
            ..key("a")
        })
        .await;
    let filter_all = vec![FilterType::Noput as i32, FilterType::Nodelete as i32];
    client
        .create(WatchCreateRequest {
            filters: filter_all,
            ..key("a")
        })
        .await;
    for _ in 0..3 {
        assert!(client.next().await.created);
    }
    harness.write(&[("a", Some("2"))]);
    let put = client.next().await;
    assert_eq!((put.watch_id, put.events.len()), (1, 1));
    let prev = put.events[0].prev_kv.as_ref().expect("the previous record");
    assert_eq!((prev.value.as_ref(), prev.mod_revision), (&b"1"[..], 2));
    harness.write(&[("a", None)]);
    let mut deletes = [client.next().await, client.next().await];
    deletes.sort_by_key(|response| response.watch_id);
    assert_eq!([deletes[0].watch_id, deletes[1].watch_id], [0, 1]);
    assert!(deletes[0].events[0].prev_kv.is_none());
    assert!(deletes[1].events[0].prev_kv.is_some());
    assert_eq!(client.next_within(NO_RESPONSE_TIME).await, None);
}

#[tokio::test]
async fn a_previous_record_that_was_not_published_is_read_from_the_history() {
    let mut harness = Harness::new(options());
    let mut client = Client::new(&harness);
    client.create(key("a")).await;
    assert!(client.next().await.created);
    harness.write(&[("a", Some("1")), ("a", Some("2")), ("a", None)]);
    for _ in 0..3 {
        assert_eq!(client.next().await.events.len(), 1);
    }
    client
        .create(WatchCreateRequest {
            prev_kv: true,
            ..all_from(2)
        })
        .await;
    assert!(client.next().await.created);
    let response = client.next().await;
    let prev: Vec<_> = response.events.iter().map(|e| e.prev_kv.as_ref()).collect();
    let values: Vec<_> = prev
        .iter()
        .map(|kv| kv.map(|kv| kv.value.clone()))
        .collect();
    assert_eq!(values, [None, Some("1".into()), Some("2".into())]);
}

#[tokio::test]
async fn events_continue_after_half_close_and_end_when_the_hub_closes() {
    let mut harness = Harness::new(options());
    let Client { control, stream } = Client::new(&harness);
    control.create(key("a")).await.expect("an open stream");
    drop(control);
    // `Client` needs a control, so it gets the control of another stream. That stream is dropped at once.
    let (control, _) = harness.hub.open_stream();
    let mut client = Client { control, stream };
    assert!(client.next().await.created);
    harness.write(&[("a", Some("1"))]);
    assert_eq!(client.next().await.events.len(), 1);
    harness.hub.close();
    assert_eq!(client.stream.next_whole().await, None);
    assert!(
        client.control.create(key("a")).await.is_err(),
        "a control must fail after its stream was dropped"
    );
    let (_, mut later_stream) = harness.hub.open_stream();
    assert_eq!(later_stream.next_whole().await, None);
}

#[tokio::test]
async fn a_stream_that_is_too_slow_for_the_ring_gets_all_events() {
    let mut options = options();
    options.ring_bytes_max = 2000;
    let mut harness = Harness::new(options);
    let mut client = Client::new(&harness);
    client
        .create(WatchCreateRequest {
            prev_kv: true,
            ..range("a", "z")
        })
        .await;
    client.create(key("k5")).await;
    for _ in 0..2 {
        assert!(client.next().await.created);
    }
    for n in 0..3000 {
        let key = format!("k{}", n % 10);
        harness.write(&[(&key, Some("value"))]);
    }
    let mut seen = [Vec::new(), Vec::new()];
    while seen[0].len() < 3000 || seen[1].len() < 300 {
        let response = client.next().await;
        seen[response.watch_id as usize].extend(keys(&response).into_iter().map(|k| k.1));
    }
    assert_eq!(seen[0], (2..3002).collect::<Vec<_>>());
    assert!(seen[1].windows(2).all(|pair| pair[1] == pair[0] + 10));
    client.control.progress().await.expect("an open stream");
    assert_eq!(revision(&client.next().await), 3001);
    assert_eq!(harness.hub.stats().slow_watchers, 0);
    assert_eq!(harness.hub.stats().pending_events, 0);
    assert_eq!(harness.hub.stats().events_total, 3300);
}

#[tokio::test]
async fn watches_on_the_keys_of_a_long_delete_get_its_events() {
    let mut harness = Harness::new(options());
    harness.write(&[
        ("a", Some("1")),
        ("b", Some("1")),
        ("c", Some("1")),
        ("d", Some("1")),
    ]);
    let mut client = Client::new(&harness);
    // A deleted key, two ranges that overlap the deleted range, a key that does not exist, and a key
    // outside of the deleted range.
    let watches = [
        key("b"),
        range("a", "c"),
        range("c", "\0"),
        key("bb"),
        key("d"),
    ];
    for watch in watches {
        client.create(watch).await;
        assert!(client.next().await.created);
    }
    assert_eq!(harness.long_delete("b", "d"), 6);
    let mut seen = Vec::new();
    for _ in 0..3 {
        let response = client.next().await;
        assert_eq!(response.events[0].r#type, 1);
        seen.push((response.watch_id, keys(&response)));
    }
    seen.sort();
    let event = |key: &str| vec![(key.to_owned(), 6)];
    assert_eq!(seen, [(0, event("b")), (1, event("b")), (2, event("c"))]);
    assert_eq!(client.next_within(NO_RESPONSE_TIME).await, None);
    harness.write(&[("b", Some("2"))]);
    assert_eq!(keys(&client.next().await), [("b".into(), 7)]);
}

#[tokio::test]
async fn after_a_snapshot_missed_events_are_read_from_the_new_store() {
    let mut harness = Harness::new(options());
    let mut client = Client::new(&harness);
    client.create(range("a", "z")).await;
    assert!(client.next().await.created);
    harness.write(&[("a", Some("1"))]);
    assert_eq!(client.next().await.events.len(), 1);
    let mut newer_harness = Harness::new(options());
    newer_harness.write(&[("a", Some("1")), ("b", Some("1")), ("c", Some("1"))]);
    harness.hub.reset(newer_harness.store.clone());
    assert_eq!(
        keys(&client.next().await),
        [("b".into(), 3), ("c".into(), 4)]
    );
    client.control.progress().await.expect("an open stream");
    assert_eq!(revision(&client.next().await), 4);
    // From now on the old hub gets the commits of the new store.
    std::mem::swap(&mut newer_harness.hub, &mut harness.hub);
    newer_harness.write(&[("d", Some("1"))]);
    assert_eq!(keys(&client.next().await), [("d".into(), 5)]);

    let mut newest_harness = Harness::new(options());
    for _ in 0..20 {
        newest_harness.write(&[("a", Some("1"))]);
    }
    newest_harness.compact(15);
    newer_harness.hub.reset(newest_harness.store.clone());
    let canceled = client.next().await;
    assert_eq!((canceled.canceled, canceled.compact_revision), (true, 15));
}
