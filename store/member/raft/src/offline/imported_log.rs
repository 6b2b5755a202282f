//! Writes the raft log of a member that was imported from etcd. The log starts after the last entry
//! that the store has applied, and keeps the later entries, the vote and the commit index of the old
//! member.

use std::io;
use std::sync::mpsc::channel;

use mainstay_apply::{CommittedEntry, EntryPayload, LogPosition};
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use mainstay_wal::{Entry, EntryId, Wal};
use prost::Message;

use crate::codec::{KIND_BLANK, KIND_COMMAND, KIND_MEMBERSHIP};

/// The contents of the log.
pub struct ImportedLog<'a> {
    /// The last entry that the store has applied.
    pub applied: LogPosition,
    /// The entries after `applied`, in order and without gaps.
    pub entries: &'a [CommittedEntry],
    /// The latest term, and the member that got this member's vote in that term. Without these two
    /// values the imported member could vote twice in one term.
    pub term: u64,
    pub vote: MemberId,
    /// The highest index known to be committed.
    pub commit: u64,
}

impl ImportedLog<'_> {
    /// Writes to an empty log. Returns once everything is on disk.
    pub fn write(&self, wal: &Wal) -> io::Result<()> {
        let state = wal.state();
        if state.last.is_some() || state.vote.is_some() {
            return Err(io::Error::other("the log is not empty"));
        }
        let LogPosition { term, index } = self.applied;
        wait_until_durable(|done| wal.purge(EntryId { term, index }, done))?;
        if !self.entries.is_empty() {
            let entries = self.entries.iter().map(entry).collect();
            wait_until_durable(|done| wal.append(entries, done))?;
        }
        let ids = self.entries.iter().map(|entry| (entry.index, entry.term));
        let committed = ids.filter(|(index, _)| *index <= self.commit).last();
        if let Some((index, term)) = committed {
            let committed_id = peer::LogId { term, index };
            let saved = wal.save_committed(committed_id.encode_to_vec().into());
            saved.map_err(io::Error::other)?;
        }
        let vote = peer::Vote {
            term: self.term,
            node: self.vote.0,
            committed: false,
        };
        wait_until_durable(|done| wal.save_vote(vote.encode_to_vec().into(), done))
    }
}

fn entry(entry: &CommittedEntry) -> Entry {
    let (kind, payload) = match &entry.payload {
        EntryPayload::Blank => (KIND_BLANK, Default::default()),
        EntryPayload::Command(bytes) => (KIND_COMMAND, bytes.clone()),
        EntryPayload::Membership(bytes) => (KIND_MEMBERSHIP, bytes.clone()),
    };
    Entry {
        id: EntryId {
            term: entry.term,
            index: entry.index,
        },
        kind,
        payload,
    }
}

/// Starts a write to the log and blocks until the write is on disk. Blocking is fine, because no other task
/// runs yet.
fn wait_until_durable(
    start: impl FnOnce(mainstay_wal::Callback) -> Result<(), mainstay_wal::Error>,
) -> io::Result<()> {
    let (sender, receiver) = channel();
    start(Box::new(move |result| drop(sender.send(result)))).map_err(io::Error::other)?;
    let result = receiver.recv().map_err(io::Error::other)?;
    result.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use mainstay_wal::Options;

    use super::*;

    #[test]
    fn an_imported_log_starts_after_the_last_applied_entry_and_is_written_once() {
        let dir = tempfile::tempdir().unwrap();
        let entry = |term, index| CommittedEntry {
            term,
            index,
            payload: EntryPayload::Blank,
        };
        let log = ImportedLog {
            applied: LogPosition { term: 2, index: 7 },
            entries: &[entry(2, 8), entry(3, 9)],
            term: 4,
            vote: MemberId(11),
            commit: 8,
        };
        let wal = Wal::open(Options::new(dir.path())).unwrap();
        log.write(&wal).unwrap();
        assert!(log.write(&wal).is_err());
        wal.close();
        let state = Wal::open(Options::new(dir.path())).unwrap().state();
        assert_eq!(state.purged.map(|id| id.index), Some(7));
        assert_eq!(state.last.map(|id| (id.term, id.index)), Some((3, 9)));
        let vote = peer::Vote::decode(state.vote.unwrap()).unwrap();
        assert_eq!((vote.term, vote.node, vote.committed), (4, 11, false));
        let committed_id = peer::LogId::decode(state.committed.unwrap()).unwrap();
        assert_eq!((committed_id.term, committed_id.index), (2, 8));
    }
}
