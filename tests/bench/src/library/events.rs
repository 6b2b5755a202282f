//! Measures how fast a backlog of events is received: by our reflector, which keeps a copy of all keys,
//! and by the watch of `etcd-client`, which keeps nothing.

use anyhow::{Context, Result, ensure};
use etcd_client::{EventType, WatchOptions};
use mainstay_client::kv::Op;
use mainstay_client::reflector::Change;
use mainstay_client::{Client, Error};

use super::{Measurement, measure, run_both};

const PREFIX: &str = "bench/event/";
const KEYS: u64 = 100_000;
/// How many times each key is written before the client starts to receive.
const WRITES: u64 = 10;
/// The number of puts in each transaction; etcd allows 128.
const TXN_PUTS: u64 = 100;
const VALUE: [u8; 256] = [b'e'; 256];

/// Writes every key once, before a client watches.
pub async fn fill(url: &str) -> Result<()> {
    write(&Client::builder().endpoint(url).build()?).await?;
    Ok(())
}

/// Measures both clients. The result of `etcd-client` comes first.
pub async fn measure_events(url: &str, ours_first: bool) -> Result<[Measurement; 2]> {
    run_both(ours_first, measure_watch(url), measure_reflector(url)).await
}

/// Writes every key once. Returns the last revision.
async fn write(client: &Client) -> Result<i64, Error> {
    let mut last = 0;
    for first in (0..KEYS).step_by(TXN_PUTS as usize) {
        let keys = first..first + TXN_PUTS;
        let puts = keys.map(|key| Op::put(format!("{PREFIX}{key:06}"), VALUE));
        last = puts
            .fold(client.txn(), |txn, put| txn.then(put))
            .await?
            .revision;
    }
    Ok(last)
}

/// Writes every key [`WRITES`] times. Returns the last revision.
async fn write_backlog(url: &str) -> Result<i64> {
    let client = Client::builder().endpoint(url).build()?;
    let mut last = 0;
    for _ in 0..WRITES {
        last = write(&client).await?;
    }
    Ok(last)
}

async fn measure_reflector(url: &str) -> Result<Measurement> {
    let client = Client::builder().endpoint(url).build()?;
    let mut reflector = client.reflect(PREFIX);
    while !matches!(reflector.next().await?, Change::Synced { .. }) {}
    let last = write_backlog(url).await?;
    let measurement = measure(KEYS * WRITES, async {
        for _ in 0..KEYS * WRITES {
            reflector.next().await?;
        }
        Ok(())
    });
    let measurement = measurement.await?;
    let revision = reflector.cache().revision();
    ensure!(
        revision >= last,
        "the reflector is at revision {revision}, expected {last}"
    );
    Ok(measurement)
}

async fn measure_watch(url: &str) -> Result<Measurement> {
    let mut client = etcd_client::Client::connect([url], None).await?;
    let options = WatchOptions::new().with_prefix();
    let mut stream = client.watch(PREFIX, Some(options)).await?;
    let last = write_backlog(url).await?;
    measure(KEYS * WRITES, async {
        let mut received = 0;
        while received < KEYS * WRITES {
            let response = stream.message().await?.context("the watch has ended")?;
            for event in response.events() {
                let revision = event.kv().map_or(0, |kv| kv.mod_revision());
                let is_expected = event.event_type() == EventType::Put && revision <= last;
                ensure!(is_expected, "unexpected event: {event:?}");
                received += 1;
            }
        }
        Ok(())
    })
    .await
}
