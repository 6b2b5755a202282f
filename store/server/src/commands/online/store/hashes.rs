//! `mainstay store hashes`. `etcdctl endpoint hashkv` compares only the default store.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use mainstay_apply::DEFAULT_STORE_NAME;
use mainstay_cli::{Output, Usage};
use mainstay_client::Client;
use mainstay_client::maintenance::Hash;
use mainstay_client::stores::Store;
use mainstay_connect::Server;
use serde_json::json;

/// A hash reads its whole store. So its time limit is this, plus the time for the store at [`BYTES_PER_SECOND_MIN`].
const DEADLINE: Duration = Duration::from_secs(600);
/// A member that hashes more slowly than this counts as stuck.
const BYTES_PER_SECOND_MIN: u64 = 10_000_000;
/// Members that have compacted to different revisions have different hashes, so the comparison begins again.
const ATTEMPTS_MAX: usize = 3;
/// In a request for a hash, this stands for the newest revision.
const NEWEST: i64 = 0;

pub async fn compare(server: &Server, stores: &[Store], output: Output) -> Result<()> {
    let members = server.connect_to_each(DEADLINE).await?;
    ensure!(
        members.len() > 1,
        Usage::new("name at least two members in --endpoints")
    );
    compare_ids(&members).await?;
    let others = stores
        .iter()
        .filter(|store| !store.loading)
        .map(|store| store.settings.name.as_str());
    let (mut text, mut rows, mut all_agree) = (String::new(), Vec::new(), true);
    for name in [DEFAULT_STORE_NAME].into_iter().chain(others) {
        let (revision, hashes) = hashes(server, &members, name)
            .await
            .with_context(|| format!("the store {name}"))?;
        let agree = hashes.iter().all(|hash| Some(hash) == hashes.first());
        let verdict = if agree { "equal" } else { "DIFFERENT" };
        text += &format!("{name}: {verdict} at revision {revision}: {hashes:?}\n");
        rows.push(json!({"store": name, "equal": agree, "revision": revision, "hashes": hashes}));
        all_agree &= agree;
    }
    output.print(&rows, if all_agree { &text } else { "" })?;
    ensure!(all_agree, "the members have different data:\n{text}");
    Ok(())
}

/// The log names a store by its id, so equal data under other ids would not stay equal.
async fn compare_ids(members: &[Client]) -> Result<()> {
    let mut lists = BTreeSet::new();
    for member in members {
        let stores = member.stores().list().await?.into_iter();
        lists.insert(BTreeSet::from_iter(
            stores.map(|store| (store.settings.name, store.id)),
        ));
    }
    ensure!(
        lists.len() == 1,
        "the members have different stores, or one has just changed: {lists:?}"
    );
    Ok(())
}

/// Returns a revision that all members have, and the hash of each. A member whose newest revision is lower than that of an
/// earlier read fails: it has lost writes.
async fn hashes(server: &Server, members: &[Client], name: &str) -> Result<(i64, Vec<u32>)> {
    let members = Vec::from_iter(members.iter().map(|member| member.in_store(name)));
    for _ in 0..ATTEMPTS_MAX {
        let mut revision = 0;
        // The second round makes each member catch up with the last read of the first.
        for member in &members {
            revision = revision.max(member.get("\0").await?.revision);
        }
        for member in &members {
            let newest = member.get("\0").await?.revision;
            ensure!(
                newest >= revision,
                "one member has the revision {revision}, but another only {newest}"
            );
        }
        // At the compact revision, a member returns the hash that its compaction has computed, unless it has restarted since.
        // The hash of the newest revision is always computed anew.
        for asked in [revision, NEWEST] {
            // All begin at once. Otherwise a compaction could remove the revision while the first member hashes a large store.
            let found = try_join_all(members.iter().map(|it| hash(server, it, asked))).await?;
            let covered = found.iter().map(|it| (it.revision, it.compact_revision));
            if let [(revision, _)] = Vec::from_iter(BTreeSet::from_iter(covered))[..] {
                return Ok((revision, found.iter().map(|found| found.hash).collect()));
            }
        }
    }
    bail!("the members have different compact revisions")
}

async fn hash(server: &Server, member: &Client, revision: i64) -> Result<Hash> {
    let bytes = u64::try_from(member.maintenance().status().await?.db_size)?;
    let for_size = DEADLINE + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
    let deadline = server.command_timeout().unwrap_or(for_size);
    Ok(member.maintenance().within(deadline).hash(revision).await?)
}
