//! Receives a snapshot into a temporary directory. Raft gets the snapshot only after it was
//! received completely, verified and opened as a store. If one of these steps fails, the sender gets
//! the error, and this member continues with its current store.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use mainstay_mvcc::{Options, ReceivedSnapshot, SnapshotFile, SnapshotInfo};
use mainstay_proto::peer;
use prost::Message;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::SnapshotData;
use super::scratch_dir::ScratchDir;
use crate::codec::{self, DecodeError};
use crate::observer::Observer;
use crate::peer::frame::{Frame, MessageKind, put_frame, read_frame, send};
use crate::types::{Raft, Snapshot, SnapshotMeta, Vote, term_of};

/// Maximum files in one snapshot. RocksDB has a few hundred for hundreds of gigabytes.
const FILES_MAX: usize = 100_000;
/// Timeout for the file list. The sender flushes and checksums all files first.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout between two chunks. If the sender vanishes, the received files are deleted.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Lets raft install only one snapshot at a time. While openraft installs one, it queues further
/// requests. Without this lock, a second snapshot would remove log entries that openraft still has to
/// apply, and openraft would panic (<https://github.com/databendlabs/openraft/issues/2116>, open as of openraft
/// alpha.37). A static is enough, because a process has only one member.
static INSTALLING: Mutex<()> = Mutex::const_new(());

/// Settings for receiving snapshots.
pub struct ReceiveOptions {
    /// Directory for received files. They are copied if the store is on another file system.
    pub scratch: PathBuf,
    /// Options of the store that replaces the current one.
    pub store: Options,
    pub observer: Arc<dyn Observer>,
}

