//! Authenticated clients with very large or very many requests. Their requests must succeed without disturbing the
//! ordinary client.

pub mod bursts;
pub mod cold_keys;
pub mod deletes;
pub mod json;
pub mod lists;
pub mod puts;
pub mod reconnects;
pub mod watches;

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use anyhow::{Context, bail};
use bytes::Bytes;
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request as Operation};
use tokio::task::JoinSet;
use tonic::Code;

use super::test_cluster::Target;
use crate::{connection::Connection, convert};

/// The default limit of operations in a transaction.
const TXN_OPERATIONS: usize = 128;

/// How many requests [`fill`] sends at the same time.
const FILLERS: usize = 8;

/// Sends `count` requests, `concurrency` at a time, distributed over the members.
async fn send_requests<F, R>(
    target: &Target,
    concurrency: usize,
    count: usize,
    request: F,
) -> anyhow::Result<usize>
where
    F: Fn(Target, Connection, usize) -> R + Clone + Send + Sync + 'static,
    R: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    let counter = Arc::new(AtomicUsize::new(0));
    let connections = target.connect()?;
    let mut clients = JoinSet::new();
    for connection in connections.iter().cycle().take(concurrency) {
        let (target, connection) = (target.clone(), connection.clone());
        let (counter, request) = (Arc::clone(&counter), request.clone());
        clients.spawn(async move {
            loop {
                let number = counter.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return anyhow::Ok(());
                }
                request(target.clone(), connection.clone(), number)
                    .await
                    .with_context(|| format!("request {number} of {count}"))?;
            }
        });
    }
    while let Some(client) = clients.join_next().await {
        client??;
    }
    Ok(count)
}

/// Puts `count` keys with the same value, many in each transaction.
async fn fill(
    target: &Target,
    prefix: &'static str,
    count: usize,
    value: Bytes,
) -> anyhow::Result<()> {
    let txn_count = count.div_ceil(TXN_OPERATIONS);
    let send_txn = move |target: Target, connection: Connection, number: usize| {
        let first = number * TXN_OPERATIONS;
        let keys = first..count.min(first + TXN_OPERATIONS);
        let puts = keys.map(|key| Some(Operation::RequestPut(put(prefix, key, &value))));
        let txn = convert::txn_of(puts);
        async move {
            connection.kv().txn(target.request(txn)).await?;
            Ok(())
        }
    };
    send_requests(target, FILLERS, txn_count, send_txn)
        .await
        .map(drop)
}

fn put(prefix: &str, number: usize, value: &Bytes) -> pb::PutRequest {
    convert::put_bytes(format!("{prefix}/{number:08}"), value.clone())
}

/// The range of all keys below `prefix/`.
fn range_of(prefix: &str) -> (Bytes, Bytes) {
    // "0" follows "/".
    (format!("{prefix}/").into(), format!("{prefix}0").into())
}

/// An overloaded member may reject a request. All other errors are failures.
fn allow_overload<T>(response: Result<T, tonic::Status>) -> anyhow::Result<()> {
    match response {
        Err(status) if status.code() != Code::ResourceExhausted => bail!(status),
        _ => Ok(()),
    }
}
