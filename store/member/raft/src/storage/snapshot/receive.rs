//! Receives a snapshot into a temporary directory. Raft gets the snapshot only after it was
//! received completely, verified and opened as a store. If one of these steps fails, the sender gets
//! the error, and this member continues with its current store.

use std::path::PathBuf;
use std::sync::Arc;

use mainstay_mvcc::{Options, ReceivedSnapshot, Store};
use mainstay_proto::peer;
use mainstay_threads::Work;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use super::frames::{self, SIGN_OF_LIFE_INTERVAL, SILENCE_MAX, with_signs_of_life};
use super::received_files::ReceivedFiles;
use super::transfers::KEEP_TIME;
use super::{Snapshot, SnapshotData};
use crate::codec::{self, DecodeError};
use crate::peer::connection::Watched;
use crate::peer::frame::MessageKind;
use crate::process::observer::Observer;
use crate::storage::state_machine::Raft;
use crate::types::{AppendRequest, SnapshotMeta, Vote, term_of};

/// Receives the snapshots of one member.
pub struct Receiver {
    /// Directory for received files. They are copied if the store is on another file system.
    scratch: PathBuf,
    /// Options of the store that replaces the current one.
    store: Options,
    current: Box<dyn Fn() -> Option<Store> + Send + Sync>,
    observer: Arc<dyn Observer>,
    /// The connection that is being served has this lock.
    last: Mutex<LastTransfer>,
    /// The latest term of a sender. A new connection of this or a later term ends the transfer of the previous one, which
    /// may have broken unnoticed.
    latest_term: watch::Sender<u64>,
}

/// What is left of the last transfer.
#[derive(Default)]
struct LastTransfer {
    /// With the time of the interruption.
    interrupted: Option<(ReceivedFiles, Instant)>,
    /// The id of an installed transfer, and the response, which the sender may not have got.
    installed: Option<(u64, Vote)>,
}

