//! A store that reaches a limit does not stop another one.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::Client;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use tokio::time::sleep;

use super::hosting::{self, Hosting, ROOT, expect_error};
use crate::support::options::Options;
use crate::support::plain_http;

pub const NO_SPACE: &str = "database space exceeded";

/// Writes until the store refuses with this text.
pub async fn fill(client: &Client, value_bytes: usize, text: &str) -> Result<()> {
    for number in 0..2000 {
        let put = client
            .put(format!("{number:0>500}"), vec![7; value_bytes])
            .await;
        if put.is_err() {
            return expect_error(put, text);
        }
    }
    bail!("the store has accepted all writes")
}

async fn free(client: &Client) -> Result<()> {
    let revision = client.delete("").prefix().await?.revision;
    client.compact(revision).await?;
    for alarm in client.maintenance().alarms().await? {
        client.maintenance().disarm(alarm).await?;
    }
    client.put("k", "").await?;
    Ok(())
}

pub async fn quota(options: &Options) -> Result<()> {
    let plan = hosting::plan(options, 1).flag("--quota-backend-bytes=3000000");
    let mut hosting = Hosting::start(&plan, &["a", "b"]).await?;
    hosting.store("update a --quota=1MB").await?;
    let (a, b) = (hosting.client("a")?, hosting.client("b")?);
    fill(&a, 100_000, NO_SPACE).await?;
    for other in [&b, &hosting.root] {
        other.put("k", "").await?;
        ensure!(other.maintenance().alarms().await?.is_empty());
    }
    let endpoint = hosting.act_as(ROOT)?.http_endpoint(0);
    ensure!(plain_http::call(&endpoint, "GET", "/health").await?.status == 200);
    let alarms = plain_http::metric(&endpoint, "mainstay_store_alarms{store=\"a\"}").await?;
    ensure!(alarms == Some(1.0), "{alarms:?}");
    let format = plain_http::metric(&endpoint, "mainstay_format_in_use").await?;
    ensure!(format == Some(2.0), "{format:?}");
    free(&a).await?;

    // The quota of the cluster limits the sum.
    fill(&b, 100_000, NO_SPACE).await?;
    expect_error(a.put("k", vec![7; 200_000]).await, NO_SPACE)?;
    hosting.store("delete b --with-data").await?;
    a.put("k", vec![7; 200_000]).await?;
    Ok(())
}

pub async fn others(options: &Options) -> Result<()> {
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a", "b"]).await?;
    hosting.store("update a --watchers=2 --memory=50kB").await?;
    for (name, accepted) in [("a", 2), ("b", 3)] {
        let create = pb::WatchCreateRequest {
            key: "k".into(),
            ..Default::default()
        };
        let requests = vec![
            pb::WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create))
            };
            3
        ];
        let mut watch = hosting.act_as(name)?.connect(0).await?.watch;
        let mut responses = watch
            .watch(tokio_stream::iter(requests))
            .await?
            .into_inner();
        for number in 0..3 {
            let response = responses.message().await?.context("the stream has ended")?;
            ensure!(
                response.canceled == (number >= accepted),
                "{name}: {response:?}"
            );
        }
    }
    let (a, b) = (hosting.client("a")?, hosting.client("b")?);
    fill(&a, 0, "exceed its memory").await?;
    let kept = b.put("k", "").await?.revision;
    b.put("k", "").await?;
    free(&a).await?;

    let old = a.put("k", "").await?.revision;
    a.put("k", "").await?;
    hosting.store("update a --retention=1s").await?;
    let is_compacted = async || Ok(a.get("k").at_revision(old).await.is_err());
    wait_async(
        "the store is compacted",
        Duration::from_secs(60),
        sleep,
        is_compacted,
    )
    .await?;
    b.get("k").at_revision(kept).await?;
    Ok(())
}

async fn expect_state(hosting: &mut Hosting, state: &str) -> Result<()> {
    let list = hosting.store("list").await?;
    let found = list
        .lines()
        .nth(1)
        .and_then(|line| line.split_whitespace().nth(1));
    ensure!(found == Some(state), "expected {state}:\n{list}");
    if state == "serving" {
        return Ok(());
    }
    let sample = format!("mainstay_store_limit_reached{{store=\"a\",limit=\"{state}\"}}");
    let endpoint = hosting.act_as(ROOT)?.http_endpoint(0);
    let log = &hosting.cluster.members[0].log;
    let is_shown = async || {
        let text = std::fs::read_to_string(log)?;
        let is_logged = text
            .lines()
            .any(|line| line.contains(state) && line.contains(r#""store":"a""#));
        Ok(is_logged && plain_http::metric(&endpoint, &sample).await? == Some(1.0))
    };
    wait_async(
        "the log and the metrics show the limit",
        Duration::from_secs(60),
        sleep,
        is_shown,
    )
    .await?;
    Ok(())
}

pub async fn visible(options: &Options) -> Result<()> {
    let plan = hosting::plan(options, 1).flag("--quota-backend-bytes=3000000");
    let mut hosting = Hosting::start(&plan, &["a", "b"]).await?;
    let (a, b) = (hosting.client("a")?, hosting.client("b")?);
    a.put("old", "").await?;
    hosting.store("update a --memory=50kB").await?;
    fill(&a, 0, "exceed its memory").await?;
    expect_state(&mut hosting, "OVER-MEMORY").await?;
    // kube-apiserver needs these to compact.
    a.put("old", "").await?;
    a.put("compact_rev_key", "").await?;
    hosting
        .store("update a --memory=1TiB --quota=500kB")
        .await?;
    fill(&a, 100_000, NO_SPACE).await?;
    expect_state(&mut hosting, "NOSPACE").await?;
    hosting.store("update a --quota=1MB").await?;
    a.put("new", "").await?;
    expect_state(&mut hosting, "serving").await?;
    fill(&b, 100_000, NO_SPACE).await?;
    expect_state(&mut hosting, "CLUSTER-FULL").await?;

    a.access().add_role("auditor").await?;
    let log = &hosting.cluster.members[0].log;
    let names_store = async || {
        let text = std::fs::read_to_string(log)?;
        let has = |message| {
            text.lines()
                .any(|line| line.contains(message) && line.contains(r#""store":"a""#))
        };
        Ok(["created a role", "alarm raised", "memory_of_store"]
            .into_iter()
            .all(has))
    };
    wait_async(
        "the lines about the store name it",
        Duration::from_secs(60),
        sleep,
        names_store,
    )
    .await?;
    Ok(())
}
