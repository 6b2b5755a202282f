//! Disconnects members from the network. No TCP connection is refused or reset, so clients notice only that
//! responses are missing.

use std::time::Instant;

use anyhow::{Context, Result};

use super::recording::{Recording, Writer};
use super::reflectors::{check_cache, follow};
use super::{Fixture, poll, put_with_retries, wait_for};
use crate::support::network::Network;

/// Disconnects each member once. Each time, a watch and a reflector must receive the writes made
/// meanwhile. At the end, the watch has reported each write once, and the cache equals the store.
pub async fn run(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let reflector = client.reflect("p/");
    let cache = reflector.cache();
    let reflector_task = tokio::spawn(follow(reflector, "p/end"));
    wait_for("the first list", cache.synced()).await?;
    let recording = Recording::start(&client, "p/").await?;
    let writer = Writer::start(fixture.client()?, "p/");
    for member in 0..fixture.cluster.members.len() {
        network(fixture)?.disconnect(member)?;
        let (since, new_key) = (Instant::now(), format!("p/mark{member}"));
        let other_client = fixture.client_of((member + 1) % fixture.cluster.members.len())?;
        let write = put_with_retries(&other_client, &new_key, "");
        wait_for("a write to another member", write).await??;
        poll("the new key in the cache and the watch", async || {
            let arrived = cache.get(&new_key).is_some() && recording.has_key(&new_key);
            Ok(arrived.then_some(()))
        })
        .await?;
        let time = since.elapsed();
        println!("m{member} disconnected, change received after {time:.1?}");
        network(fixture)?.reconnect(member)?;
        fixture.cluster.wait_ready().await?;
    }
    writer.stop().await?;
    recording.check(&client).await?;
    let reflector = wait_for("the reflector", reflector_task).await???;
    check_cache(&client, "p/", &reflector, 1).await
}

fn network<'s>(fixture: &'s Fixture<'_>) -> Result<&'s Network> {
    let network = fixture.cluster.network.as_ref();
    network.context("the cluster has no test network")
}