#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error("snapshot connection: {0}")]
    Io(#[from] std::io::Error),
    #[error("snapshot message: {0}")]
    Decode(#[from] DecodeError),
    #[error("snapshot message: {0}")]
    Prost(#[from] prost::DecodeError),
    #[error("a newer connection sends a snapshot")]
    Replaced,
    #[error("a leader of a later term sends snapshots to this member")]
    Deposed,
    #[error("the snapshot needs {needed} bytes of disk space, but only {free} are free")]
    NoSpace { needed: u64, free: u64 },
    #[error("the file {0:?} of the snapshot has a wrong checksum")]
    Checksum(String),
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

impl Receiver {
    pub fn new(
        scratch: PathBuf,
        store: Options,
        current: impl Fn() -> Option<Store> + Send + Sync + 'static,
        observer: Arc<dyn Observer>,
    ) -> Arc<Receiver> {
        Arc::new(Receiver {
            scratch,
            store,
            current: Box::new(current),
            observer,
            last: Mutex::default(),
            latest_term: watch::Sender::new(0),
        })
    }

    /// Serves one snapshot connection: receives the snapshot, passes it to `install`, and responds with the vote
    /// that `install` returns.
    pub async fn serve<R, W, F>(
        self: &Arc<Self>,
        reader: &mut R,
        writer: &mut W,
        install: impl FnOnce(Vote, Snapshot) -> F,
    ) -> Result<(), ReceiveError>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
        F: Future<Output = Result<Vote, ReceiveError>>,
    {
        let result = self.receive(reader, writer, install).await;
        let mut end = peer::SnapshotEnd::default();
        match &result {
            Ok(vote) => end.vote = Some(codec::encode_vote(vote)),
            Err(error) => {
                end.error = error.to_string();
                end.damaged = matches!(
                    error,
                    ReceiveError::Store(mainstay_mvcc::Error::Corrupt { .. })
                );
            }
        }
        let responded = frames::write(writer, MessageKind::SnapshotEnd, &end).await;
        result?;
        Ok(responded.map(drop)?)
    }

    async fn receive<R, W, F>(
        self: &Arc<Self>,
        reader: &mut R,
        writer: &mut W,
        install: impl FnOnce(Vote, Snapshot) -> F,
    ) -> Result<Vote, ReceiveError>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
        F: Future<Output = Result<Vote, ReceiveError>>,
    {
        let first = frames::read(reader, SILENCE_MAX).await?;
        if first.kind != MessageKind::SnapshotBegin {
            return Err(ReceiveError::Protocol(
                "the first message is not SnapshotBegin",
            ));
        }
        let begin = peer::SnapshotBegin::decode(first.payload)?;
        let mut files = ReceivedFiles::new(&self.scratch, &begin)?;
        let (transfer, began) = (begin.transfer, Instant::now());
        let (vote, meta) = decode(begin)?;
        let mut newer_connection = self.take_over(vote.leader_id.term)?;
        let mut last = with_signs_of_life(writer, || true, self.last.lock()).await;
        if let Some((_, response)) = last.installed.filter(|(id, _)| *id == transfer) {
            return Ok(response);
        }
        let is_same = |kept: &ReceivedFiles| kept.transfer == transfer && kept.info == files.info;
        let kept = last.interrupted.take().map(|(kept, _)| kept);
        if let Some(kept) = kept.filter(is_same) {
            files = kept;
        }
        let received = tokio::select! {
            received = receive_files(&mut files, reader, writer) => received,
            _ = newer_connection.changed() => Err(ReceiveError::Replaced),
        };
        if let Err(error) = received {
            if files.complete > 0 || files.offset() > 0 {
                last.interrupted = Some((files, Instant::now()));
                tokio::spawn(self.clone().delete_unless_resumed());
            }
            return Err(error);
        }
        let open_and_install = async {
            let snapshot = SnapshotData::Received(self.open(files, began).await?);
            install(vote, Snapshot { meta, snapshot }).await
        };
        let response = with_signs_of_life(writer, || true, open_and_install).await?;
        last.installed = Some((transfer, response));
        Ok(response)
    }

    /// Ends the transfer of the previous connection. A former leader must not do that: with a hung disk it never learns
    /// that it was replaced, and would interrupt its successor for ever.
    fn take_over(&self, term: u64) -> Result<watch::Receiver<u64>, ReceiveError> {
        let is_latest = self.latest_term.send_if_modified(|latest| {
            *latest = term.max(*latest);
            *latest == term
        });
        let newer_connection = is_latest.then(|| self.latest_term.subscribe());
        newer_connection.ok_or(ReceiveError::Deposed)
    }

    /// Verifies and opens the files, which takes a while for a large store.
    async fn open(
        &self,
        files: ReceivedFiles,
        began: Instant,
    ) -> Result<ReceivedSnapshot, ReceiveError> {
        let (options, open_began) = (self.store.clone(), Instant::now());
        let current = (self.current)();
        // This thread owns `files`, so they are not deleted while they are in use.
        let open = move || {
            let files = files;
            ReceivedSnapshot::open_beside(current, options, &files.dir.dir, &files.info)
        };
        let opened = Work::Write.spawn(open).await;
        let received = opened.map_err(|_| ReceiveError::Interrupted)??;
        self.observer
            .snapshot_received(began.elapsed(), open_began.elapsed());
        Ok(received)
    }

    async fn delete_unless_resumed(self: Arc<Self>) {
        sleep(KEEP_TIME).await;
        let mut last = self.last.lock().await;
        last.interrupted
            .take_if(|(_, since)| since.elapsed() >= KEEP_TIME);
    }
}

async fn receive_files<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    files: &mut ReceivedFiles,
    reader: &mut R,
    writer: &mut W,
) -> Result<(), ReceiveError> {
    files.prepare().await?;
    let next = peer::SnapshotChunk {
        file: u32::try_from(files.complete).unwrap_or(u32::MAX),
        offset: files.offset(),
        ..peer::SnapshotChunk::default()
    };
    frames::write(writer, MessageKind::SnapshotChunk, &next).await?;
    let mut reader = Watched::new(reader);
    let activity = reader.activity.clone();
    let moves = || activity.waiting_time() < SIGN_OF_LIFE_INTERVAL;
    let silence = async {
        while activity.waiting_time() < SILENCE_MAX {
            sleep(SIGN_OF_LIFE_INTERVAL).await;
        }
    };
    tokio::select! {
        received = with_signs_of_life(writer, moves, files.receive(&mut reader)) => received,
        () = silence => Err(std::io::Error::from(std::io::ErrorKind::TimedOut).into()),
    }
}

/// The sender's vote, and the position of the snapshot.
fn decode(begin: peer::SnapshotBegin) -> Result<(Vote, SnapshotMeta), DecodeError> {
    let vote = codec::decode_vote(begin.vote)?;
    let meta = begin.meta.ok_or(DecodeError::Missing("meta"))?;
    let membership = meta.membership.ok_or(DecodeError::Missing("membership"))?;
    let last = meta.last.map(codec::decode_log_id);
    if last.is_some_and(|last| term_of(&last) > vote.leader_id.term) {
        return Err(DecodeError::Order);
    }
    let meta = SnapshotMeta {
        last_log_id: last,
        last_membership: codec::decode_stored_membership(membership)?,
    };
    Ok((vote, meta))
}

/// Installs a snapshot. Returns this member's vote once the snapshot's store has replaced the
/// current one.
pub async fn install(raft: &Raft, vote: Vote, snapshot: Snapshot) -> Result<Vote, ReceiveError> {
    // If the log has another entry at the snapshot's position, openraft first removes all entries that it does not know to be
    // committed. After a crash the member would then lack entries and memberships that it has acknowledged
    // (<https://github.com/databendlabs/openraft/commit/184a90254>). An empty append removes only the entries from that position on.
    let probe = AppendRequest {
        vote,
        prev_log_id: snapshot.meta.last_log_id,
        entries: Vec::new(),
        leader_commit: None,
    };
    // A refusal is expected. If the vote is the reason, raft refuses the snapshot too.
    if let Err(stopped) = raft.append_entries(probe).await {
        return Err(ReceiveError::Raft(stopped.to_string()));
    }
    let response = raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map_err(|error| ReceiveError::Raft(error.to_string()))?;
    Ok(response.vote)
}
