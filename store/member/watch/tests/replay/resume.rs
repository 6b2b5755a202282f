//! Many streams that resume at different revisions, as after a failover.

use futures::future::join_all;
use mainstay_proto::etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType};
use mainstay_proto::mvccpb::KeyValue;

use crate::support::{Client, Harness, all_from, key, options, range, revision};

const REVISIONS: i64 = 1600;
const VALUE_BYTES: usize = 64 << 10;

/// Resumes 1,000 streams that watch one key. Returns how many times the history of the other keys would fit into what they read.
async fn resume_beside_a_busy_key(version_bytes_max: u64) -> f64 {
    let mut harness = Harness::new(options());
    let value = "v".repeat(VALUE_BYTES);
    harness.write(&vec![("busy", Some(value.as_str())); REVISIONS as usize]);
    let last = harness.write(&[("quiet", Some("v"))]);
    let harness = harness.restart(options(), version_bytes_max);
    // This client stops reading in the middle of the history.
    let mut stalled = Client::new(&harness);
    stalled.create(all_from(2)).await;
    assert!(stalled.next().await.created);
    assert!(!stalled.next().await.events.is_empty());
    let resume = async |number: i64| {
        let mut client = Client::new(&harness);
        let start_revision = 2 + (number * 337 % 1000) * REVISIONS / 1000;
        let request = WatchCreateRequest {
            start_revision,
            ..key("quiet")
        };
        client.create(request).await;
        assert!(client.next().await.created);
        let events = client.next().await.events;
        assert_eq!(events[0].kv.as_ref().map(|kv| kv.mod_revision), Some(last));
    };
    join_all((0..1000).map(resume)).await;
    harness.hub.stats().history_bytes_total as f64 / (REVISIONS as f64 * VALUE_BYTES as f64)
}

#[tokio::test(start_paused = true)]
async fn streams_that_resume_read_no_other_keys() {
    let times = resume_beside_a_busy_key(u64::MAX).await;
    assert!(times < 0.1, "read {times:.2} times");
}

/// The clock stands still while a window is read, so the speed of the machine does not matter.
#[tokio::test(start_paused = true)]
async fn streams_read_the_history_together_if_the_index_has_forgotten_it() {
    let times = resume_beside_a_busy_key(0).await;
    assert!((1.0..=2.0).contains(&times), "read {times:.1} times");
}

