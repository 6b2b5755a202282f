//! Proves that a standby has the history of its source.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use mainstay_client::migration::Failure;
use mainstay_client::{FeedError, Revision};
use mainstay_proto::admin::ReplayRequest;
use prost::Message;
use tokio::time::sleep;

use crate::feed::diverged;
use crate::follower::Follower;
use crate::report::{failure, retry, say};
use crate::store::{SOURCE, TARGET, View};

/// A member reads its whole store for a hash.
const HASH_TIMEOUT: Duration = Duration::from_secs(3600);
const ATTEMPTS_MAX: u32 = 50;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);
/// While etcd has no key, its hash includes compacted records until it has removed them.
const MISMATCHES_MAX: u32 = 3;

/// A quick comparison, for the time before the first replay. A compaction can leave nothing to compare.
pub async fn last_revisions(follower: &Follower, view: &View) -> Result<()> {
    let revision = view.store.revision;
    let of_source = follower.source.revision().await?;
    if of_source < revision {
        return Err(diverged(format!(
            "it has revision {revision}, and the source only {of_source}"
        )));
    }
    let compacted = view.details.compact_revision.max(1);
    if follower.source.compact_revision(compacted).await? == revision {
        return Ok(());
    }
    let events = follower.feed.after(revision - 1).await?;
    if compacted == revision {
        return Ok(());
    }
    let own = match follower
        .standby
        .visitor
        .feed(Revision {
            number: revision,
            events: Vec::new(),
        })
        .next()
        .await
    {
        // Another command follows the source already.
        Err(FeedError::Compacted(_)) => return Ok(()),
        own => own.context(TARGET)?,
    };
    let own: HashSet<Vec<u8>> = own
        .iter()
        .take(1)
        .flat_map(|first| &first.events)
        .map(Message::encode_to_vec)
        .collect();
    for event in ReplayRequest::decode_events(events) {
        let event = event?;
        if event
            .kv
            .as_ref()
            .is_some_and(|kv| kv.mod_revision == revision)
            && !own.contains(&event.encode_to_vec())
        {
            return Err(diverged(format!(
                "they have other writes in revision {revision}"
            )));
        }
    }
    Ok(())
}

/// Compares the hashes of all keys and their history. The follower must run meanwhile.
pub async fn hashes(follower: &Follower) -> Result<()> {
    let mut mismatches = 0;
    for _ in 0..ATTEMPTS_MAX {
        match retry(|| hash_both(follower)).await {
            Ok(Some((revision, [of_source, own]))) if of_source == own => {
                say(format_args!(
                    "the hashes are equal at revision {revision}: {own}"
                ));
                return Ok(());
            }
            Ok(Some((revision, [of_source, own]))) => {
                mismatches += 1;
                if mismatches == MISMATCHES_MAX {
                    return Err(diverged(format!(
                        "its hash at revision {revision} is {own}, and that of the source {of_source}"
                    )));
                }
            }
            Err(error)
                if !matches!(
                    failure(&error),
                    Failure::Compacted | Failure::FutureRevision
                ) =>
            {
                return Err(error);
            }
            Ok(None) | Err(_) => {}
        }
        sleep(ATTEMPT_PAUSE).await;
    }
    bail!(
        "cannot compare the hashes, because the two sides never had the same compact revision; compact the source once, and pause its compactions"
    )
}

/// A revision with the hashes of source and standby; `None` if a compaction or a write has come between them.
async fn hash_both(follower: &Follower) -> Result<Option<(i64, [u32; 2])>> {
    let revision = follower.catch_up().await?;
    // For the compact revision, a member returns what it computed before that compaction. 0 asks for a new hash.
    let asked = if follower.copy_compaction().await? == revision {
        0
    } else {
        revision
    };
    let [source, standby] = [follower.source.client(), &follower.standby.visitor]
        .map(|client| client.maintenance().within(HASH_TIMEOUT));
    let (of_source, own) = tokio::join!(source.hash(asked), standby.hash(asked));
    let (of_source, own) = (of_source.context(SOURCE)?, own.context(TARGET)?);
    let has_moved = asked == 0 && follower.source.revision().await? != revision;
    // A compaction up to revision 1 removes nothing.
    let is_comparable =
        of_source.compact_revision.max(1) == own.compact_revision.max(1) && !has_moved;
    Ok(is_comparable.then_some((revision, [of_source.hash, own.hash])))
}
