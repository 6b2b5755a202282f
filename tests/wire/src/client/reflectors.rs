use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Result, ensure};
use bytes::Bytes;
use mainstay_client::Client;
use mainstay_client::kv::Op;
use mainstay_client::reflector::{Change, Reflector};

use super::{Fixture, is_lost, put_with_retries, wait_for};

const KEYS: usize = 100_000;
/// Operations per transaction; etcd allows 128.
const OPS: usize = 100;

/// Checks that the cache equals the store, and that the reflector has listed the keys `lists` times.
pub(super) async fn check_cache(
    client: &Client,
    prefix: &str,
    reflector: &Reflector,
    lists: u64,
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
    ensure!(count == lists, "{count} lists, expected {lists}");
    Ok(())
}

/// Follows the changes until the key `end` appears. Checks that each change matches the earlier
/// ones, so that no event is repeated or missing.
pub(super) async fn follow(mut reflector: Reflector, end: &str) -> Result<Reflector> {
    let mut keys: BTreeMap<Bytes, i64> = BTreeMap::new();
    loop {
        match wait_for("a change", reflector.next()).await?? {
            Change::Put { now, before } => {
                let key = &now.key;
                let known = keys.insert(key.clone(), now.mod_revision);
                let before = before.map(|kv| kv.mod_revision);
                ensure!(known == before, "{key:?} does not follow {known:?}");
                ensure!(known < Some(now.mod_revision), "{key:?} reported twice");
                if key == end {
                    return Ok(reflector);
                }
            }
            Change::Deleted { before } => {
                let known = keys.remove(&before.key);
                ensure!(known == Some(before.mod_revision), "{:?}", before.key);
            }
            Change::Synced { .. } => {}
        }
    }
}

async fn write_many(client: &Client, from: usize, value: &str) -> Result<()> {
    let ops = (from..from + OPS).map(|at| Op::put(format!("r/{at:06}"), value));
    let txn = ops.fold(client.txn(), |txn, op| txn.then(op));
    while is_lost(txn.clone().await)? {}
    Ok(())
}

/// A reflector of 100,000 keys, with writes during and after the first list, while members are
/// killed.
pub async fn many(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    for from in (0..KEYS).step_by(OPS) {
        write_many(&client, from, "first").await?;
    }
    let since = Instant::now();
    let reflector = client.reflect("r/");
    let cache = reflector.cache();
    let following = tokio::spawn(follow(reflector, "r/end"));
    wait_for("the first list", cache.synced()).await?;
    println!("{KEYS} keys cached after {:.2?}", since.elapsed());
    let writer = fixture.client()?;
    let writing = tokio::spawn(async move {
        for from in (0..KEYS / 10).step_by(OPS) {
            write_many(&writer, from, "second").await?;
        }
        for at in 0..OPS {
            let key = format!("r/{:06}", at * 7);
            while is_lost(writer.delete(&key).await)? {}
        }
        put_with_retries(&writer, "r/end", "").await
    });
    fixture.restart_each_member().await?;
    wait_for("the writes", writing).await???;
    let reflector = wait_for("the reflector", following).await???;
    check_cache(&client, "r/", &reflector, 1).await
}

/// The reflector's client knows only one member. While this member is down, keys are written and
/// deleted, and the revisions are compacted. The reflector must list the keys again and report all
/// changes.
pub async fn compacted(fixture: &mut Fixture<'_>) -> Result<()> {
    let others = fixture.client_of(1)?;
    for name in ["r/deleted", "r/unchanged", "r/changed"] {
        others.put(name, "1").await?;
    }
    let mut reflector = fixture.client_of(0)?.reflect("r/");
    while !matches!(
        wait_for("a list", reflector.next()).await??,
        Change::Synced { .. }
    ) {}
    fixture.cluster.members[0].kill()?;
    put_with_retries(&others, "r/changed", "2").await?;
    put_with_retries(&others, "r/new", "3").await?;
    while is_lost(others.delete("r/deleted").await)? {}
    let newest = others.get("r/").prefix().await?.revision;
    others.compact(newest).await?;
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
    check_cache(&others, "r/", &reflector, 2).await
}
