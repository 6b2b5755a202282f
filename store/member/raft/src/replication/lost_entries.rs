//! Detects that the other members have lost entries that they had confirmed. This happens if their disks were restored from
//! older copies.
//!
//! If such members are a majority, they elect a leader that writes other entries at the same positions. If this member has
//! already committed its own entries at these positions, openraft does not compare them with the leader's. This member would
//! keep its entries, and from then on its data would differ from the leader's, without any error. So this member must stop.

use std::io;

use mainstay_proto::peer;
use mainstay_wal::Wal;
use prost::Message;

use crate::codec;
use crate::types::{AppendRequest, LogId, Vote, term_of};

/// What this member knew when it started. It is not updated later: all members are usually stopped while disks are
/// restored, so this member meets the restored members only after a start.
#[derive(Clone, Copy, Debug)]
pub struct CommittedAtStart {
    last_committed: Option<LogId>,
    /// The saved vote. Its term is at least that of `last_committed`, because a member saves its vote before it accepts
    /// entries from a new leader.
    vote: Option<Vote>,
}

impl CommittedAtStart {
    /// `applied` is the last entry in the store.
    pub fn read(
        wal: &Wal,
        applied: Option<LogId>,
        vote: Option<Vote>,
    ) -> io::Result<CommittedAtStart> {
        let saved = match wal.state().committed {
            Some(bytes) => Some(peer::LogId::decode(bytes).map_err(io::Error::other)?),
            None => None,
        };
        let last_committed = saved.map(codec::decode_log_id).max(applied);
        Ok(CommittedAtStart {
            last_committed,
            vote,
        })
    }

    /// Compares an append with the entries that were committed here at the start. Returns an error message if the leader has
    /// other entries at their positions.
    ///
    /// Terms never decrease in a log. If the leader's log differs before the last committed entry, the leader has written at
    /// least one entry there in its own, higher term. So it is enough to compare terms, without reading the log.
    pub fn contradiction(&self, request: &AppendRequest) -> Option<String> {
        let committed = self.last_committed?;
        let is_newer_than_append = |vote: Vote| request.vote.leader_id.term < vote.leader_id.term;
        // A former leader may lack entries that were committed after its term. Raft refuses its appends.
        if self.vote.is_some_and(is_newer_than_append) {
            return None;
        }
        let (last, term) = (committed.index, term_of(&committed));
        let differs = |id: &LogId| {
            id.index <= last && term_of(id) > term || id.index == last && *id != committed
        };
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let entries = entries.take_while(|id| id.index <= last);
        let commit = request.leader_commit.into_iter();
        let conflicting_id = commit
            .chain(request.prev_log_id)
            .chain(entries)
            .find(differs)?;
        Some(format!(
            "the leader's entry {} has term {}, but this member has committed entries up to {last} in term {term}. The \
             other members have lost entries that they had confirmed, probably because their disks were restored from \
             older copies. Keep a copy of this member's data if you need these entries, then replace the member",
            conflicting_id.index,
            term_of(&conflicting_id)
        ))
    }
}

#[cfg(test)]
mod tests {
    use mainstay_ids::MemberId;
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::types::Entry;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new_term_index(term, index)
    }

    fn append(term: u64, prev: LogId, entries: &[LogId]) -> AppendRequest {
        let entries = entries.iter();
        AppendRequest {
            vote: Vote::new_committed(term, MemberId(1)),
            prev_log_id: Some(prev),
            entries: entries
                .map(|id| Entry::new(*id, EntryPayload::Blank))
                .collect(),
            leader_commit: None,
        }
    }

    /// Whether an append contradicts a member that has committed entry 10 of term 5, and has voted in term 6.
    fn contradicts(request: &AppendRequest) -> bool {
        let member = CommittedAtStart {
            last_committed: Some(id(5, 10)),
            vote: Some(Vote::new_committed(6, MemberId(2))),
        };
        member.contradiction(request).is_some()
    }

    #[test]
    fn a_leader_with_all_committed_entries_is_followed() {
        for request in [
            append(7, id(5, 10), &[id(7, 11)]),
            append(7, id(4, 8), &[id(5, 9), id(5, 10), id(6, 11)]),
            append(7, id(6, 12), &[]),
        ] {
            assert!(!contradicts(&request), "{request:?}");
        }
    }

    #[test]
    fn a_leader_that_lacks_one_of_the_committed_entries_is_detected() {
        let heartbeat = AppendRequest {
            leader_commit: Some(id(7, 9)),
            prev_log_id: None,
            ..append(7, id(4, 8), &[])
        };
        for request in [
            append(7, id(4, 8), &[id(7, 9)]),
            append(7, id(7, 9), &[]),
            append(7, id(4, 9), &[id(4, 10), id(7, 11)]),
            heartbeat,
        ] {
            assert!(contradicts(&request), "{request:?}");
        }
    }

    #[test]
    fn a_former_leader_may_lack_committed_entries() {
        assert!(!contradicts(&append(5, id(4, 9), &[id(4, 10)])));
    }
}
