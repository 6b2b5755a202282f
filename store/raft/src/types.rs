//! openraft's types with our parameters. They are not visible outside this crate.

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std;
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
}

openraft::declare_raft_types!(
    /// One leader per term, as in etcd.
    pub TypeConfig:
        D = Command,
        R = (),
        NodeId = u64,
        Node = Peer,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = openraft_rt_tokio::TokioRuntime,
);

pub type LogId = LogIdOf<TypeConfig>;
pub type Vote = VoteOf<TypeConfig>;
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub type Membership = openraft::Membership<u64, Peer>;
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = SnapshotMetaOf<TypeConfig>;
pub type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub type AppendResponse = openraft::raft::AppendEntriesResponse<TypeConfig>;

pub fn term_of(id: &LogId) -> u64 {
    **id.committed_leader_id()
}
