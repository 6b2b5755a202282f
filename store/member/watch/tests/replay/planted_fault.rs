//! Checks the planted fault itself: a progress response overtakes events, and a client can detect
//! it.

use crate::support::{Client, Harness, key, options, revision};

#[tokio::test]
async fn with_the_planted_fault_progress_comes_before_earlier_events() {
    let mut options = options();
    options.fault_progress_first = true;
    let mut harness = Harness::new(options);
    let mut client = Client::new(&harness);
    client.create(key("a")).await;
    assert!(client.next().await.created);
    harness.write(&[("a", Some("1"))]);
    client.control.progress().await.expect("the stream is open");
    let progress = client.next().await;
    assert_eq!((progress.watch_id, revision(&progress)), (-1, 2));
    assert_eq!(
        client.next().await.events.len(),
        1,
        "the event comes after the progress response that covers it"
    );
}
