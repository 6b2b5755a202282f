//! The rows that write keys.

use anyhow::Result;
use bytes::Bytes;
use mainstay_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};

use super::data::Stage::Compacted;
use super::data::{BATCH, Keys, NO_LEASE};
use super::reads::NEWEST;
use super::rows::Answer::{Grows, Same};
use super::rows::{Row, row};
use super::session::{Session, check};
use crate::{gateway, requests};

const SINGLE_DELETES: usize = 200;
const SCRATCH: &str = "scratch/";

#[rustfmt::skip]
pub fn rows() -> Vec<Row> {
    vec![
        row("put.plain", "put", Compacted, Same, async |session| put_with(session, |_| {}).await),
        row("put.prev", "put with `prev_kv`", Compacted, Same, async |session| put_with(session, |put| put.prev_kv = true).await),
        row("put.ignore-value", "put with `ignore_value`", Compacted, Same, async |session| put_with(session, |put| (put.ignore_value, put.value) = (true, Bytes::new())).await),
        row("json.put", "put as JSON", Compacted, Same, async |session| gateway::put(&session.endpoint(), &some_put(session))),
        row("txn.revision", "put if a revision matches", Compacted, Same, async |session| put_if(session, TargetUnion::ModRevision(0)).await),
        row("txn.value", "put if a value matches", Compacted, Same, async |session| put_if(session, TargetUnion::Value(Bytes::new())).await),
        row("txn.compare-range", "put if all keys of a prefix match", Compacted, Grows, compare_range),
        row("txn.count", "put and count in one transaction", Compacted, Same, put_and_count),
        row("txn.puts", "50 puts in one transaction", Compacted, Same, many_puts),
        row("delete.keys", "200 deletes of single keys", Compacted, Same, delete_keys),
        row("delete.prefix", "delete of a prefix", Compacted, Grows, async |session| delete_prefix(session, false).await),
        row("delete.prefix-prev", "delete of a prefix with `prev_kv`", Compacted, Grows, async |session| delete_prefix(session, true).await),
    ]
}

fn some_put(session: &Session) -> PutRequest {
    let pods = session.data.pods;
    pods.put(session.pick(pods.count))
}

/// Puts a pod with the options that `change` sets.
pub async fn put_with(session: &Session, change: impl FnOnce(&mut PutRequest)) -> Result<()> {
    let mut put = some_put(session);
    change(&mut put);
    let wants_previous = put.prev_kv;
    let response = session.kv().put(put).await?.into_inner();
    check("previous value", response.prev_kv.is_some(), wants_previous)
}

async fn commit(session: &Session, txn: TxnRequest) -> Result<()> {
    let operations = txn.success.len();
    let response = session.kv().txn(txn).await?.into_inner();
    check("success", response.succeeded, true)?;
    check("responses", response.responses.len(), operations)
}

async fn put_if(session: &Session, exceeded: TargetUnion) -> Result<()> {
    let put = some_put(session);
    let compare = requests::compare(put.key.clone(), CompareResult::Greater, exceeded);
    commit(
        session,
        requests::txn([compare], [Request::RequestPut(put)]),
    )
    .await
}

async fn compare_range(session: &mut Session) -> Result<()> {
    let pods = session.data.pods;
    let compare = Compare {
        range_end: pods.end(),
        ..requests::compare(pods.prefix, CompareResult::Greater, TargetUnion::Version(0))
    };
    let put = Request::RequestPut(some_put(session));
    commit(session, requests::txn([compare], [put])).await
}

async fn put_and_count(session: &mut Session) -> Result<()> {
    let count = Request::RequestRange(RangeRequest {
        count_only: true,
        ..NEWEST.all_keys(session)
    });
    let put = Request::RequestPut(some_put(session));
    commit(session, requests::txn([], [put, count])).await
}

async fn many_puts(session: &mut Session) -> Result<()> {
    let pods = session.data.pods;
    let first = BATCH * session.pick(pods.count / BATCH);
    let puts = (first..first + BATCH).map(|number| Request::RequestPut(pods.put(number)));
    commit(session, requests::txn([], puts)).await
}

/// Writes keys that the row will remove. That does not count for the row.
pub async fn write_scratch(session: &mut Session, count: usize, lease: i64) -> Result<Keys> {
    session.pause().await?;
    let keys = Keys::new(SCRATCH, count)
        .write_leased(session, lease)
        .await?;
    session.resume().await?;
    Ok(keys)
}

async fn delete_keys(session: &mut Session) -> Result<()> {
    let keys = write_scratch(session, SINGLE_DELETES, NO_LEASE).await?;
    for number in 0..keys.count {
        let request = DeleteRangeRequest {
            key: keys.key(number),
            ..Default::default()
        };
        let response = session.kv().delete_range(request).await?.into_inner();
        check("deleted keys", response.deleted, 1)?;
    }
    Ok(())
}

async fn delete_prefix(session: &mut Session, prev_kv: bool) -> Result<()> {
    let keys = write_scratch(session, session.size.tenth(), NO_LEASE).await?;
    keys.delete(session, prev_kv).await
}
