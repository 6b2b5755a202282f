//! A stream can stop running in the middle of a read, because its client does not read.

use std::pin::pin;

use crate::support::{Client, Harness, all_from, options};

const KEYS: usize = 100;

#[tokio::test]
async fn a_suspended_stream_keeps_nobody_from_a_large_revision() {
    let mut harness = Harness::new(options());
    let keys = Vec::from_iter((0..KEYS).map(|number| format!("k{number}{}", "-".repeat(100_000))));
    harness.commit(&[keys.iter().map(|key| (key.as_str(), Some(""))).collect()]);
    let revision = harness.long_delete("k", "l");
    let watch = async || {
        let mut client = Client::new(&harness);
        client.create(all_from(revision)).await;
        assert!(client.next().await.created);
        client.next().await.events.len()
    };
    // After this read, the next streams know from the cache that the revision is large.
    assert_eq!(watch().await, KEYS);
    let mut suspended = pin!(watch());
    assert!(futures::poll!(&mut suspended).is_pending());
    assert_eq!(watch().await, KEYS);
    assert_eq!(suspended.await, KEYS);
}
