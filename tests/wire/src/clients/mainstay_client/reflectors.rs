use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Result, ensure};
use bytes::Bytes;
use mainstay_client::Client;
use mainstay_client::kv::Op;
use mainstay_client::reflector::{Change, Reflector};

use super::{Fixture, needs_retry, put_with_retries, wait_for};

const KEYS: usize = 100_000;
/// Operations per transaction; etcd allows 128.
const OPS: usize = 100;

/// Checks that the cache equals the store, and checks how many times the reflector has listed the keys.
pub(super) async fn check_cache(
    client: &Client,
    prefix: &str,
    reflector: &Reflector,
    expected_lists: u64,
) -> Result<()> {
    let mut pages = client.get(prefix).prefix().pages();
    let mut stored = BTreeMap::new();
    while let Some(page) = pages.next().await? {
        stored.extend(page.into_iter().map(|kv| (kv.key, kv.mod_revision)));
    }
    let cached = reflector.cache().all().into_iter();
    let cached = cached.map(|kv| (kv.key.clone(), kv.mod_revision));
    let cached: BTreeMap<Bytes, i64> = cached.collect();
    ensure!(stored == cached, "the cache differs from the store");
    let count = reflector.list_count();
    ensure!(
        count == expected_lists,
        "the reflector listed the keys {count} times, expected {expected_lists}"
    );
    Ok(())
}

/// Follows the changes until `last_key` is written. Checks that each change matches the earlier
/// ones, so that no event is repeated or missing.
pub(super) async fn follow(mut reflector: Reflector, last_key: &str) -> Result<Reflector> {
    let mut keys: BTreeMap<Bytes, i64> = BTreeMap::new();
    loop {
        match wait_for("a change", reflector.next()).await?? {
            Change::Put { now, before } => {
                let key = &now.key;
                let known = keys.insert(key.clone(), now.mod_revision);
                let before = before.map(|kv| kv.mod_revision);
                ensure!(
                    known == before,
                    "{key:?}: the previous revision is {before:?}, expected {known:?}"
                );
                ensure!(known < Some(now.mod_revision), "{key:?} reported twice");
                if key == last_key {
                    return Ok(reflector);
                }
            }
            Change::Deleted { before } => {
                let known = keys.remove(&before.key);
                ensure!(
                    known == Some(before.mod_revision),
                    "{:?}: the deletion does not match the last put",
                    before.key
                );
            }
            Change::Synced { .. } => {}
        }
    }
}

async fn write_many(client: &Client, from: usize, value: &str) -> Result<()> {
    let ops = (from..from + OPS).map(|at| Op::put(format!("r/{at:06}"), value));
    let txn = ops.fold(client.txn(), |txn, op| txn.then(op));
    while needs_retry(txn.clone().await)? {}
    Ok(())
}

/// A reflector caches 100,000 keys. Then a client changes some of them while the members are killed and restarted.
pub async fn many(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    for from in (0..KEYS).step_by(OPS) {
        write_many(&client, from, "first").await?;
    }
    let since = Instant::now();
    let reflector = client.reflect("r/");
    let cache = reflector.cache();
    let reflector_task = tokio::spawn(follow(reflector, "r/end"));
    wait_for("the first list", cache.synced()).await?;
    println!("{KEYS} keys cached after {:.2?}", since.elapsed());
    let writer = fixture.client()?;
    let writer_task = tokio::spawn(async move {
        for from in (0..KEYS / 10).step_by(OPS) {
            write_many(&writer, from, "second").await?;
        }
        for at in 0..OPS {
            let key = format!("r/{:06}", at * 7);
            while needs_retry(writer.delete(&key).await)? {}
        }
        put_with_retries(&writer, "r/end", "").await
    });
    fixture.restart_each_member().await?;
    wait_for("the writes", writer_task).await???;
    let reflector = wait_for("the reflector", reflector_task).await???;
    check_cache(&client, "r/", &reflector, 1).await
}

/// The reflector's client knows only one member. While this member is down, keys are written and
/// deleted, and the revisions are compacted. The reflector must list the keys again and report all
/// changes.
pub async fn compacted(fixture: &mut Fixture<'_>) -> Result<()> {
    let other_member = fixture.client_of(1)?;
    for name in ["r/deleted", "r/unchanged", "r/changed"] {
        other_member.put(name, "1").await?;
    }
    let mut reflector = fixture.client_of(0)?.reflect("r/");
    while !matches!(
        wait_for("a list", reflector.next()).await??,
        Change::Synced { .. }
    ) {}
    fixture.cluster.members[0].kill()?;
    put_with_retries(&other_member, "r/changed", "2").await?;
    put_with_retries(&other_member, "r/new", "3").await?;
    while needs_retry(other_member.delete("r/deleted").await)? {}
    let newest = other_member.get("r/").prefix().await?.revision;
    other_member.compact(newest).await?;
    fixture.cluster.members[0].start()?;
    let mut changes = Vec::new();
    loop {
        match wait_for("a change", reflector.next()).await?? {
            Change::Put { now, .. } => changes.push(format!("{:?}", now.key)),
            Change::Deleted { before } => changes.push(format!("-{:?}", before.key)),
            Change::Synced { .. } => break,
        }
    }
    let expected = ["-b\"r/deleted\"", "b\"r/changed\"", "b\"r/new\""];
    ensure!(changes == expected, "{changes:?}");
    check_cache(&other_member, "r/", &reflector, 2).await
}
