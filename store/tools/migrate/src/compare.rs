//! Checks that a standby is a copy of this source, before the first replay.

use anyhow::{Context as _, Result};
use mainstay_client::kv::{Get, GetResponse};
use mainstay_client::{Client, Event};
use mainstay_proto::admin::ReplayRequest;

use crate::calls::Failure;
use crate::feed::diverged;
use crate::follower::Follower;
use crate::source::Source;
use crate::store::{SOURCE, Store, TARGET, View};

const SAMPLED_KEYS: i64 = 100;

/// Fails if this is another source.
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

/// Like [`origin`] for all keys. Returns false if the source has compacted the revision.
pub async fn all_keys(source: &Source, standby: &Store, revision: i64) -> Result<bool> {
    let mut from = vec![0];
    loop {
        let page = standby
            .visitor
            .get(&from)
            .onwards()
            .limit(SAMPLED_KEYS)
            .at_revision(revision)
            .await
            .context(TARGET)?;
        let end = page
            .kvs
            .last()
            .map_or(vec![0], |last| [&last.key[..], &[0]].concat());
        // Without an end, etcd would count all later keys for each page.
        let same = source
            .client()
            .get(&from)
            .until(&end)
            .limit(SAMPLED_KEYS)
            .at_revision(revision);
        match read(same).await.context(SOURCE)? {
            Some(found) if found.kvs.is_empty() && page.kvs.is_empty() => return Ok(true),
            Some(found) if found.kvs == page.kvs => from = end,
            Some(_) => {
                return Err(diverged(format!(
                    "they have other keys at revision {revision}"
                )));
            }
            None => return Ok(false),
        }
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

/// Compares what outlasts a compaction: a key that is older than the standby's revision must be in the standby.
/// Returns false if it finds no such key.
pub async fn old_keys(source: &Source, standby: &Store, revision: i64) -> Result<bool> {
    let sample = source
        .client()
        .get([0])
        .onwards()
        .limit(SAMPLED_KEYS)
        .await
        .context(SOURCE)?;
    for kv in sample
        .kvs
        .iter()
        .filter(|kv| kv.create_revision <= revision)
    {
        let found = standby
            .visitor
            .get(&kv.key)
            .at_revision(revision)
            .await
            .context(TARGET)?;
        let fits = found.first().is_some_and(|own| {
            own == kv || (kv.mod_revision > revision && own.create_revision == kv.create_revision)
        });
        if !fits {
            return Err(diverged(format!(
                "they had other keys at revision {revision}"
            )));
        }
    }
    Ok(sample.kvs.iter().any(|kv| kv.create_revision <= revision))
}
