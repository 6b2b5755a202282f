//! openraft's log storage, implemented with `store/member/wal`. It keeps no state of its own except the
//! vote, which openraft reads often.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use mainstay_apply::LogPosition;
use mainstay_proto::peer;
use mainstay_threads::{Pool, names};
use mainstay_wal::{Entry as WalEntry, EntryId, Wal};
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::codec;
use crate::health::backlog::Backlog;
use crate::peer::frame::BATCH_BYTES_MAX;
use crate::process::planted::PlantedFault;
use crate::types::{Entry, LogId, TypeConfig, Vote, term_of};

/// A byte limit that never cuts a read short, for callers that need every entry of their range. `admission.rs`
/// keeps these ranges small.
const READ_ALL_BYTES_MAX: usize = usize::MAX;
/// Threads that read entries from disk: one for apply, and one for each follower in a cluster of seven.
const READER_THREADS_MAX: usize = 7;

#[derive(Clone)]
pub struct Log {
    wal: Wal,
    vote: Arc<Mutex<Option<Vote>>>,
    readers: Arc<Pool>,
    backlog: Arc<Backlog>,
}

impl Log {
    pub fn new(wal: Wal, backlog: Arc<Backlog>) -> io::Result<Log> {
        let vote = match wal.state().vote {
            Some(bytes) => Some(decode_vote(&bytes)?),
            None => None,
        };
        Ok(Log {
            wal,
            vote: Arc::new(Mutex::new(vote)),
            readers: Arc::new(Pool::new(names::READER, READER_THREADS_MAX)?),
            backlog,
        })
    }

    pub fn vote(&self) -> Option<Vote> {
        *self.vote.lock()
    }

    /// After a start, openraft votes for nobody for one election timeout if the vote names a leader. No leader relies on
    /// that, so call this before raft starts. The file keeps its vote, and the member still cannot vote twice in this term.
    /// openraft treats the vote of a former leader in the same way.
    pub fn forget_leader(&self) {
        if let Some(vote) = self.vote.lock().as_mut() {
            vote.committed = false;
        }
    }

    /// Reads entries. Old entries that are no longer in memory are read from disk on another thread.
    async fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let cached = self.wal.read_cached(from, to, bytes_max);
        let entries = match cached.map_err(io::Error::other)? {
            Some(entries) => entries,
            None => {
                let wal = self.wal.clone();
                let read = self.readers.run(move || wal.read(from, to, bytes_max));
                read.await?.map_err(io::Error::other)?
            }
        };
        entries
            .into_iter()
            .map(|entry| {
                let id = LogId::new_term_index(entry.id.term, entry.id.index);
                codec::decode_entry(id, u32::from(entry.kind), entry.payload)
                    .map_err(io::Error::other)
            })
            .collect()
    }
}

