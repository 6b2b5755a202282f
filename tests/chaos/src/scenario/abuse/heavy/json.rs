//! Sends put requests as JSON, with values of nearly the maximum size.

use anyhow::bail;
use bytes::Bytes;
use tokio::task::JoinSet;

use crate::scenario::abuse::{
    test_cluster::Target,
    wire::{Http2, JSON, read_all},
};

/// The size of the value in base64. A request may have 1.5 MiB, which leaves at most 1,572,839 bytes for
/// the value.
const BASE64_BYTES: usize = 1_572_000 / 3 * 4;

/// Concurrent puts to each member.
pub const CONCURRENCY: usize = 10;

pub async fn run(target: Target) -> anyhow::Result<usize> {
    let rounds = target.scale(3, 30);
    // Both fields are in base64. Decoded, the key is "json", and the value consists of zero bytes.
    let value = "A".repeat(BASE64_BYTES);
    let text = Bytes::from(format!("{{\"key\":\"anNvbg==\",\"value\":\"{value}\"}}"));
    let mut clients = JoinSet::new();
    for client in 0..CONCURRENCY * target.ports.len() {
        let (target, text) = (target.clone(), text.clone());
        clients.spawn(async move {
            let connection = Http2::connect(target.port(client)).await?;
            let headers = [JSON, ("authorization", target.token.to_str()?)];
            for _ in 0..rounds {
                let put = connection.post("/v3/kv/put", &headers, text.clone(), true);
                let response = put.await?.response.await?;
                let status = response.status();
                read_all(response.into_body()).await?;
                if !status.is_success() {
                    bail!("a put as JSON failed with status {status}");
                }
            }
            anyhow::Ok(rounds)
        });
    }
    clients.join_all().await.into_iter().sum()
}
