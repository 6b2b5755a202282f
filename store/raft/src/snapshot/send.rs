//! Sends a snapshot: first the list of files, then the chunks in order. The receiver sends one
//! response.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use mainstay_mvcc::SnapshotInfo;
use mainstay_proto::peer;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::time::timeout;

use super::pins::LogPins;
use super::scratch_dir::ScratchDir;
use super::{SnapshotData, Source};
use crate::applied;
use crate::codec;
use crate::peer::dial::{Connection, Target, dial};
use crate::peer::frame::{ConnectionKind, MessageKind, put_frame, read_frame, send};
use crate::peer::{PeerError, SharedTraffic};
use crate::types::{Snapshot, Vote};

/// Bytes of a file per frame. Sending a snapshot of any size needs only this much memory plus the
/// socket buffers.
const CHUNK_BYTES: usize = 1 << 20;

/// Timeout for writing one frame to the receiver.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of the response. The receiver verifies, opens and installs the files first.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("snapshot files: {0}")]
    Io(#[from] std::io::Error),
    #[error("cannot create the snapshot: {0}")]
    Store(#[from] mainstay_mvcc::Error),
    #[error("the receiver refused the snapshot: {0}")]
    Refused(String),
    #[error("the receiver stopped responding")]
    Silent,
    #[error("a received snapshot cannot be sent")]
    NotLocal,
}

/// A directory with links to the files of this member's store, or copies, and their description.
pub(super) struct LinkedSnapshot {
    pub links: ScratchDir,
    pub info: SnapshotInfo,
}

/// While this value exists, the append stream to the receiver of the snapshot tolerates missing responses.
/// The reason is that a member does not respond to appends while it installs a snapshot.
struct SnapshotInProgress(SharedTraffic);

impl SnapshotInProgress {
    fn new(traffic: &SharedTraffic) -> SnapshotInProgress {
        traffic.snapshots.fetch_add(1, Ordering::Relaxed);
        SnapshotInProgress(traffic.clone())
    }
}

impl Drop for SnapshotInProgress {
    fn drop(&mut self) {
        self.0.snapshots.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Sends the current store and returns the receiver's vote.
pub async fn send_snapshot(
    target: Target,
    traffic: SharedTraffic,
    pins: &Arc<LogPins>,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<Vote, SendError> {
    let SnapshotData::Local(source) = snapshot.snapshot else {
        return Err(SendError::NotLocal);
    };
    let Connection {
        mut reader,
        mut writer,
    } = dial(&target, ConnectionKind::Snapshot).await?;
    let _in_progress = SnapshotInProgress::new(&traffic);
    // After the snapshot, openraft sends the entries that follow `last_log_id`, even if the files already
    // contain some of them. So these entries must stay in the log.
    let pin = pins.pin(snapshot.meta.last_log_id.map_or(0, |id| id.index));
    let linked = link_files(source).await?;
    let bytes = linked.info.files.iter().map(|file| file.size).sum();
    pin.set_snapshot_bytes(bytes);
    tracing::info!(
        member = format!("{:x}", target.to),
        files = linked.info.files.len(),
        bytes,
        "sending a snapshot"
    );
    transfer(&mut writer, &traffic, vote, &linked).await?;
    let member = target.to;
    let response = timeout(INSTALL_TIMEOUT, read_frame(&mut reader))
        .await
        .map_err(|_| SendError::Silent)??
        .ok_or(PeerError::Lost { member })?;
    let end = peer::SnapshotEnd::decode(response.payload)
        .map_err(|source| PeerError::Decode { member, source })?;
    if !end.error.is_empty() {
        return Err(SendError::Refused(end.error));
    }
    codec::decode_vote(end.vote).map_err(|error| SendError::Refused(error.to_string()))
}

/// Links or copies the files of the store into a scratch directory, and verifies the files.
pub(super) async fn link_files(source: Source) -> Result<LinkedSnapshot, SendError> {
    tokio::task::spawn_blocking(move || {
        std::fs::create_dir_all(&source.scratch)?;
        let links = ScratchDir::new(&source.scratch, "send");
        let info = source
            .store
            .snapshot_to(&links.dir)
            .inspect_err(report_damage)?;
        Ok(LinkedSnapshot { links, info })
    })
    .await
    .map_err(std::io::Error::other)?
}

/// If the files are damaged, logs what the administrator must do. No receiver would be able to use
/// these files, so retries do not help.
fn report_damage(error: &mainstay_mvcc::Error) {
    if matches!(error, mainstay_mvcc::Error::Corrupt { .. }) {
        tracing::error!(
            %error,
            "the store of this member is damaged, so it cannot send a snapshot: \
             move the leadership to another member, then replace this one"
        );
    }
}

/// Sends the whole snapshot, including the end message.
pub(super) async fn transfer<W: AsyncWrite + Unpin>(
    writer: &mut W,
    traffic: &SharedTraffic,
    vote: Vote,
    linked: &LinkedSnapshot,
) -> Result<(), SendError> {
    let (last, membership) = applied::decode_id_and_membership(&linked.info.applied)?;
    let files = linked.info.files.iter().map(|file| peer::SnapshotFile {
        name: file.name.clone(),
        size: file.size,
        crc32c: file.crc32c,
    });
    let begin = peer::SnapshotBegin {
        vote: Some(codec::encode_vote(&vote)),
        meta: Some(peer::SnapshotMeta {
            last: last.as_ref().map(codec::encode_log_id),
            membership: Some(codec::encode_stored_membership(&membership)),
            applied: linked.info.applied.clone(),
            revision: linked.info.revision,
        }),
        files: files.collect(),
    };
    let mut out = BytesMut::new();
    put_frame(&mut out, MessageKind::SnapshotBegin, 0, &begin);
    write(writer, &out).await?;
    for (number, file) in linked.info.files.iter().enumerate() {
        send_file(writer, traffic, linked, number, &file.name).await?;
    }
    out.clear();
    let end = peer::SnapshotEnd::default();
    put_frame(&mut out, MessageKind::SnapshotEnd, 0, &end);
    write(writer, &out).await
}

async fn send_file<W: AsyncWrite + Unpin>(
    writer: &mut W,
    traffic: &SharedTraffic,
    linked: &LinkedSnapshot,
    number: usize,
    name: &str,
) -> Result<(), SendError> {
    let mut file = tokio::fs::File::open(linked.links.dir.join(name)).await?;
    let mut offset = 0_u64;
    let mut out = BytesMut::new();
    loop {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        while chunk.len() < CHUNK_BYTES && file.read_buf(&mut chunk).await? > 0 {}
        if chunk.is_empty() {
            return Ok(());
        }
        let data: Bytes = chunk.freeze();
        let length = data.len() as u64;
        out.clear();
        let message = peer::SnapshotChunk {
            file: u32::try_from(number).unwrap_or(u32::MAX),
            offset,
            data,
        };
        put_frame(&mut out, MessageKind::SnapshotChunk, 0, &message);
        traffic.count_sent(out.len());
        write(writer, &out).await?;
        offset = offset.saturating_add(length);
    }
}

async fn write<W: AsyncWrite + Unpin>(writer: &mut W, bytes: &[u8]) -> Result<(), SendError> {
    timeout(CHUNK_TIMEOUT, send(writer, bytes))
        .await
        .map_err(|_| SendError::Silent)?
        .map_err(SendError::Io)
}
