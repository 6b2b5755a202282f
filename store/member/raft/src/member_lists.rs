//! The members of the cluster.
//!
//! There are two member lists. Raft uses a new membership as soon as it is in the log ([`Members`]:
//! quorums and addresses). Clients see the last applied one ([`list_members`]).

use mainstay_apply::{AppliedState, Attributes};
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;

use crate::storage::state_machine::Raft;
use crate::types::{Peer, TypeConfig};

/// The membership that raft uses.
pub struct Members {
    own_id: MemberId,
    metrics: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
}

/// A member as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: MemberId,
    /// The name of an added member is empty until the member has started and has published it in the log.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    /// True for learners and replicas, but not for a voter that does not count yet.
    pub learner: bool,
    /// The member is a learner that stays one, and serves clients.
    pub replica: bool,
    /// True if the member counts in the quorum. A voter that was just added does not count yet.
    pub is_voter: bool,
}

impl Members {
    pub fn new(own_id: MemberId, raft: &Raft) -> Members {
        Members {
            own_id,
            metrics: raft.server_metrics(),
        }
    }

    pub fn own_id(&self) -> MemberId {
        self.own_id
    }

    pub fn peer(&self, id: MemberId) -> Option<Peer> {
        let metrics = self.metrics.borrow_watched();
        metrics
            .membership_config
            .membership()
            .get_node(&id)
            .cloned()
    }

    /// All other members with their addresses.
    pub fn others(&self) -> Vec<(MemberId, Peer)> {
        let metrics = self.metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes
            .filter(|(id, _)| **id != self.own_id)
            .map(|(id, peer)| (*id, peer.clone()))
            .collect()
    }

    pub fn is_voter(&self, id: MemberId) -> bool {
        let metrics = self.metrics.borrow_watched();
        metrics
            .membership_config
            .voter_ids()
            .any(|voter| voter == id)
    }

    pub fn is_only_voter(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        metrics.membership_config.voter_ids().eq([self.own_id])
    }

    /// True if the log or the store contains a membership. Before that, the cluster is being formed.
    pub fn is_known(&self) -> bool {
        self.metrics
            .borrow_watched()
            .membership_config
            .log_id()
            .is_some()
    }

    /// The index of the entry with this membership.
    pub fn index(&self) -> u64 {
        let metrics = self.metrics.borrow_watched();
        metrics.membership_config.log_id().map_or(0, |id| id.index)
    }

    /// Waits until the membership changes. Returns false once raft has stopped.
    pub async fn changed(&self) -> bool {
        let mut metrics = self.metrics.clone();
        let before = *metrics.borrow_and_update().membership_config.log_id();
        loop {
            if metrics.changed().await.is_err() {
                return false;
            }
            if *metrics.borrow_and_update().membership_config.log_id() != before {
                return true;
            }
        }
    }
}

/// What a member is, or is added as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Also one that does not count in the quorum yet.
    Voter,
    Learner,
    Replica,
}

impl Role {
    /// etcd's API shows a replica as a learner.
    pub fn is_learner(self) -> bool {
        self != Role::Voter
    }
}

/// `None` unless the member is in the applied membership. This function is called for every request, so it does not build
/// the member list.
pub fn role(applied_state: &AppliedState, id: MemberId) -> Option<Role> {
    let membership = applied_state.membership();
    let node = membership.nodes.iter().find(|it| MemberId(it.id) == id)?;
    Some(role_in(&membership, node))
}

fn role_in(membership: &peer::Membership, node: &peer::Node) -> Role {
    if node.joining || is_voter(membership, MemberId(node.id)) {
        Role::Voter
    } else if node.lasting {
        Role::Replica
    } else {
        Role::Learner
    }
}

pub fn is_voter(membership: &peer::Membership, id: MemberId) -> bool {
    let mut voters = membership.configs.iter().flat_map(|voters| &voters.ids);
    voters.any(|voter| MemberId(*voter) == id)
}

/// The members of the last applied membership, sorted by id, as in etcd.
pub fn list_members(applied_state: &AppliedState) -> Vec<Member> {
    let membership = applied_state.membership();
    let mut members: Vec<Member> = membership
        .nodes
        .iter()
        .map(|node| {
            // The names of the initial members are known before they have started.
            let published = applied_state
                .attributes(MemberId(node.id))
                .unwrap_or_else(|| Attributes {
                    name: node.name.clone(),
                    ..Attributes::default()
                });
            let role = role_in(&membership, node);
            Member {
                id: MemberId(node.id),
                name: published.name,
                peer_urls: node.peer_urls.clone(),
                client_urls: published.client_urls,
                learner: role.is_learner(),
                replica: role == Role::Replica,
                is_voter: is_voter(&membership, MemberId(node.id)),
            }
        })
        .collect();
    members.sort_by_key(|member| member.id);
    members
}
