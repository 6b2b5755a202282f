//! Checks the messages of a snapshot stream. etcd and Mainstay must follow the same rules.

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb as pb;

use super::tools::Tools;
use super::{Product, fill};
use crate::support::cluster::Cluster;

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
        // Mainstay sends messages without data while it prepares the backup.
        if !message.blob.is_empty() {
            messages.push(message);
        }
    }
    Ok(messages)
}

fn check(messages: &[pb::SnapshotResponse]) -> Result<()> {
    let (checksum, data) = messages.split_last().context("the stream is empty")?;
    let (last, earlier) = data.split_last().context("no message has data")?;
    let size = checksum.blob.len();
    ensure!(size == CHECKSUM_BYTES, "the checksum has {size} bytes");
    ensure!(earlier.len() > 8, "only {} full messages", earlier.len());
    let is_full = |message: &pb::SnapshotResponse| message.blob.len() == BLOB_BYTES;
    ensure!(earlier.iter().all(is_full), "a message is not full");
    let size = last.blob.len();
    ensure!(
        (1..=BLOB_BYTES).contains(&size),
        "the last message with data has {size} bytes"
    );
    let mut remaining: usize = data.iter().map(|message| message.blob.len()).sum();
    for message in data {
        remaining -= message.blob.len();
        let found = message.remaining_bytes;
        ensure!(
            found == remaining as u64,
            "remaining_bytes is {found}, expected {remaining}"
        );
    }
    ensure!(checksum.remaining_bytes == 0, "bytes remain at the end");
    for message in messages {
        ensure!(
            message.version == "3.7.0",
            "a message has the unexpected version {:?}",
            message.version
        );
        ensure!(message.header.is_none(), "a message has a header");
    }
    Ok(())
}
