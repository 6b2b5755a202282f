//! Sends a snapshot (`frames.rs`). The sender reads each file once.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_proto::peer;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::frames::{self, SIGNS_SILENCE_MAX, SILENCE_MAX};
use super::linked::{Chunks, LinkedSnapshot};
use super::pins::LogPins;
use super::progress::{Progress, total_bytes};
use super::transfers::{Attempt, Transfer};
use super::{Snapshot, SnapshotData, Source};
use crate::codec::{self, applied};
use crate::peer::client::PeerClient;
use crate::peer::dial::dial;
use crate::peer::frame::{ConnectionKind, MessageKind};
use crate::peer::{PeerError, SharedTraffic};
use crate::types::{SnapshotMeta, Vote};

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("snapshot files or connection: {0}")]
    Io(#[from] std::io::Error),
    #[error("invalid response to the snapshot: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("cannot create the snapshot: {0}")]
    Store(#[from] mainstay_mvcc::Error),
    #[error("the receiver refused the snapshot: {0}")]
    Refused(String),
    #[error("the receiver found damage in the snapshot: {0}")]
    Damaged(String),
    #[error(
        "the store has format {format}, but member {member} knows only format {known}; upgrade it"
    )]
    Format {
        member: MemberId,
        known: u32,
        format: u32,
    },
    #[error("the log has moved past its position; a newer one follows")]
    Outdated,
    #[error("a received snapshot cannot be sent")]
    NotLocal,
}

/// Resets the metric of the remaining bytes when it is dropped.
struct SnapshotInProgress(SharedTraffic);

impl Drop for SnapshotInProgress {
    fn drop(&mut self) {
        self.0.snapshot_remaining_bytes.store(0, Relaxed);
    }
}

/// Sends the current store, or the rest of an interrupted snapshot, and returns the receiver's vote. `format` is
/// that of the store.
pub async fn send_snapshot(
    client: &PeerClient,
    pins: &Arc<LogPins>,
    vote: Vote,
    snapshot: Snapshot,
    format: u32,
) -> Result<Vote, SendError> {
    let SnapshotData::Local(source) = snapshot.snapshot else {
        return Err(SendError::NotLocal);
    };
    let (target, traffic) = (client.target(), client.traffic());
    let probe = peer::ProbeRequest {
        member: target.from.0,
        ..Default::default()
    };
    let receiver: peer::ProbeResponse = client
        .call(MessageKind::Probe, &probe, PROBE_TIMEOUT)
        .await?;
    let (member, known) = (target.to, receiver.versions.unwrap_or_default().format);
    if known < format {
        return Err(SendError::Format {
            member,
            known,
            format,
        });
    }
    let _in_progress = SnapshotInProgress(traffic.clone());
    let attempt = match source.transfers.resume(target.to, &snapshot.meta) {
        Some(attempt) => attempt,
        None => begin_transfer(source, pins, target.to, snapshot.meta).await?,
    };
    let linked = &attempt.transfer.linked;
    let begin = describe(linked, vote)?;
    let signs_within = target.dialler.pace.stretch(SIGNS_SILENCE_MAX);
    traffic.link.begin_stall(Instant::now());
    let mut connection = dial(target, ConnectionKind::Snapshot).await?;
    let (reader, writer) = (&mut connection.reader, &mut connection.writer);
    let result = exchange(reader, writer, traffic, linked, &begin, signs_within).await;
    if result.is_ok() {
        traffic.link.end_stall();
    }
    if let Err(SendError::Damaged(_)) = result {
        // This logs whether the damage is on this member.
        drop(linked.verify().await);
    }
    if matches!(result, Ok(_) | Err(SendError::Damaged(_))) {
        attempt.end_transfer();
    }
    result
}

async fn begin_transfer(
    source: Source,
    pins: &Arc<LogPins>,
    member: MemberId,
    meta: SnapshotMeta,
) -> Result<Attempt, SendError> {
    // After the snapshot, openraft sends the entries that follow `last_log_id`, even if the files already
    // contain some of them. So these entries must stay in the log.
    let pin = pins.pin(meta.last_log_id.map_or(0, |id| id.index));
    if !pin.is_held() {
        return Err(SendError::Outdated);
    }
    let transfers = source.transfers.clone();
    let linked = LinkedSnapshot::create(source).await?;
    pin.set_snapshot_bytes(total_bytes(&linked.info.files));
    tracing::info!(member = member.to_string(), "a member needs a snapshot");
    Ok(transfers.begin(member, Arc::new(Transfer { meta, linked, pin })))
}

