//! Checks a change of the members, and turns it into what raft appends.

use std::collections::{BTreeMap, BTreeSet};

use mainstay_ids::MemberId;

use super::MembershipChanger;
use crate::member_lists::{Role, list_members};
use crate::membership::rules::{self, MembershipChange, MembershipRefusal};
use crate::types::{Membership, Peer};

/// The change to append.
pub(super) enum RaftChange {
    Membership(Membership),
    Node(MemberId, Peer),
    /// openraft changes no node together with the voters. So a voter gets the flags of a replica first, and they have no effect.
    Preparation(MemberId, Peer),
}

impl MembershipChanger {
    pub(super) fn raft_change(
        &self,
        membership: &Membership,
        change: &MembershipChange,
    ) -> Result<RaftChange, MembershipRefusal> {
        let members = list_members(&self.applied_state);
        let is_removed = |id| self.applied_state.is_removed(id);
        // For a promotion, check first whether the member has caught up, as in etcd. So for a voter that has never
        // started, the error is `MembershipRefusal::NotReady` instead of `NotLearner`.
        if let MembershipChange::Promote { id } = change
            && members.iter().any(|member| member.id == *id)
        {
            let (matched, last) = self.progress(*id);
            rules::check_caught_up(matched, last)?;
        }
        rules::check(&members, change, is_removed, self.policy.learners_max)?;
        let mut nodes: BTreeMap<MemberId, Peer> = membership
            .nodes()
            .map(|(id, node)| (*id, node.clone()))
            .collect();
        let mut voters: BTreeSet<MemberId> = membership.voter_ids().collect();
        match change {
            MembershipChange::Add {
                id,
                peer_urls,
                role,
            } => {
                let node = Peer {
                    name: String::new(),
                    peer_urls: peer_urls.clone(),
                    joining: *role == Role::Voter,
                    lasting: *role == Role::Replica,
                };
                nodes.insert(*id, node);
            }
            MembershipChange::Remove { id } => {
                nodes.remove(id);
                voters.remove(id);
            }
            MembershipChange::Promote { id } => {
                voters.insert(*id);
            }
            MembershipChange::MakeReplica { id } => {
                let node = nodes.get(id).ok_or(MembershipRefusal::NotFound)?;
                let replica = Peer {
                    joining: false,
                    lasting: true,
                    ..node.clone()
                };
                match voters.remove(id) {
                    false => return Ok(RaftChange::Node(*id, replica)),
                    true if replica != *node => return Ok(RaftChange::Preparation(*id, replica)),
                    true => {}
                }
            }
            MembershipChange::Update { id, peer_urls } => {
                let mut node = nodes.remove(id).ok_or(MembershipRefusal::NotFound)?;
                node.peer_urls.clone_from(peer_urls);
                return Ok(RaftChange::Node(*id, node));
            }
        }
        // A cluster without voters could never do anything again, not even add a member.
        if voters.is_empty() {
            return Err(MembershipRefusal::NotEnoughStarted);
        }
        Membership::new(vec![voters], nodes)
            .map(RaftChange::Membership)
            .map_err(|_| MembershipRefusal::NotFound)
    }
}