impl RaftLogReader<TypeConfig> for Log {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let from = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => index.saturating_add(1),
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        self.read(from, to, READ_ALL_BYTES_MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote())
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, BATCH_BYTES_MAX).await
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.wal.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(log_id),
            last_log_id: state.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    /// Returns once the vote is on disk. A member that forgot its vote could vote twice.
    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let bytes = codec::encode_vote(vote).encode_to_vec();
        let (done, durable) = oneshot::channel();
        let _work = self.backlog.begin(Instant::now(), bytes.len());
        self.wal
            .save_vote(bytes.into(), Box::new(|result| drop(done.send(result))))
            .map_err(io::Error::other)?;
        wait_for_disk(durable).await?;
        *self.vote.lock() = Some(*vote);
        Ok(())
    }

    /// Stores the commit index in the same file as the entries, so it is never ahead of the durable
    /// log.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let Some(committed) = committed else {
            return Ok(());
        };
        let bytes = codec::encode_log_id(&committed).encode_to_vec();
        self.wal
            .save_committed(bytes.into())
            .map_err(io::Error::other)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let state = self.wal.state();
        let Some(bytes) = state.committed else {
            return Ok(None);
        };
        let saved = peer::LogId::decode(bytes).map_err(io::Error::other)?;
        // openraft reads all entries up to this index, so the index must not be after the end of the log.
        let last = state.last.map(log_id);
        Ok(Some(codec::decode_log_id(saved)).min(last))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<WalEntry> = entries
            .into_iter()
            .map(|entry| {
                let (kind, payload) = codec::encode_payload(&entry.payload);
                WalEntry {
                    id: entry_id(&entry.log_id),
                    kind,
                    payload,
                }
            })
            .collect();
        let bytes = entries.iter().map(|entry| entry.payload.len()).sum();
        let work = self.backlog.begin(Instant::now(), bytes);
        if PlantedFault::AckBeforeSync.is_planted() {
            callback.io_completed(Ok(()));
            let done = Box::new(move |_| drop(work));
            return self.wal.append(entries, done).map_err(io::Error::other);
        }
        let done = Box::new(move |result: Result<(), mainstay_wal::Error>| {
            drop(work);
            callback.io_completed(result.map_err(io::Error::other));
        });
        // Do not wait here, because raft's task would be blocked. The number of entries that wait for
        // the disk is limited by `raft_budget` on a leader and `handler/appends` on a follower.
        self.wal.append(entries, done).map_err(io::Error::other)
    }

    /// Returns once the truncation is on disk. A snapshot may be installed next. If the removed
    /// entries came back after a crash, they would contradict that snapshot.
    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let (done, durable) = oneshot::channel();
        let index = last.map(|id| id.index);
        let _work = self.backlog.begin(Instant::now(), 0);
        self.wal
            .truncate_after(index, Box::new(|result| drop(done.send(result))))
            .map_err(io::Error::other)?;
        wait_for_disk(durable).await
    }

    /// Does not wait for the disk, because raft's task would be blocked. A power cut may undo the purge.
    /// That is harmless: the store covers these positions, and the next start or purge removes the entries again.
    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.wal
            .purge(entry_id(&upto), Box::new(|_| {}))
            .map_err(io::Error::other)
    }
}

/// Empties a log that contradicts the last applied entry. A crash after the installation of a snapshot can leave entries of a
/// deposed leader. openraft keeps them if their term is above the snapshot's, and then votes and appends by them
/// (<https://github.com/databendlabs/openraft/commit/da57e448e>, <https://github.com/databendlabs/openraft/commit/6185951eb>).
pub async fn drop_stale_entries(wal: &Wal, applied: LogPosition) -> io::Result<()> {
    let state = wal.state();
    let index = state.last.map_or(0, |last| last.index).min(applied.index);
    let contradicts = |own: &EntryId| {
        own.term > applied.term || (index == applied.index && own.term != applied.term)
    };
    let own = wal.id_of(index).map_err(io::Error::other)?;
    let Some(own) = own.filter(contradicts) else {
        return Ok(());
    };
    let committed = state.committed.map(peer::LogId::decode).transpose();
    let committed = committed.map_err(io::Error::other)?.map(|id| id.index);
    if committed.max(state.purged.map(|id| id.index)) >= Some(index) {
        return Err(io::Error::other(format!(
            "the committed entry {index} of term {} contradicts the store, which ends with entry {} of term {}. \
             They do not belong together: restore a backup, or replace this member",
            own.term, applied.index, applied.term
        )));
    }
    let (done, durable) = oneshot::channel();
    wal.truncate_after(None, Box::new(|result| drop(done.send(result))))
        .map_err(io::Error::other)?;
    wait_for_disk(durable).await
}

async fn wait_for_disk(
    durable: oneshot::Receiver<Result<(), mainstay_wal::Error>>,
) -> io::Result<()> {
    match durable.await {
        Ok(result) => result.map_err(io::Error::other),
        Err(_) => Err(io::Error::other("the log's writer has stopped")),
    }
}

fn decode_vote(bytes: &[u8]) -> io::Result<Vote> {
    let vote = peer::Vote::decode(bytes).map_err(io::Error::other)?;
    codec::decode_vote(Some(vote)).map_err(io::Error::other)
}

fn log_id(id: EntryId) -> LogId {
    LogId::new_term_index(id.term, id.index)
}

fn entry_id(id: &LogId) -> EntryId {
    EntryId {
        term: term_of(id),
        index: id.index,
    }
}