/// The first message.
pub(super) fn describe(
    linked: &LinkedSnapshot,
    vote: Vote,
) -> Result<peer::SnapshotBegin, SendError> {
    let (last, membership) = applied::decode_id_and_membership(&linked.info.applied)?;
    let files = linked.info.files.iter().map(|file| peer::SnapshotFile {
        name: file.name.clone(),
        size: file.size,
    });
    Ok(peer::SnapshotBegin {
        vote: Some(codec::encode_vote(&vote)),
        meta: Some(peer::SnapshotMeta {
            last: last.as_ref().map(codec::encode_log_id),
            membership: Some(codec::encode_stored_membership(&membership)),
            applied: linked.info.applied.clone(),
            revision: linked.info.revision,
        }),
        files: files.collect(),
        transfer: linked.id,
    })
}

/// Sends what the receiver lacks, and waits until it has installed the snapshot. `signs_within` is the time limit
/// between two of the receiver's signs of life.
pub(super) async fn exchange<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: &mut R,
    writer: &mut W,
    traffic: &SharedTraffic,
    linked: &LinkedSnapshot,
    begin: &peer::SnapshotBegin,
    signs_within: Duration,
) -> Result<Vote, SendError> {
    let on_sign = || {
        traffic.link.end_stall();
        traffic.link.begin_stall(Instant::now());
    };
    frames::write(writer, MessageKind::SnapshotBegin, begin).await?;
    let response = frames::read_with_signs(reader, SILENCE_MAX, on_sign).await?;
    if response.kind == MessageKind::SnapshotEnd {
        return vote_of(peer::SnapshotEnd::decode(response.payload)?);
    }
    let first = peer::SnapshotChunk::decode(response.payload)?;
    let mut response = pin!(frames::read_with_signs(reader, signs_within, on_sign));
    let response = tokio::select! {
        sent = send_files(writer, traffic, linked, &first) => {
            sent?;
            response.await?
        }
        early = &mut response => early?,
    };
    vote_of(peer::SnapshotEnd::decode(response.payload)?)
}

fn vote_of(end: peer::SnapshotEnd) -> Result<Vote, SendError> {
    match (end.error.is_empty(), end.damaged) {
        (true, _) => {
            codec::decode_vote(end.vote).map_err(|error| SendError::Refused(error.to_string()))
        }
        (false, true) => Err(SendError::Damaged(end.error)),
        (false, false) => Err(SendError::Refused(end.error)),
    }
}

/// Sends the files from the file and offset of `first` on, and the end message.
pub(super) async fn send_files<W: AsyncWrite + Unpin>(
    writer: &mut W,
    traffic: &SharedTraffic,
    linked: &LinkedSnapshot,
    first: &peer::SnapshotChunk,
) -> Result<(), SendError> {
    let (first, first_offset) = (first.file as usize, first.offset);
    let mut progress = Progress::begin("sending", &linked.info.files, first);
    for (number, file) in linked.info.files.iter().enumerate().skip(first) {
        let mut chunks = Chunks::open(&linked.links.dir.join(&file.name), file.size).await?;
        while let Some((offset, data)) = chunks.next().await? {
            let remaining_bytes = &traffic.snapshot_remaining_bytes;
            remaining_bytes.store(progress.remaining_bytes, Relaxed);
            progress.advance(data.len());
            // The receiver has this chunk, but the checksums of the later ones include it.
            if number == first && offset < first_offset {
                continue;
            }
            let chunk = peer::SnapshotChunk {
                file: u32::try_from(number).unwrap_or(u32::MAX),
                offset,
                data,
                crc32c: chunks.crc32c,
            };
            traffic.count_sent(frames::write(writer, MessageKind::SnapshotChunk, &chunk).await?);
        }
    }
    traffic.snapshot_remaining_bytes.store(0, Relaxed);
    let end = peer::SnapshotEnd::default();
    frames::write(writer, MessageKind::SnapshotEnd, &end).await?;
    Ok(())
}
