//! Requests with responses of 100 MiB. Some clients read the responses, others do not.

use anyhow::{Context, bail};
use mainstay_proto::etcdserverpb as pb;
use tokio::{task::JoinSet, time::sleep};

use super::{
    puts::{KEYS, PREFIX, VALUE_BYTES},
    range_of,
};
use crate::scenario::abuse::{
    test_cluster::Target,
    unauthenticated::hold_time,
    wire::{DEFAULT_WINDOW_BYTES, Http2, read_all},
};

/// How many clients request a list of keys at the same time. The clients are spread over all members.
pub const CONCURRENCY: usize = 6;

fn request() -> pb::RangeRequest {
    let (key, range_end) = range_of(PREFIX);
    pb::RangeRequest {
        key,
        range_end,
        ..Default::default()
    }
}

/// Each client reads its lists as fast as it can.
pub async fn read(target: Target) -> anyhow::Result<usize> {
    let rounds = target.scale(2, 20);
    let mut clients = JoinSet::new();
    for client in 0..CONCURRENCY {
        let target = target.clone();
        clients.spawn(async move {
            let connection = Http2::connect(target.port(client)).await?;
            let request = request();
            for _ in 0..rounds {
                let response = connection.call("KV/Range", target.token.to_str()?, &request);
                let length = read_all(response.await?).await;
                let length = length.context("cannot read a list")?;
                if length < KEYS * VALUE_BYTES {
                    bail!("a list has only {length} bytes");
                }
            }
            anyhow::Ok(rounds)
        });
    }
    clients.join_all().await.into_iter().sum()
}

/// Each client requests a list and does not read the response.
pub async fn leave_unread(target: Target) -> anyhow::Result<usize> {
    let request = request();
    let mut held = Vec::new();
    for client in 0..CONCURRENCY {
        let connection = Http2::with_window(target.port(client), DEFAULT_WINDOW_BYTES).await?;
        let response = connection.call("KV/Range", target.token.to_str()?, &request);
        held.push((response.await?, connection));
    }
    sleep(hold_time(&target)).await;
    Ok(held.len())
}

/// Deletes 100 MiB in one request with `prev_kv`, so that the response contains all deleted values.
pub async fn delete(target: Target) -> anyhow::Result<usize> {
    let (key, range_end) = range_of(PREFIX);
    let request = pb::DeleteRangeRequest {
        key,
        range_end,
        prev_kv: true,
    };
    let connection = Http2::connect(target.ports[0]).await?;
    let response = connection.call("KV/DeleteRange", target.token.to_str()?, &request);
    match read_all(response.await?).await? {
        length if length >= KEYS * VALUE_BYTES => Ok(KEYS),
        length => bail!("the response has only {length} bytes"),
    }
}
