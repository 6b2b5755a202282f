//! Proves that a standby has all keys of its source, with their history. The follower must run meanwhile.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use mainstay_client::Client;
use mainstay_client::maintenance::Hash;
use tokio::time::sleep;

use crate::calls::{Failure, HASH_TIMEOUT};
use crate::copy::BACKUP_SILENCE;
use crate::follower::Follower;
use crate::report::{failure, retry, say};
use crate::source::Source;
use crate::store::{SOURCE, TARGET};

const MEMBER_TIMEOUT: Duration = Duration::from_secs(10);
const ATTEMPTS_MAX: u32 = 50;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);
/// While etcd has no key, its hash includes compacted records until it has removed them.
const MISMATCHES_MAX: u32 = 3;
/// etcd hashes a smaller file quickly even from the disk.
const PRELOADED_BYTES_MIN: i64 = 32 << 20;

/// Asks any member of the source.
pub async fn compare(follower: &Follower) -> Result<()> {
    compare_at(follower, follower.source.client()).await
}

/// Asks one member after the other, because a member of etcd serves no key while it hashes.
pub async fn compare_each(follower: &Follower, members: &[Client]) -> Result<()> {
    for member in members {
        tokio::select! {
            compared = compare_at(follower, member) => compared?,
            error = until_gone(member) => bail!("a member of the source has stopped answering: {error}"),
        }
    }
    Ok(())
}

async fn until_gone(member: &Client) -> mainstay_client::Error {
    loop {
        sleep(ATTEMPT_PAUSE).await;
        if let Err(error) = member
            .cluster()
            .within(MEMBER_TIMEOUT)
            .members_serializable()
            .await
        {
            return error;
        }
    }
}

async fn compare_at(follower: &Follower, source: &Client) -> Result<()> {
    if matches!(&follower.source, Source::Etcd(etcd) if etcd.status.db_size >= PRELOADED_BYTES_MIN)
    {
        retry(|| async { preload(source).await.context(SOURCE) }).await?;
    }
    let mut mismatches = 0;
    for _ in 0..ATTEMPTS_MAX {
        match retry(|| hash_both(follower, source)).await {
            Ok(Some((revision, [of_source, own]))) if of_source == own => {
                say(format_args!(
                    "the hashes are equal at revision {revision}: {own}"
                ));
                return Ok(());
            }
            Ok(Some((revision, [of_source, own]))) => {
                mismatches += 1;
                ensure!(
                    mismatches < MISMATCHES_MAX,
                    "the standby has the hash {own} at revision {revision}, but a member of the source has {of_source}. Check the endpoints, and compare the members with `etcdctl endpoint hashkv --cluster`. Keep both sides until you know which is right"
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

/// A backup brings etcd's file into its memory while it serves. A hash from the disk can block it for many seconds.
async fn preload(member: &Client) -> Result<(), mainstay_client::Error> {
    say("reading the file of a member of etcd, so that its hash is quick");
    member.get([0]).count_only().await?;
    let mut backup = member
        .maintenance()
        .within(BACKUP_SILENCE)
        .snapshot()
        .await?;
    while backup.next().await?.is_some() {}
    Ok(())
}

/// A revision with the hashes of source and standby; `None` if a compaction or a write has come between them.
async fn hash_both(follower: &Follower, source: &Client) -> Result<Option<(i64, [u32; 2])>> {
    let revision = follower.catch_up().await?;
    // For the compact revision, a member returns what it computed before that compaction. 0 asks for a new hash.
    let asked = if follower.copy_compaction().await? == revision {
        0
    } else {
        revision
    };
    let (of_source, own) =
        tokio::join!(hash(source, asked), hash(&follower.standby.visitor, asked));
    let (of_source, own) = (of_source.context(SOURCE)?, own.context(TARGET)?);
    let has_moved = asked == 0 && follower.source.revision().await? != revision;
    // A compaction up to revision 1 removes nothing.
    let is_comparable = of_source.compact_revision.max(1) == own.compact_revision.max(1);
    Ok((is_comparable && !has_moved).then_some((revision, [of_source.hash, own.hash])))
}

async fn hash(client: &Client, revision: i64) -> Result<Hash, mainstay_client::Error> {
    // The read brings the member up to date.
    client.get([0]).count_only().await?;
    client
        .maintenance()
        .within(HASH_TIMEOUT)
        .hash(revision)
        .await
}
