//! A stream pauses its events while the permissions of its watches are checked again.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use crate::support::{Client, Harness, all_from, options};

/// How long to wait before concluding that no response comes.
const NO_RESPONSE_TIME: Duration = Duration::from_millis(150);

/// The start revisions of a live watch and of a watch that reads older revisions.
const START_REVISIONS: [i64; 2] = [0, 1];

/// Returns a paused stream with one watch and one pending event. The condition for the pause is
/// false at the first check and true afterwards. This simulates another thread that starts the
/// pause right after the first check.
async fn paused_stream(start_revision: i64) -> (Harness, Client) {
    let mut harness = Harness::new(options());
    let mut client = Client::new(&harness);
    if start_revision == 0 {
        client.create(all_from(0)).await;
        assert!(client.next().await.created);
    }
    harness.write(&[("a", Some("1"))]);
    let was_checked = AtomicBool::new(false);
    let condition = move || was_checked.swap(true, Relaxed);
    client.control.pause_when(condition).await.unwrap();
    if start_revision > 0 {
        client.create(all_from(start_revision)).await;
        assert!(client.next().await.created);
    }
    assert_eq!(client.next_within(NO_RESPONSE_TIME).await, None);
    (harness, client)
}

#[tokio::test]
async fn a_pause_loses_no_event() {
    for start_revision in START_REVISIONS {
        let (_harness, mut client) = paused_stream(start_revision).await;
        client.control.pause_when(|| false).await.unwrap();
        assert_eq!(client.next().await.events.len(), 1);
    }
}

#[tokio::test]
async fn a_watch_that_is_denied_during_a_pause_gets_no_event() {
    for start_revision in START_REVISIONS {
        let (_harness, mut client) = paused_stream(start_revision).await;
        let control = &client.control;
        let recheck = control.recheck_permissions(|_, _| false, "denied".to_owned());
        recheck.await.unwrap();
        control.pause_when(|| false).await.unwrap();
        assert_eq!(client.next().await.cancel_reason, "denied");
        assert_eq!(client.next_within(NO_RESPONSE_TIME).await, None);
    }
}
