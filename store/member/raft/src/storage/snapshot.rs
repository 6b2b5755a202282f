//! Snapshots that members send to each other: RocksDB's files.
//!
//! For openraft a snapshot is just a position: all entries up to it are in RocksDB's files, so they
//! can be removed from the log. The files are linked or copied when a snapshot is sent. By then they
//! may contain more entries than openraft asked for, so the sender also sends the real position.

mod frames;
mod linked;
pub mod pins;
mod progress;
pub mod receive;
mod received_files;
mod scratch_dir;
pub mod send;
#[cfg(test)]
mod tests;
pub mod transfers;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use mainstay_mvcc::{ReceivedSnapshot, Store};
use mainstay_threads::Work;
use openraft::storage::RaftSnapshotBuilder;
use openraft::type_config::alias::SnapshotOf;

use crate::codec::applied;
use crate::types::{SnapshotMeta, TypeConfig};

pub type Snapshot = SnapshotOf<TypeConfig, SnapshotData>;

pub enum SnapshotData {
    /// The store of this member, to be sent.
    Local(Source),
    /// A snapshot received from another member, verified and opened.
    Received(ReceivedSnapshot),
}

/// The store to send, and the directory for the links to its files.
#[derive(Clone)]
pub struct Source {
    /// Returns the current one. A snapshot or a refill replaces it.
    pub store: Arc<dyn Fn() -> Store + Send + Sync>,
    pub scratch: PathBuf,
    pub transfers: Arc<transfers::Transfers>,
}

/// Reports the position of the last entry in RocksDB's files. The builder flushes the store only if nothing
/// has been flushed yet. Later, `log_compaction` flushes the store when these files are too far behind.
pub struct Builder {
    pub source: Source,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        if let Some(snapshot) = current(&self.source).await? {
            return Ok(snapshot);
        }
        let store = (self.source.store)();
        Work::Write
            .spawn(move || store.flush())
            .await
            .map_err(io::Error::other)?
            .map_err(io::Error::other)?;
        let snapshot = current(&self.source).await?;
        snapshot.ok_or_else(|| io::Error::other("nothing has been applied yet"))
    }
}

/// The snapshot for a follower. It has an older position while a transfer may continue (`transfers.rs`).
pub async fn for_follower(source: &Source) -> Result<Option<Snapshot>, io::Error> {
    match source.transfers.oldest_meta() {
        Some(meta) => {
            let snapshot = SnapshotData::Local(source.clone());
            Ok(Some(Snapshot { meta, snapshot }))
        }
        None => current(source).await,
    }
}

/// The snapshot that RocksDB's files currently contain.
async fn current(source: &Source) -> Result<Option<Snapshot>, io::Error> {
    let store = (source.store)();
    let flushed = Work::Read.spawn(move || store.flushed_applied()).await?;
    let Some(blob) = flushed.map_err(io::Error::other)? else {
        return Ok(None);
    };
    let (last_log_id, last_membership) = applied::decode_id_and_membership(&blob)?;
    Ok(Some(Snapshot {
        meta: SnapshotMeta {
            last_log_id,
            last_membership,
        },
        snapshot: SnapshotData::Local(source.clone()),
    }))
}
