//! Serves `/member?watch=true`: a stream of JSON lines that describe this member. One task detects
//! changes for all streams. It runs while there are streams.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use mainstay_logins::credentials::ClientAddress;
use mainstay_transport::RemoteAddress;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::{describe, line};
use crate::context::Context;

/// How often the task checks whether the leader has stopped responding. Raft reports no change in that case.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The latest line is sent again after this time without a change, so that both sides notice a
/// broken connection.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

fn subscribe(context: &Arc<Context>) -> watch::Receiver<Option<Bytes>> {
    let feed = &context.member_feed;
    let mut running = feed.running.lock();
    if !*running {
        *running = true;
        feed.latest_line
            .send_replace(Some(line(&describe(context))));
        tokio::spawn(publish_changes(context.clone()));
    }
    feed.latest_line.subscribe()
}

async fn publish_changes(context: Arc<Context>) {
    let feed = &context.member_feed;
    let mut changes = context.node.changes();
    let mut sent_at = Instant::now();
    loop {
        let member_stopped = timeout(CHECK_INTERVAL, changes.next()).await == Ok(false);
        if feed.stop_if_unused(member_stopped) {
            return;
        }
        let current = Some(line(&describe(&context)));
        let is_repeat_due = sent_at.elapsed() >= REPEAT_INTERVAL;
        let is_sent = feed.latest_line.send_if_modified(|latest| {
            let changed = *latest != current;
            *latest = current;
            changed || is_repeat_due
        });
        if is_sent {
            sent_at = Instant::now();
        }
    }
}

/// Returns the current line, and a new line after each change, until the member stops or the stream
/// must make room for another.
pub fn lines(
    context: &Arc<Context>,
    client: Option<&ClientAddress>,
) -> impl Stream<Item = Bytes> + Send + use<> {
    let client = client.map_or(RemoteAddress::Unix, |address| {
        RemoteAddress::from(address.0)
    });
    let (slot, mut eviction) = context.member_feed.limiter.admit(client);
    slot.activate();
    let mut latest = subscribe(context);
    let mut stop = Box::pin(context.stop_begun());
    async_stream::stream! {
        let _slot = slot;
        loop {
            let current = latest.borrow_and_update().clone();
            let Some(current) = current else { return };
            yield current;
            tokio::select! {
                changed = latest.changed() => if changed.is_err() { return },
                _ = &mut eviction => return,
                () = &mut stop => return,
            }
        }
    }
}
