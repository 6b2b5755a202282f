//! Judges what clients see: one history at all members that serve, and a watch without silent gaps.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use mainstay_harness::member::Member;
use mainstay_proto::etcdserverpb::{ResponseHeader, StatusRequest};
use mainstay_proto::mvccpb::KeyValue;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::membership;
use super::world::WAIT;
use crate::connection::Connection;
use crate::convert;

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
    call: impl AsyncFnOnce(Connection) -> Result<T, Status>,
) -> Result<T> {
    let answer = timeout(CALL_LIMIT, call(Connection::new(0, member.client_port)?)).await;
    let answer = answer.map_err(anyhow::Error::new).and_then(|it| Ok(it?));
    answer.with_context(|| member.name.clone())
}

/// The ids of the member and of its cluster, and its revision.
pub async fn header(member: &Member) -> Result<ResponseHeader> {
    let status = async |to: Connection| to.maintenance().status(StatusRequest {}).await;
    let status = eventually(async || call(member, &status).await).await?;
    status.into_inner().header.context("no header")
}

pub async fn wait_for_line(member: &Member, text: &str) -> Result<()> {
    eventually(async || {
        let log = member.log_since_start()?;
        ensure!(
            log.contains(text),
            "{} has not logged {text:?}: {log}",
            member.name
        );
        Ok(())
    })
    .await
}

/// Returns the revision of the write.
pub async fn try_put(member: &Member, key: &str) -> Result<i64> {
    let request = convert::put(key, "value", 0, false);
    let written = call(member, async |to| to.kv().put(request).await).await?;
    Ok(written.into_inner().header.context("no header")?.revision)
}

pub async fn put(member: &Member, key: &str) -> Result<i64> {
    eventually(async || try_put(member, key).await).await
}

/// A linearizable read, at this revision unless it is 0.
pub async fn list(member: &Member, revision: i64) -> Result<Keys> {
    let all = convert::range("\0", "\0", revision, 0, false);
    let found = call(member, async |to| to.kv().range(all).await).await?;
    Ok(found.into_inner().kvs.iter().map(last_write).collect())
}

/// Waits until a member has applied this revision. Unlike a read, this also works at a learner.
pub async fn wait_for_revision(member: &Member, revision: i64) -> Result<()> {
    eventually(async || {
        let own = header(member).await?.revision;
        ensure!(
            own >= revision,
            "{} has revision {own}, not {revision}",
            member.name
        );
        Ok(())
    })
    .await
}

fn last_write(kv: &KeyValue) -> (String, i64) {
    (
        String::from_utf8_lossy(&kv.key).into_owned(),
        kv.mod_revision,
    )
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
        let events = call(member, async |to| {
            let (mut stream, mut keys) =
                (to.watch_all(self.revision + 1).await?, self.keys.clone());
            while let Some(response) = stream
                .message()
                .await?
                .filter(|it| it.compact_revision == 0)
            {
                for kv in response.events.iter().filter_map(|event| event.kv.as_ref()) {
                    keys.extend([last_write(kv)]);
                    if kv.mod_revision == revision {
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
    let listed = membership::list(first).await?;
    let urls = listed.iter().flat_map(|member| &member.client_ur_ls);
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
