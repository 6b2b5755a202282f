use anyhow::{Result, ensure};
use bytes::Bytes;
use mainstay_client::kv::{Compare, Op};
use mainstay_client::watch::WatchUpdate;
use mainstay_client::{Client, Error};
use mainstay_proto::etcdserverpb::compare::CompareResult;
use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use super::Fixture;

/// Every call on keys, with its expected result.
pub async fn all(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let first = client.put("k/a", "1").await?;
    let second = client.put("k/a", "2").returning_previous().await?;
    ensure!(second.revision == first.revision + 1);
    ensure!(second.before.is_some_and(|kv| kv.value == "1"));
    client.put("k/b", "0").await?;
    let found = client.get("k/").prefix().await?;
    ensure!(found.count == 2 && !found.more, "{found:?}");
    let largest = client.get("k/").prefix().limit(1);
    let largest = largest
        .sorted(SortTarget::Value, SortOrder::Descend)
        .await?;
    ensure!(largest.more && largest.first().is_some_and(|kv| kv.key == "k/a"));
    let old = client.get("k/a").at_revision(first.revision).await?;
    ensure!(old.first().is_some_and(|kv| kv.value == "1"));
    let count_only = client.get("").prefix().count_only().await?;
    ensure!(count_only.count == 2 && count_only.kvs.is_empty());
    let get_changed = client.get("k/").prefix().changed_since(second.revision + 1);
    ensure!(get_changed.await?.kvs.len() == 1);
    let before_b = client.get("k/a").until("k/b").serializable().await?;
    ensure!(before_b.kvs.len() == 1);

    let txn = client.txn();
    let txn = txn.when(Compare::value("k/a", CompareResult::Equal, "2"));
    let txn = txn.when(Compare::missing("k/c"));
    let txn = txn.then(Op::put("k/c", "3")).then(Op::get("k/c"));
    let response = txn.otherwise(Op::delete("k/a")).await?;
    ensure!(response.succeeded && response.responses.len() == 2);
    let kv = response.first_get().and_then(|found| found.first());
    ensure!(kv.is_some_and(|kv| kv.value == "3" && kv.mod_revision == response.revision));
    let failing_txn = client.txn().when(Compare::missing("k/c"));
    let failing_txn = failing_txn
        .then(Op::delete("k/a"))
        .otherwise(Op::get("k/b"));
    ensure!(!failing_txn.await?.succeeded);

    let deletion = client.delete("k/").prefix().returning_previous().await?;
    ensure!(deletion.count == 3 && deletion.before.len() == 3);
    ensure!(client.get("k/").prefix().await?.kvs.is_empty());
    let at_future_revision = client.get("k/a").at_revision(deletion.revision + 100).await;
    let code = at_future_revision.err().and_then(|error| error.code());
    ensure!(code == Some(tonic::Code::OutOfRange), "{code:?}");
    let without_key = client.put("", "1").await;
    let code = without_key.err().and_then(|error| error.code());
    ensure!(code == Some(tonic::Code::InvalidArgument), "{code:?}");
    Ok(())
}

/// A client with a namespace sees only the keys in this namespace, and sees them without the prefix.
/// This is true for all calls.
pub async fn namespace(fixture: &mut Fixture<'_>) -> Result<()> {
    let without_namespace = fixture.client()?;
    let (one, two) = (
        without_namespace.namespaced("one/"),
        without_namespace.namespaced("two/"),
    );
    let inner = one.namespaced("in/");
    let mut watch = one.watch("").prefix().await?;
    for (client, value) in [(&one, "1"), (&two, "2"), (&inner, "3")] {
        client.put("k", value).await?;
    }
    let names = async |client: &Client| -> Result<Vec<Bytes>> {
        let found = client.get("").prefix().await?.kvs.into_iter();
        Ok(found.map(|kv| kv.key).collect())
    };
    ensure!(names(&without_namespace).await? == ["one/in/k", "one/k", "two/k"]);
    ensure!(names(&one).await? == ["in/k", "k"]);
    ensure!(names(&inner).await? == ["k"]);
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let next = super::wait_for("events", watch.next()).await?;
        if let Some(WatchUpdate::Events { events, .. }) = next.transpose()? {
            let keys = events.into_iter().filter_map(|event| event.kv);
            seen.extend(keys.map(|kv| kv.key));
        }
    }
    ensure!(seen == ["k", "in/k"], "{seen:?}");
    let key = Bytes::new();
    let txn = two.txn().when(Compare::exists("k"));
    ensure!(txn.then(Op::DeletePrefix { key }).await?.succeeded);
    ensure!(names(&without_namespace).await? == ["one/in/k", "one/k"]);
    one.delete("").prefix().await?;
    ensure!(names(&without_namespace).await?.is_empty());
    Ok(())
}

/// All pages are read at one revision. After a compaction of that revision, reading the next page fails.
pub async fn pages(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    for at in 0..25 {
        client.put(format!("p/{at:03}"), "x").await?;
    }
    let mut pages = client.get("p/").prefix().limit(10).pages();
    let mut names = Vec::new();
    while let Some(page) = pages.next().await? {
        // A key that is written after the first page was read is not part of any page.
        client.put(format!("p/{:03}x", names.len()), "y").await?;
        ensure!(page.len() <= 10);
        names.extend(page.into_iter().map(|kv| kv.key));
    }
    ensure!(names.len() == 25 && names.is_sorted(), "{names:?}");
    let mut pages = client.get("p/").prefix().limit(10).pages();
    pages.next().await?;
    let newest = client.put("p/new", "z").await?.revision;
    client.compact(newest).await?;
    match pages.next().await {
        Err(Error::Compacted { revision }) if revision == pages.revision() + 1 => Ok(()),
        other => anyhow::bail!("expected an error because of the compaction: {other:?}"),
    }
}
