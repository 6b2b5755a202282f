//! Short requests with short responses, which still cause much work.

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request};

use super::hosting::{self, Hosting};
use super::neighbours::{expect_status, put, txn};
use super::search::data::{op, prefix, put_many};
use crate::support::options::Options;

pub async fn reads(options: &Options) -> Result<()> {
    let mut hosting = Hosting::start(&hosting::plan(options, 1), &["a"]).await?;
    let mut a = hosting.act_as("a")?.connect(0).await?;
    put_many(&a, "k", 0..16, 1_000_000, 0).await?;
    let repeated = |range: pb::RangeRequest, count| {
        txn(Vec::new(), vec![op(Request::RequestRange(range)); count])
    };
    // The index knows that no key existed then, so this reads no value.
    let old = pb::RangeRequest {
        revision: 1,
        ..prefix("k")
    };
    a.kv.txn(repeated(old, 128)).await?;
    // This reads all values, and returns one key.
    let sorted = pb::RangeRequest {
        sort_target: pb::range_request::SortTarget::Value.into(),
        keys_only: true,
        limit: 1,
        ..prefix("k")
    };
    let ranges = |count| repeated(sorted.clone(), count);
    a.kv.txn(ranges(2)).await?;
    expect_status(
        a.kv.txn(ranges(128)).await,
        "more keys or values than its store allows",
    )?;
    let store = hosting.root.stores().get("a").await?.context("no store")?;
    ensure!(
        store.reached_limits.contains(&"COSTLY-REQUEST".to_owned()),
        "{store:?}"
    );
    hosting
        .store("update a --memory=256MiB --bytes-per-second=none")
        .await?;
    a.kv.txn(ranges(30)).await?;
    Ok(())
}

pub async fn txn_of_default_store(options: &Options) -> Result<()> {
    let plan = hosting::plan(options, 1).flag("--memory-bytes=134217728");
    let mut hosting = Hosting::start(&plan, &[]).await?;
    let mut root = hosting.act_as(hosting::ROOT)?.connect(0).await?;
    put_many(&root, "v", 0..20, 1_000_000, 0).await?;
    let rewrite = |count| {
        txn(
            Vec::new(),
            Vec::from_iter((0..count).map(|number| put(&format!("v{number:07}"), true))),
        )
    };
    expect_status(root.kv.txn(rewrite(20)).await, "fits into the memory")?;
    root.kv.txn(rewrite(5)).await?;
    Ok(())
}
