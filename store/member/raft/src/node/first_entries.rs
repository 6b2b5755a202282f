//! The entries that a member commits before it serves clients.

use std::time::{Duration, SystemTime};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mainstay_apply::founding_mark;
use mainstay_intent::revision_of_clock;
use mainstay_proto::entry::{Publish, command::Body};
use tokio::time::{Instant, sleep, timeout};

use super::Node;
use crate::process::random;
use crate::start::raise;

/// Pause before the next attempt to commit an entry.
const PUBLISH_PAUSE: Duration = Duration::from_millis(200);
/// An attempt may have been lost, so another one begins after this many election timeouts.
const PUBLISH_REPEAT_TIMEOUTS: u32 = 5;
/// The earlier attempt goes on for this long: with slow disks, no attempt may end in the shorter time.
const PUBLISH_ATTEMPT_TIMEOUTS: u32 = 40;
/// How often a restored member looks whether it leads, or the leader has raised the revision.
const RAISE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl Node {
    /// Publishes this member's name and client URLs to the cluster. Returns when this member has applied that entry, and a
    /// mark of the cluster's founding. So no client is served before the mark exists.
    pub async fn publish(&self, name: String, client_urls: Vec<String>) {
        // Until it has a mark, a founder refuses the members that have seen it start. So its name must come later.
        if self.0.peers.dialler().first_data.is_founding() {
            self.ensure_founding_mark().await;
        }
        let member = self.0.own_id;
        self.commit(Body::Publish(Publish {
            member: member.0,
            name,
            client_urls,
        }))
        .await;
        // Any other member knows only now whether the cluster has a mark.
        self.ensure_founding_mark().await;
    }

    /// Returns when the restored cluster has raised its revisions, to at least `lowest`. Call it before [`Node::publish`].
    ///
    /// A backup has no founding mark, and the mark follows the raise. So it tells a late member that the revision is raised.
    /// Only the leader raises it: the entry of another member could arrive when clients are served, and compact again.
    pub async fn raise_after_restore(&self, lowest: i64) {
        while !self.has_founding_mark() {
            let deadline = Instant::now() + self.0.election_timeout * PUBLISH_ATTEMPT_TIMEOUTS;
            if self.is_leader()
                && self.read_barrier(deadline).await.is_ok()
                && !self.has_founding_mark()
            {
                // The lost cluster may have been forced or restored since this directory was made.
                let revision = lowest.max(revision_of_clock(SystemTime::now()));
                self.commit(raise::command(revision)).await;
                self.ensure_founding_mark().await;
                return;
            }
            sleep(RAISE_CHECK_INTERVAL).await;
        }
    }

    fn has_founding_mark(&self) -> bool {
        !self.0.applied_state.founding_marks().is_empty()
    }

    async fn ensure_founding_mark(&self) {
        if !self.has_founding_mark() {
            let mark = founding_mark(random::number());
            self.commit(Body::Publish(mark)).await;
        }
    }

    /// Retries until the entry has been applied, so it may be applied more than once.
    async fn commit(&self, body: Body) {
        let (mut attempts, election_timeout) = (FuturesUnordered::new(), self.0.election_timeout);
        loop {
            let deadline = Instant::now() + election_timeout * PUBLISH_ATTEMPT_TIMEOUTS;
            attempts.push(self.propose(body.clone(), deadline));
            match timeout(election_timeout * PUBLISH_REPEAT_TIMEOUTS, attempts.next()).await {
                Ok(Some(Ok(_))) => return,
                Ok(Some(Err(error))) => {
                    tracing::debug!(%error, "cannot publish this member yet");
                    sleep(PUBLISH_PAUSE).await;
                }
                Ok(None) | Err(_) => tracing::debug!("this member still waits for its own entry"),
            }
        }
    }
}
