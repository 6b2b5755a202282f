//! Proves that a standby has the history of its source.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use mainstay_client::kv::{Get, GetResponse};
use mainstay_client::maintenance::Hash;
use mainstay_client::migration::Failure;
use mainstay_client::{Client, Event};
use mainstay_proto::admin::ReplayRequest;
use tokio::time::sleep;

use crate::feed::diverged;
use crate::follower::Follower;
use crate::report::{failure, retry, say};
use crate::source::Source;
use crate::store::{SOURCE, Store, TARGET, View};

/// A member reads its whole store for a hash.
const HASH_TIMEOUT: Duration = Duration::from_secs(3600);
const MEMBER_TIMEOUT: Duration = Duration::from_secs(15);
const SAMPLED_KEYS: i64 = 100;
const ATTEMPTS_MAX: u32 = 50;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);
/// While etcd has no key, its hash includes compacted records until it has removed them.
const MISMATCHES_MAX: u32 = 3;

/// A quick comparison for the time before the first replay. Fails if this is another source.
pub async fn origin(source: &Source, standby: &Store, view: &View) -> Result<()> {
    if ![0, source.identity()].contains(&view.state.source) {
        return Err(diverged("it follows another cluster or store".to_owned()));
    }
    let revision = view.store.revision;
    let of_source = source.revision().await?;
    if of_source < revision {
        return Err(diverged(format!(
            "it has revision {revision}, and the source only {of_source}"
        )));
    }
    let compacted = view.details.compact_revision;
    if compacted > 1 && source.compact_revision(compacted - 1).await? < compacted {
        return Err(diverged(format!(
            "it is compacted to revision {compacted}, and the source is not"
        )));
    }
    let sample = |client: &Client| {
        read(
            client
                .get([0])
                .onwards()
                .limit(SAMPLED_KEYS)
                .at_revision(revision),
        )
    };
    match (
        sample(source.client()).await.context(SOURCE)?,
        sample(&standby.visitor).await.context(TARGET)?,
    ) {
        (Some(of_source), Some(own))
            if (of_source.count, &of_source.kvs) != (own.count, &own.kvs) =>
        {
            Err(diverged(format!(
                "they have other keys at revision {revision}"
            )))
        }
        _ => Ok(()),
    }
}

/// `None` if the revision is compacted.
async fn read(get: Get) -> Result<Option<GetResponse>, mainstay_client::Error> {
    match get.await {
        Err(error) if Failure::of(&error) == Failure::Compacted => Ok(None),
        found => found.map(Some),
    }
}

/// Compares the last write of the standby with the feed, which can have it although the source has compacted it.
pub async fn last_write(follower: &Follower) -> Result<()> {
    let revision = follower.revision();
    // The compact revision may have no events.
    if follower.source.compact_revision(1).await? == revision {
        return Ok(());
    }
    let events: Vec<Event> = ReplayRequest::decode_events(follower.feed.after(revision - 1).await?)
        .collect::<Result<_, _>>()?;
    let mut writes = events.into_iter().filter_map(|event| event.kv);
    let Some(last) = writes.rfind(|kv| kv.mod_revision == revision) else {
        return Ok(());
    };
    let own = read(
        follower
            .standby
            .visitor
            .get(&last.key)
            .at_revision(revision),
    )
    .await
    .context(TARGET)?;
    match own.is_none_or(|own| own.first() == Some(&last).filter(|last| last.version > 0)) {
        true => Ok(()),
        false => Err(diverged(format!(
            "they have other writes in revision {revision}"
        ))),
    }
}

/// The hashes at one revision.
struct Hashes {
    revision: i64,
    of_source: Vec<u32>,
    own: u32,
}

/// Compares the hashes of all keys and their history, with these members of the source or else with any. The follower must
/// run meanwhile.
pub async fn hashes(follower: &Follower, members: &[Client]) -> Result<()> {
    let mut mismatches = 0;
    for _ in 0..ATTEMPTS_MAX {
        match retry(|| hash_all(follower, members)).await {
            Ok(Some(Hashes {
                revision,
                of_source,
                own,
            })) => {
                if of_source.iter().all(|hash| *hash == own) {
                    say(format_args!(
                        "the hashes are equal at revision {revision}: {own}"
                    ));
                    return Ok(());
                }
                mismatches += 1;
                ensure!(
                    mismatches < MISMATCHES_MAX,
                    "the standby has the hash {own} at revision {revision}, but the members of the source have {of_source:?}. Check the endpoints, and compare the members with `etcdctl endpoint hashkv --cluster`. Keep both sides until you know which is right"
                );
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
        "cannot compare the hashes, because the members never had the same revision and compact revision; pause the compactions of the source, and compare its members"
    )
}

/// `None` if a compaction or a write has come between them.
async fn hash_all(follower: &Follower, members: &[Client]) -> Result<Option<Hashes>> {
    let revision = follower.catch_up().await?;
    // For the compact revision, a member returns what it computed before that compaction. 0 asks for a new hash.
    let asked = if follower.copy_compaction().await? == revision {
        0
    } else {
        revision
    };
    let of_source = async {
        match members {
            [] => Ok(vec![hash(follower.source.client(), asked).await?]),
            _ => try_join_all(members.iter().map(|member| hash_of_member(member, asked))).await,
        }
    };
    let (of_source, own) = tokio::join!(of_source, hash(&follower.standby.visitor, asked));
    let (of_source, own) = (of_source.context(SOURCE)?, own.context(TARGET)?);
    let has_moved = asked == 0 && follower.source.revision().await? != revision;
    // A compaction up to revision 1 removes nothing.
    let is_comparable = of_source
        .iter()
        .all(|hash| hash.compact_revision.max(1) == own.compact_revision.max(1));
    Ok((is_comparable && !has_moved).then(|| Hashes {
        revision,
        of_source: of_source.iter().map(|hash| hash.hash).collect(),
        own: own.hash,
    }))
}

async fn hash(client: &Client, revision: i64) -> Result<Hash> {
    // The read brings the member up to date.
    client
        .get([0])
        .count_only()
        .within(2 * MEMBER_TIMEOUT)
        .await?;
    Ok(client
        .maintenance()
        .within(HASH_TIMEOUT)
        .hash(revision)
        .await?)
}

/// No other member can answer for this one, so the wait ends if it is gone.
async fn hash_of_member(member: &Client, revision: i64) -> Result<Hash> {
    let gone = async {
        loop {
            sleep(ATTEMPT_PAUSE).await;
            if let Err(error) = member.get([0]).count_only().within(MEMBER_TIMEOUT).await {
                return error;
            }
        }
    };
    tokio::select! {
        hash = hash(member, revision) => hash,
        error = gone => bail!("a member has stopped answering: {error}"),
    }
}