#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error("snapshot connection: {0}")]
    Io(#[from] std::io::Error),
    #[error("snapshot message: {0}")]
    Decode(#[from] DecodeError),
    #[error("snapshot message: {0}")]
    Prost(#[from] prost::DecodeError),
    #[error("the sender of the snapshot stopped sending")]
    Silent,
    #[error("invalid snapshot message: {0}")]
    Protocol(&'static str),
    #[error("the snapshot contains an invalid file name: {0:?}")]
    Name(String),
    #[error("cannot use the snapshot: {0}")]
    Store(#[from] mainstay_mvcc::Error),
    #[error("opening the snapshot was interrupted")]
    Interrupted,
    #[error("raft did not accept the snapshot: {0}")]
    Raft(String),
}

/// Serves one snapshot connection: receives the snapshot, installs it and responds.
pub async fn serve<R, W>(
    raft: &Raft,
    options: &ReceiveOptions,
    reader: &mut R,
    writer: &mut W,
) -> Result<(), ReceiveError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let end = match receive_and_install(raft, options, reader).await {
        Ok(vote) => peer::SnapshotEnd {
            vote: Some(codec::encode_vote(&vote)),
            error: String::new(),
        },
        Err(error) => {
            tracing::warn!(%error, "cannot use a received snapshot");
            peer::SnapshotEnd {
                vote: None,
                error: error.to_string(),
            }
        }
    };
    let mut out = BytesMut::new();
    put_frame(&mut out, MessageKind::SnapshotEnd, 0, &end);
    send(writer, &out).await?;
    Ok(())
}

async fn receive_and_install<R: AsyncRead + Unpin>(
    raft: &Raft,
    options: &ReceiveOptions,
    reader: &mut R,
) -> Result<Vote, ReceiveError> {
    let (vote, snapshot) = receive(options, reader).await?;
    install(raft, vote, snapshot).await
}

/// Installs a snapshot. Returns this member's vote once the snapshot's store has replaced the
/// current one.
pub(super) async fn install(
    raft: &Raft,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<Vote, ReceiveError> {
    let _guard = INSTALLING.lock().await;
    let response = raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map_err(|error| ReceiveError::Raft(error.to_string()))?;
    Ok(response.vote)
}

/// Receives a snapshot. Returns the sender's vote and the opened snapshot.
pub(super) async fn receive<R: AsyncRead + Unpin>(
    options: &ReceiveOptions,
    reader: &mut R,
) -> Result<(Vote, Snapshot), ReceiveError> {
    let first = next_frame(reader, BEGIN_TIMEOUT).await?;
    if first.kind != MessageKind::SnapshotBegin {
        return Err(ReceiveError::Protocol(
            "the first message is not SnapshotBegin",
        ));
    }
    let begin = peer::SnapshotBegin::decode(first.payload)?;
    let vote = codec::decode_vote(begin.vote)?;
    let meta = begin.meta.ok_or(DecodeError::Missing("meta"))?;
    let info = info_of(&meta, begin.files)?;
    // Dropping `received_files` deletes the directory, unless the store has taken over the directory. The
    // thread that opens the files owns `received_files`, so the files are not deleted while they are in use.
    let received_files = ScratchDir::new(&options.scratch, "receive");
    tokio::fs::create_dir_all(&received_files.dir).await?;
    tracing::info!(
        files = info.files.len(),
        bytes = info
            .files
            .iter()
            .fold(0, |sum: u64, file| sum.saturating_add(file.size)),
        "receiving a snapshot"
    );
    let began = Instant::now();
    write_files(reader, &received_files.dir, &info).await?;
    let membership = meta.membership.ok_or(DecodeError::Missing("membership"))?;
    let last = meta.last.map(codec::decode_log_id);
    if last.is_some_and(|last| term_of(&last) > vote.leader_id.term) {
        return Err(DecodeError::Order.into());
    }
    let meta = SnapshotMeta {
        last_log_id: last,
        last_membership: codec::decode_stored_membership(membership)?,
    };
    let store_options = options.store.clone();
    let open_began = Instant::now();
    // Verifying and opening the files takes a while for large stores.
    let open_task = tokio::task::spawn_blocking(move || {
        ReceivedSnapshot::open(store_options, &received_files.dir, &info)
    });
    let received = open_task.await.map_err(|_| ReceiveError::Interrupted)??;
    options
        .observer
        .snapshot_received(began.elapsed(), open_began.elapsed());
    let snapshot = Snapshot {
        meta,
        snapshot: SnapshotData::Received(received),
    };
    Ok((vote, snapshot))
}

fn info_of(
    meta: &peer::SnapshotMeta,
    files: Vec<peer::SnapshotFile>,
) -> Result<SnapshotInfo, ReceiveError> {
    if files.len() > FILES_MAX {
        return Err(ReceiveError::Protocol("too many files"));
    }
    let files = files
        .into_iter()
        .map(|file| {
            // Only plain file names: a path could point outside the directory.
            let mut parts = Path::new(&file.name).components();
            match (parts.next(), parts.next()) {
                (Some(Component::Normal(_)), None) => Ok(SnapshotFile {
                    name: file.name,
                    size: file.size,
                    crc32c: file.crc32c,
                }),
                _ => Err(ReceiveError::Name(file.name)),
            }
        })
        .collect::<Result<_, _>>()?;
    Ok(SnapshotInfo {
        applied: meta.applied.clone(),
        revision: meta.revision,
        files,
    })
}

/// Writes the chunks to the files. The chunks arrive file by file and in order, so only one file
/// is open at a time.
async fn write_files<R: AsyncRead + Unpin>(
    reader: &mut R,
    dir: &Path,
    info: &SnapshotInfo,
) -> Result<(), ReceiveError> {
    // The open file, with its number and the bytes written so far.
    let mut open_file: Option<(usize, File, u64)> = None;
    for file in &info.files {
        // Empty files have no chunks, so create all files first.
        File::create(dir.join(&file.name)).await?;
    }
    loop {
        let frame = next_frame(reader, CHUNK_TIMEOUT).await?;
        if frame.kind == MessageKind::SnapshotEnd {
            break;
        }
        if frame.kind != MessageKind::SnapshotChunk {
            return Err(ReceiveError::Protocol("expected a chunk or the end"));
        }
        let chunk = peer::SnapshotChunk::decode(frame.payload)?;
        let number = chunk.file as usize;
        let file_info = info
            .files
            .get(number)
            .ok_or(ReceiveError::Protocol("a chunk has an unknown file number"))?;
        if open_file
            .as_ref()
            .is_none_or(|(current, ..)| *current != number)
        {
            close(open_file.take()).await?;
            open_file = Some((number, File::create(dir.join(&file_info.name)).await?, 0));
        }
        let Some((_, file, written)) = open_file.as_mut() else {
            continue;
        };
        let chunk_end = written.saturating_add(chunk.data.len() as u64);
        if chunk.offset != *written || chunk_end > file_info.size {
            return Err(ReceiveError::Protocol("a chunk has a wrong offset or size"));
        }
        file.write_all(&chunk.data).await?;
        *written = chunk_end;
    }
    close(open_file).await
}

async fn close(open_file: Option<(usize, File, u64)>) -> Result<(), ReceiveError> {
    if let Some((_, mut file, _)) = open_file {
        file.flush().await?;
    }
    Ok(())
}

async fn next_frame<R: AsyncRead + Unpin>(
    reader: &mut R,
    limit: Duration,
) -> Result<Frame, ReceiveError> {
    timeout(limit, read_frame(reader))
        .await
        .map_err(|_| ReceiveError::Silent)??
        .ok_or(ReceiveError::Protocol(
            "the connection was closed too early",
        ))
}