/// The changes need several windows, and with the small cache also several searches.
#[tokio::test]
async fn a_resumed_range_gets_its_changes_among_those_of_other_keys() {
    const WRITES: usize = 6000;
    let other = "o".repeat(2000);
    let keys = Vec::from_iter((0..WRITES).map(|number| format!("b/{}", number * 37 % 700)));
    let mut harness = Harness::new(options());
    let revisions = keys.iter().enumerate().map(|(number, key)| {
        let own = (&**key, (number % 5 > 0).then_some("v"));
        vec![("a", Some(&*other)), own, ("c", Some("v"))]
    });
    harness.commit(&Vec::from_iter(revisions));
    harness.compact(500);
    for (history_bytes_max, version_bytes_max, filters) in [
        (32 << 20, u64::MAX, vec![]),
        (100_000, u64::MAX, vec![]),
        (32 << 20, u64::MAX, vec![FilterType::Noput.into()]),
        (32 << 20, 40_000, vec![]),
    ] {
        let options = mainstay_watch::Options {
            history_bytes_max,
            ..options()
        };
        harness = harness.restart(options, version_bytes_max);
        let wanted = harness.changes.iter().filter(|change| {
            change.revision >= 500
                && change.kv.key[0] == b'b'
                && (change.delete || filters.is_empty())
        });
        let expected = Vec::from_iter(wanted.map(|change| change.kv.clone()));
        let mut client = Client::new(&harness);
        let request = WatchCreateRequest {
            start_revision: 500,
            filters,
            ..range("b/", "b0")
        };
        client.create(request).await;
        assert!(client.next().await.created);
        let mut received = Vec::new();
        while received.len() < expected.len() {
            let events = client.next().await.events;
            assert!(events.len() <= 1000);
            received.extend(events.into_iter().flat_map(|event| event.kv));
        }
        assert!(received == expected);
        let read = harness.hub.stats().history_bytes_total as usize;
        assert!(
            read < WRITES * other.len() / 5 || version_bytes_max < u64::MAX,
            "{read} bytes"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn streams_share_revisions_that_are_larger_than_the_cache() {
    const COUNT: usize = 40;
    let mut harness = Harness::new(mainstay_watch::Options {
        history_bytes_max: 500_000,
        ring_bytes_max: 500_000,
        ring_extra_bytes: 0,
        ..options()
    });
    let value = "v".repeat(1 << 20);
    harness.write(&[("busy", Some(value.as_str())); COUNT]);
    harness.write(&[("quiet", Some("v"))]);
    let resume = async |_| {
        let mut client = Client::new(&harness);
        let request = WatchCreateRequest {
            start_revision: 2,
            ..key("busy")
        };
        client.create(request).await;
        assert!(client.next().await.created);
        for _ in 0..COUNT {
            assert_eq!(client.next().await.events.len(), 1);
        }
    };
    join_all((0..20).map(resume)).await;
    let times = harness.hub.stats().history_bytes_total as usize / (COUNT * value.len());
    assert!(times <= 3, "read {times} times");
    harness.hub.trim_caches();
    assert_eq!(harness.hub.unsent_bytes(), 0);
}

/// The index has forgotten the changes, and the first stream leaves windows in the cache that lack the values of the others.
#[tokio::test]
async fn long_values_take_memory_only_for_the_streams_that_watch_them() {
    const ROUNDS: usize = 20;
    let mut harness = Harness::new(options());
    let long = "v".repeat(200_000);
    for round in 0..ROUNDS {
        let mut writes = vec![
            ("a", Some(&*long)),
            ("b", Some(&*long)),
            ("short", Some("v")),
        ];
        writes.rotate_left(round % 3);
        match round % 2 {
            0 => harness.write(&writes),
            _ => harness.commit(&[writes]),
        };
    }
    let harness = harness.restart(options(), 0);
    for (request, keys) in [
        (key("short"), "short"),
        (key("b"), "b"),
        (all_from(2), "a b short"),
        (key("a"), "a"),
    ] {
        let mut client = Client::new(&harness);
        client
            .create(WatchCreateRequest {
                start_revision: 2,
                ..request
            })
            .await;
        assert!(client.next().await.created);
        let is_watched = |kv: &&KeyValue| keys.split(' ').any(|key| kv.key == key);
        let expected = Vec::from_iter(
            harness
                .changes
                .iter()
                .map(|change| &change.kv)
                .filter(is_watched)
                .cloned(),
        );
        let mut received = Vec::new();
        while received.len() < expected.len() {
            received.extend(
                client
                    .next()
                    .await
                    .events
                    .into_iter()
                    .flat_map(|event| event.kv),
            );
        }
        assert!(received == expected, "{keys}");
        assert!(keys != "short" || harness.hub.stats().history_bytes_total < long.len() as u64);
    }
}

#[tokio::test]
async fn a_client_that_resumes_after_a_header_misses_nothing() {
    for (count, bytes, prev_kv) in [(30, 10_000, true), (300, 10_000, false), (1200, 1, false)] {
        let mut harness = Harness::new(options());
        let last = harness.write(&vec![("k", Some(&*"v".repeat(bytes))); count]);
        let mut client = Client::new(&harness);
        client
            .create(WatchCreateRequest {
                prev_kv,
                ..all_from(2)
            })
            .await;
        assert!(client.next().await.created);
        let mut seen = 1;
        while seen < last {
            let response = client.next().await;
            seen += response.events.len() as i64;
            assert_eq!(revision(&response), seen);
        }
    }
}

#[tokio::test]
async fn a_live_watch_stays_live_through_a_large_delete_and_a_compaction() {
    let keys = Vec::from_iter((100..400).map(|number| number.to_string()));
    let value = "v".repeat(10_000);
    let writes = |value| [Vec::from_iter(keys.iter().map(|key| (&**key, value)))];
    for is_long in [true, false] {
        let mut harness = Harness::new(mainstay_watch::Options {
            ring_bytes_max: 1 << 20,
            ..options()
        });
        harness.commit(&writes(Some(&*value)));
        let mut client = Client::new(&harness);
        client
            .create(WatchCreateRequest {
                prev_kv: true,
                ..all_from(0)
            })
            .await;
        assert!(client.next().await.created);
        harness.write(&[("before", Some("v"))]);
        match is_long {
            true => harness.long_delete("1", "4"),
            false => harness.commit(&writes(None)),
        };
        let last = harness.write(&[("a", Some("v")), ("b", Some("v"))]);
        harness.compact(last);
        for expected in [(3, 1, 0), (4, 300, 300), (5, 1, 0), (6, 1, 0)] {
            let response = client.next().await;
            let with_prev = response
                .events
                .iter()
                .flat_map(|event| &event.prev_kv)
                .count();
            assert_eq!(
                (revision(&response), response.events.len(), with_prev),
                expected
            );
        }
    }
}

#[tokio::test]
async fn idle_watches_of_ranges_stay_live_beside_a_large_revision() {
    let mut harness = Harness::new(options());
    let mut client = Client::new(&harness);
    for number in 0..300 {
        client
            .create(range(&format!("{number}/"), &format!("{number}0")))
            .await;
        assert!(client.next().await.created);
    }
    let keys = Vec::from_iter((0..1000).map(|number| format!("7/{number}")));
    harness.commit(&[keys.iter().map(|key| (&**key, Some("v"))).collect()]);
    harness.write(&[("7/a", Some("v"))]);
    assert_eq!(client.next().await.events.len(), 1000);
    assert_eq!(harness.hub.stats().slow_watchers, 0);
}

#[test]
fn few_long_keys_make_a_long_delete() {
    let mut harness = Harness::new(options());
    harness.write(&[("a", Some("v")), (&"b".repeat(3000), Some("v"))]);
    assert!(harness.writer.long_delete(b"a", b"b", 10).is_none());
    assert!(harness.writer.long_delete(b"b", b"c", 10).is_some());
}
