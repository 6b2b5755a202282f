//! Watches on large values by clients that do not read the events.

use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;
use prost::Message;
use tokio::time::sleep;

use super::{
    puts::{self, CONCURRENCY, KEYS, PREFIX},
    range_of,
};
use crate::{
    convert,
    scenario::abuse::{
        test_cluster::Target,
        unauthenticated::hold_time,
        wire::{DEFAULT_WINDOW_BYTES, GRPC, Http2, TRAILERS, grpc_message},
    },
};

/// Half of the watches start at the first revision, half at the current one.
pub async fn run(target: Target) -> anyhow::Result<usize> {
    let mut streams = Vec::new();
    for client in 0..target.scale(60, 600) {
        let connection = Http2::with_window(target.port(client), DEFAULT_WINDOW_BYTES).await?;
        let headers = [GRPC, TRAILERS, ("token", target.token.to_str()?)];
        let message = create_watch_message(i64::from(client.is_multiple_of(2)));
        let path = "/etcdserverpb.Watch/Watch";
        streams.push(connection.post(path, &headers, message, false).await?);
    }
    puts::write(&target, CONCURRENCY, KEYS).await?;
    sleep(hold_time(&target)).await;
    Ok(streams.len())
}

fn create_watch_message(start_revision: i64) -> Bytes {
    let (key, range_end) = range_of(PREFIX);
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    grpc_message(false, &convert::create_watch(create).encode_to_vec())
}
