//! openraft's types with our parameters. They are not visible outside this crate.

use std::fmt;

use bytes::Bytes;
use mainstay_ids::MemberId;
use openraft::impls::leader_id_std;
use openraft::raft::AppendError;
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};

/// An encoded `mainstay_proto::entry::Command`. The member that received the request encodes it once;
/// the same bytes go into the log, to the followers, and to the applier.
#[derive(Clone, PartialEq, Eq)]
pub struct Command(pub Bytes);

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Never print keys and values: they belong to the user.
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A member in raft's membership. Its client URLs are published by a separate entry.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Peer {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// The member was added as a voter, but does not vote until it has caught up with the log. The
    /// field is ignored once the member votes.
    pub joining: bool,
    /// The member is a replica: a learner that stays one, and serves clients. The field is ignored while the member votes.
    pub lasting: bool,
}

openraft::declare_raft_types!(
    /// One leader per term, as in etcd.
    pub TypeConfig:
        D = Command,
        R = (),
        NodeId = MemberId,
        Node = Peer,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, MemberId>,
        AsyncRuntime = openraft::TokioRuntime,
);

pub type LogId = LogIdOf<TypeConfig>;
pub type Vote = VoteOf<TypeConfig>;
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub type Membership = openraft::Membership<MemberId, Peer>;
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = SnapshotMetaOf<TypeConfig>;
pub type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub type AppendResult = openraft::raft::AppendResult<TypeConfig>;

/// The entries of an append: those after `prev`, up to `last`. Both are equal if it has none.
#[derive(Clone, Copy, Debug)]
pub struct AppendRange {
    pub prev: Option<LogId>,
    pub last: Option<LogId>,
}

impl AppendRange {
    pub fn of(request: &AppendRequest) -> AppendRange {
        let prev = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id);
        AppendRange {
            prev,
            last: last.or(prev),
        }
    }

    pub fn has_entries(self) -> bool {
        self.last != self.prev
    }
}

/// An [`AppendResult`] as members send it: without the positions that the leader knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendResponse {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl AppendResponse {
    pub fn of(result: AppendResult, range: AppendRange) -> AppendResponse {
        match result {
            Ok(matched) if matched == range.last => AppendResponse::Success,
            Ok(matched) => AppendResponse::PartialSuccess(matched),
            Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
        }
    }

    /// `None` if no correct member responds like this to an append with this range.
    pub fn into_result(self, range: AppendRange) -> Option<AppendResult> {
        match self {
            AppendResponse::Success => Some(Ok(range.last)),
            AppendResponse::PartialSuccess(matched) => (range.prev..=range.last)
                .contains(&matched)
                .then_some(Ok(matched)),
            AppendResponse::Conflict => Some(Err(AppendError::Conflict {
                log_id: range.prev?,
                hint: None,
            })),
            AppendResponse::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote))),
        }
    }

    /// Whether the member has accepted the sender as its leader.
    pub fn confirms_leader(self) -> bool {
        !matches!(self, AppendResponse::HigherVote(_))
    }
}

pub fn term_of(id: &LogId) -> u64 {
    **id.committed_leader_id()
}
