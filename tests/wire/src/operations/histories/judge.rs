//! Judges what clients see: one history at all members that serve, and a watch without silent gaps.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, GetOptions, WatchOptions};
use futures::future::join_all;
use mainstay_harness::member::Member;
use tokio::time::{Instant, sleep, timeout};

use super::world::WAIT;

/// Every history of the cluster begins with this key.
pub const FIRST_KEY: &str = "first";
pub const REHEARSAL_KEY: &str = "rehearsal";
/// A member that needs longer counts as one that does not serve.
const CALL_LIMIT: Duration = Duration::from_secs(1);

/// Each key with the revision of its last write.
type Keys = BTreeMap<String, i64>;

/// A client that keeps a copy of all keys, as kube-apiserver does.
#[derive(Clone, Default)]
pub struct Watcher {
    pub revision: i64,
    keys: Keys,
}

/// Repeats `attempt` until it succeeds, and otherwise returns its last error.
pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + WAIT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(50)).await,
            outcome => return outcome,
        }
    }
}

pub async fn call<T>(
    member: &Member,
    call: impl AsyncFnOnce(&mut Client) -> Result<T, etcd_client::Error>,
) -> Result<T> {
    let answer = async { call(&mut Client::connect([member.client_url()], None).await?).await };
    let answer = timeout(CALL_LIMIT, answer)
        .await
        .map_err(anyhow::Error::new);
    answer
        .and_then(|it| Ok(it?))
        .with_context(|| member.name.clone())
}

/// Returns the revision of the write.
pub async fn try_put(member: &Member, key: &str) -> Result<i64> {
    let written = call(member, async |client| client.put(key, "value", None).await).await?;
    Ok(written.header().context("no header")?.revision())
}

pub async fn put(member: &Member, key: &str) -> Result<i64> {
    eventually(async || try_put(member, key).await).await
}

/// A linearizable read, at this revision unless it is 0.
pub async fn list(member: &Member, revision: i64) -> Result<Keys> {
    let all = GetOptions::new().with_all_keys().with_revision(revision);
    let found = call(member, async |client| client.get("", Some(all)).await).await?;
    let keys = found
        .kvs()
        .iter()
        .map(|kv| Ok((kv.key_str()?.to_owned(), kv.mod_revision())));
    keys.collect()
}

impl Watcher {
    /// Writes `key` at `member`, and resumes the watch there until that write. After a compaction it lists the keys again.
    pub async fn follow(&self, member: &Member, key: &str) -> Result<Watcher> {
        let revision = try_put(member, key).await?;
        ensure!(
            revision > self.revision,
            "{} uses revision {revision}, but a watcher has seen {}",
            member.name,
            self.revision
        );
        let from = WatchOptions::new()
            .with_all_keys()
            .with_start_revision(self.revision + 1);
        let events = call(member, async |client| {
            let (mut stream, mut keys) = (client.watch("", Some(from)).await?, self.keys.clone());
            while let Some(response) = stream
                .message()
                .await?
                .filter(|it| it.compact_revision() == 0)
            {
                for kv in response.events().iter().filter_map(|event| event.kv()) {
                    keys.insert(kv.key_str()?.to_owned(), kv.mod_revision());
                    if kv.mod_revision() == revision {
                        return Ok(Some(keys));
                    }
                }
            }
            Ok(None)
        });
        let (watched, keys) = (events.await?, list(member, revision).await?);
        if let Some(watched) = watched.filter(|watched| *watched != keys) {
            bail!(
                "without an error, a watcher has {watched:?}, but {} has {keys:?}",
                member.name
            );
        }
        Ok(Watcher { revision, keys })
    }
}

/// Returns the watcher after it has followed the members that serve. With `may_found`, these may have an empty cluster.
pub async fn one_history(
    members: &[Member],
    watcher: &Watcher,
    key: &str,
    may_found: bool,
) -> Result<Watcher> {
    let views = join_all(
        members
            .iter()
            .map(async |member| Some((member, list(member, 0).await.ok()?))),
    )
    .await;
    let serving = Vec::from_iter(views.into_iter().flatten());
    let Some((first, keys)) = serving.first() else {
        return Ok(watcher.clone());
    };
    for (other, its_keys) in &serving {
        ensure!(
            its_keys == keys,
            "{} has {keys:?}, but {} has {its_keys:?}",
            first.name,
            other.name
        );
    }
    ensure!(
        !keys.contains_key(REHEARSAL_KEY),
        "a rehearsal has written to production"
    );
    let listed = call(first, async |client| client.member_list().await).await?;
    let urls = listed
        .members()
        .iter()
        .flat_map(|member| member.client_urls());
    for url in urls {
        ensure!(
            members.iter().any(|member| member.client_url() == *url),
            "a rehearsal has published {url}"
        );
    }
    if !keys.contains_key(FIRST_KEY) {
        ensure!(
            may_found,
            "{} serves a new cluster in place of the old one",
            first.name
        );
        return Ok(watcher.clone());
    }
    let followed = watcher.follow(first, key).await?;
    for (other, _) in &serving {
        ensure!(
            list(other, 0).await? == followed.keys,
            "{} lacks the write of {}",
            other.name,
            first.name
        );
    }
    Ok(followed)
}
