//! Many clients reconnect at the same time, as after a network failure or the restart of a proxy.

use std::time::Duration;

use anyhow::Context;
use tokio::{task::JoinSet, time::timeout};

use crate::{
    convert,
    scenario::abuse::{
        test_cluster::Target,
        wire::{DEFAULT_WINDOW_BYTES, Http2, read_all, tls},
    },
};

/// Each client must get its response within this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Each client opens a connection with a full TLS handshake and reads a key.
pub async fn run(target: Target) -> anyhow::Result<usize> {
    let mut clients = JoinSet::new();
    for client in 0..target.scale(1000, 5000) {
        let target = target.clone();
        clients.spawn(async move {
            let read = timeout(RESPONSE_TIMEOUT, connect_and_read(&target, client)).await;
            read.with_context(|| format!("no response within {RESPONSE_TIMEOUT:?}"))?
        });
    }
    let mut served = 0;
    while let Some(client) = clients.join_next().await {
        client?.with_context(|| format!("after {served} clients had succeeded"))?;
        served += 1;
    }
    Ok(served)
}

async fn connect_and_read(target: &Target, client: usize) -> anyhow::Result<()> {
    let stream = tls::dial(target.port(client), target.tls.clone()).await?;
    let connection = Http2::over(stream, DEFAULT_WINDOW_BYTES).await?;
    let read = convert::range("health", "", 0, 0, false);
    let response = connection.call("KV/Range", target.token.to_str()?, &read);
    read_all(response.await?).await.map(drop)
}
