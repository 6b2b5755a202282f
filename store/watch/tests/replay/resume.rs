//! Many streams that resume at different revisions, as after a failover.

use futures::future::join_all;
use mainstay_proto::etcdserverpb::WatchCreateRequest;

use crate::support::{Client, Harness, all_from, key, options};

const REVISIONS: i64 = 1600;
const VALUE_BYTES: usize = 64 << 10;

/// The clock stands still while a window is read, so the speed of the machine does not matter.
#[tokio::test(start_paused = true)]
async fn streams_that_resume_read_the_history_together() {
    let mut harness = Harness::new(options());
    let value = "v".repeat(VALUE_BYTES);
    harness.write(&vec![("busy", Some(value.as_str())); REVISIONS as usize]);
    let last = harness.write(&[("quiet", Some("v"))]);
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
    let read = harness.hub.stats().history_bytes_total as f64;
    let times = read / (REVISIONS as f64 * VALUE_BYTES as f64);
    assert!((1.0..=2.0).contains(&times), "read {times:.1} times");
}
