//! Checks the messages of a snapshot stream. Both servers must follow the same rules.

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb as pb;

use super::tools::Tools;
use super::{Product, fill};
use crate::cluster::Cluster;

/// Number of bytes of the database in one message. The last message with data may have fewer.
const BLOB_BYTES: usize = 32 * 1024;
/// Size of the checksum. The last message of the stream contains the checksum and no data.
const CHECKSUM_BYTES: usize = 32;

pub async fn run(tools: &Tools) -> Result<()> {
    for product in [Product::Etcd, Product::Mainstay] {
        let cluster = Cluster::start(&product.plan(tools, 1)).await?;
        fill::write_all_kinds(&cluster).await?;
        let messages = messages(&cluster).await?;
        check(&messages).with_context(|| format!("{product:?}"))?;
    }
    Ok(())
}

async fn messages(cluster: &Cluster) -> Result<Vec<pb::SnapshotResponse>> {
    let mut connection = cluster.connect(0).await?;
    let stream = connection.maintenance.snapshot(pb::SnapshotRequest {});
    let mut stream = stream.await?.into_inner();
    let mut messages = Vec::new();
    while let Some(message) = stream.message().await? {
        messages.push(message);
    }
    Ok(messages)
}

fn check(messages: &[pb::SnapshotResponse]) -> Result<()> {
    let (checksum, data) = messages.split_last().context("no message")?;
    let (last, full) = data.split_last().context("no data")?;
    let size = checksum.blob.len();
    ensure!(size == CHECKSUM_BYTES, "the checksum has {size} bytes");
    ensure!(full.len() > 8, "{} messages", full.len());
    let is_full = |message: &pb::SnapshotResponse| message.blob.len() == BLOB_BYTES;
    ensure!(full.iter().all(is_full), "a message has another size");
    let size = last.blob.len();
    ensure!((1..=BLOB_BYTES).contains(&size), "last message: {size}");
    let mut remaining: usize = data.iter().map(|message| message.blob.len()).sum();
    for message in data {
        remaining -= message.blob.len();
        let found = message.remaining_bytes;
        ensure!(found == remaining as u64, "{found} remain, not {remaining}");
    }
    ensure!(checksum.remaining_bytes == 0, "bytes remain at the end");
    for message in messages {
        ensure!(message.version == "3.7.0", "version {:?}", message.version);
        ensure!(message.header.is_none(), "a message has a header");
    }
    Ok(())
}
