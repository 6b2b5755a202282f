//! Changes the members. The member that receives the client's request asks the leader to append one log
//! entry, waits until it has applied that entry itself, and then responds to the client.
//!
//! Each change is one entry, so the voters before and after differ by at most one member. openraft
//! also supports changes in two entries (joint consensus), but this module does not use them. If the
//! leader were lost between the two entries, somebody would have to finish the change.

mod encoding;
mod majority;
mod raft_change;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload};
use sha1::{Digest, Sha1};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use self::encoding::{decode_outcome, decode_request, encode_outcome, encode_request};
use self::majority::Majority;
use self::raft_change::RaftChange;
use super::connectivity::Connectivity;
use super::identity::id_from_hash;
use super::rules::{self, MembershipChange, MembershipRefusal};
use super::switch::Voters;
use crate::leadership::Leadership;
use crate::leadership::transfer::LeadershipTransfer;
use crate::member_lists::{Members, list_members};
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use crate::process::removal::Removal;
use crate::requests::propose::Proposer;
use crate::requests::propose::leaving::FINISH_TIMEOUT;
use crate::requests::write_error::{Doubt, Refusal, WriteError};
use crate::storage::state_machine::Raft;
use crate::types::{Membership, Peer, StoredMembership};

/// Pause before the next attempt if there was no leader or it was not ready.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long the leader works on one change. The member that asks the leader waits a little longer
/// (`REQUEST_TIMEOUT`).
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a promotion waits for a learner that has started. In this time, a probe from before its start has failed, and
/// the next one has begun.
const LEARNER_TIMEOUT: Duration = Duration::from_millis(1500);

/// Settings for membership changes.
#[derive(Clone, Copy, Debug)]
pub struct MembershipPolicy {
    /// `--strict-reconfig-check`: refuse changes that endanger the quorum.
    pub strict: bool,
    /// `--max-learners`.
    pub learners_max: usize,
}

/// The result of a change on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeOutcome {
    Done,
    Refused(MembershipRefusal),
    /// The change was not made and will not be made.
    NotMade,
    /// The change was given to raft with an unknown result.
    Unknown,
}

pub struct MembershipChanger {
    pub policy: MembershipPolicy,
    pub transfer: Arc<LeadershipTransfer>,
    pub raft: Raft,
    pub proposer: Arc<Proposer>,
    pub leadership: Arc<Leadership>,
    pub members: Arc<Members>,
    pub peers: Arc<Peers>,
    pub applied_state: AppliedState,
    pub connectivity: Arc<Connectivity>,
    pub removal: Removal,
    /// Held while the leader works on a change: there is only one at a time.
    pub change_lock: Mutex<()>,
}

/// The id of an added member, as in etcd: a hash of its URLs and the current time in seconds.
pub fn new_member_id(peer_urls: &[String], unix_seconds: u64) -> MemberId {
    let mut urls = peer_urls.to_vec();
    urls.sort();
    let mut hash = Sha1::new();
    hash.update(urls.concat());
    hash.update(unix_seconds.to_string());
    MemberId(id_from_hash(&hash.finalize()))
}

impl MembershipChanger {
    /// Makes the change and waits until this member has applied it. The leader refuses a change that was `planned_for` other
    /// voters than it has.
    pub async fn change(
        &self,
        change: MembershipChange,
        planned_for: Option<&Voters>,
        deadline: Instant,
    ) -> Result<(), WriteError> {
        if self.policy.strict {
            let is_healthy = |id| self.connectivity.is_healthy(id);
            let is_reachable = |id| self.connectivity.is_reachable(id);
            rules::check_quorum_is_safe(
                &list_members(&self.applied_state),
                self.members.own_id(),
                &change,
                is_healthy,
                is_reachable,
            )?;
        }
        loop {
            match self.request_change(&change, planned_for, deadline).await {
                ChangeOutcome::Refused(refusal) => return Err(refusal.into()),
                // If the result is unknown, the change may have been made. Then this member will apply it.
                ChangeOutcome::Done | ChangeOutcome::Unknown => break,
                ChangeOutcome::NotMade if Instant::now() >= deadline => {
                    return Err(Refusal::NoLeader.into());
                }
                ChangeOutcome::NotMade => sleep(RETRY_PAUSE).await,
            }
        }
        let is_applied =
            |applied_state: &AppliedState| rules::is_applied(&list_members(applied_state), &change);
        let own_id = self.members.own_id();
        let removes_this_member = change == MembershipChange::Remove { id: own_id };
        let applied = async {
            tokio::select! {
                () = self.applied_state.wait_until(is_applied) => {}
                // A removed member may not receive the entry of its own removal. Then another member
                // tells it that it was removed.
                _ = self.removal.wait(), if removes_this_member => {}
            }
        };
        let applied = timeout_at(deadline, applied).await;
        applied.map_err(|_| Doubt::Timeout.into())
    }

    /// Sends the change to the current leader once.
    async fn request_change(
        &self,
        change: &MembershipChange,
        planned_for: Option<&Voters>,
        deadline: Instant,
    ) -> ChangeOutcome {
        let Some(leader) = self.leadership.known_leader_id() else {
            return ChangeOutcome::NotMade;
        };
        if leader == self.members.own_id() {
            return self.change_as_leader(change, planned_for).await;
        }
        let Some(node) = self.members.peer(leader) else {
            return ChangeOutcome::NotMade;
        };
        let client = self.peers.client(leader, &node);
        let response: Result<peer::ChangeResponse, _> = client
            .call_until(
                MessageKind::Change,
                &encode_request(change, planned_for),
                REQUEST_TIMEOUT,
                sleep_until(deadline),
            )
            .await;
        match response {
            Ok(response) => decode_outcome(response.kind()),
            Err(error) if error.never_sent() => ChangeOutcome::NotMade,
            Err(_) => ChangeOutcome::Unknown,
        }
    }

    /// Handles a request from another member that considers this one the leader.
    pub async fn handle(&self, request: peer::ChangeRequest) -> peer::ChangeResponse {
        let voters = Voters::from_iter(request.planned_for.iter().copied().map(MemberId));
        let planned_for = Some(&voters).filter(|voters| !voters.is_empty());
        let outcome = match decode_request(request) {
            Some(change) => self.change_as_leader(&change, planned_for).await,
            None => ChangeOutcome::NotMade,
        };
        let mut response = peer::ChangeResponse::default();
        response.set_kind(encode_outcome(outcome));
        response
    }

    async fn change_as_leader(
        &self,
        change: &MembershipChange,
        planned_for: Option<&Voters>,
    ) -> ChangeOutcome {
        let deadline = Instant::now() + self.peers.pace().stretch(LEADER_TIMEOUT);
        if let MembershipChange::Promote { id } = change {
            self.wait_for_learner(*id).await;
        }
        let Ok(_guard) = timeout_at(deadline, self.change_lock.lock()).await else {
            return ChangeOutcome::NotMade;
        };
        // A leader that loses its vote hands over first, and the caller sends the change to the next leader. If nobody takes
        // over, this member removes itself. It never makes itself a replica, because openraft would go on leading without a vote.
        if let MembershipChange::Remove { id } | MembershipChange::MakeReplica { id } = change
            && *id == self.members.own_id()
            && !self.members.is_only_voter()
        {
            self.transfer.resign().await;
            if matches!(change, MembershipChange::MakeReplica { .. }) {
                return ChangeOutcome::NotMade;
            }
        }
        loop {
            let term = self.leadership.leading_term();
            let Some(term) = term.filter(|_| Instant::now() < deadline) else {
                return ChangeOutcome::NotMade;
            };
            // Check the change against a membership that is committed and applied.
            let Some(stored) = self.committed_membership() else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            if planned_for.is_some_and(|voters| !stored.voter_ids().eq(voters.iter().copied())) {
                return ChangeOutcome::Refused(MembershipRefusal::NotReady);
            }
            let raft_change = match self.raft_change(stored.membership(), change) {
                Ok(raft_change) => raft_change,
                Err(refusal) => return ChangeOutcome::Refused(refusal),
            };
            if let (true, RaftChange::Membership(next)) = (self.policy.strict, &raft_change) {
                let majority = self.majority_after(term, stored.membership(), next);
                match (timeout_at(deadline, majority).await, change) {
                    (Ok(Majority::Kept), _) => {}
                    (Ok(Majority::Lacking), MembershipChange::Promote { .. }) => {
                        return ChangeOutcome::Refused(MembershipRefusal::NotReady);
                    }
                    (Ok(Majority::Lacking), _) => {
                        return ChangeOutcome::Refused(MembershipRefusal::NotEnoughStarted);
                    }
                    (Ok(Majority::Unproved) | Err(_), _) => return ChangeOutcome::NotMade,
                }
            }
            if let MembershipChange::Remove { id } = change {
                self.announce_removal(*id).await;
            }
            let remaining = deadline.saturating_duration_since(Instant::now());
            let prepares = matches!(raft_change, RaftChange::Preparation(..));
            match timeout(remaining, self.append(&stored, raft_change)).await {
                Ok(Some(ChangeOutcome::Done)) if prepares => {}
                Ok(Some(outcome)) => return outcome,
                Ok(None) => sleep(RETRY_PAUSE).await,
                Err(_) => return ChangeOutcome::Unknown,
            }
        }
    }

    /// A learner is ready before this leader knows it: the last probe may be older than the learner's start, and its last
    /// acknowledgement may still be on its way.
    async fn wait_for_learner(&self, id: MemberId) {
        let is_awaited = || {
            let (matched, last) = self.progress(id);
            let is_started_learner = list_members(&self.applied_state).iter().any(|member| {
                member.id == id && member.learner && (matched > 0 || !member.name.is_empty())
            });
            let is_ready =
                self.connectivity.is_reachable(id) && rules::check_caught_up(matched, last).is_ok();
            is_started_learner && !is_ready
        };
        let deadline = Instant::now() + self.peers.pace().stretch(LEARNER_TIMEOUT);
        while is_awaited() && Instant::now() < deadline {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Lets a running member finish its writes. One that does not answer is removed all the same.
    async fn announce_removal(&self, id: MemberId) {
        let Some(client) = self
            .peers
            .existing(id)
            .filter(|_| self.connectivity.is_reachable(id))
        else {
            return;
        };
        let request = peer::ProbeRequest {
            member: self.members.own_id().0,
            announces_removal: true,
            ..Default::default()
        };
        let response =
            client.call::<peer::ProbeResponse>(MessageKind::Probe, &request, FINISH_TIMEOUT);
        if let Err(error) = response.await {
            tracing::debug!(%error, "cannot announce a removal");
        }
    }

    /// The membership that raft uses, if it is committed and applied on this member.
    fn committed_membership(&self) -> Option<Arc<StoredMembership>> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let stored = metrics.membership_config.clone();
        let is_committed = metrics.committed_membership_config == stored;
        let index = stored.log_id().map_or(0, |id| id.index);
        (is_committed && self.applied_state.applied_index() >= index).then_some(stored)
    }

    /// Returns two indices: the last entry that member `id` has on disk, as far as this leader knows, and the last
    /// entry in the leader's own log.
    pub fn progress(&self, id: MemberId) -> (u64, u64) {
        let data = self.raft.data_metrics();
        let data = data.borrow_watched();
        let last = data.last_log.map_or(0, |last| last.index);
        let matched = data.replication.as_ref().and_then(|all| all.get(&id));
        let index = matched
            .and_then(|matched| matched.as_ref())
            .map_or(0, |m| m.index);
        (index, last)
    }

    /// Returns `None` if raft was not ready and has appended nothing.
    async fn append(&self, before: &StoredMembership, change: RaftChange) -> Option<ChangeOutcome> {
        let preconditions = [Precondition::LastMembershipLogId {
            last_membership_log_id: *before.log_id(),
        }];
        let written = match change {
            RaftChange::Membership(next) => {
                let blank = EntryPayload::Blank;
                self.raft
                    .append_membership(next, blank, preconditions)
                    .await
            }
            RaftChange::Node(id, node) | RaftChange::Preparation(id, node) => {
                let nodes = ChangeMembers::SetNodes([(id, node)].into());
                self.raft
                    .change_membership_if(nodes, true, preconditions)
                    .await
            }
        };
        let Err(error) = written else {
            return Some(ChangeOutcome::Done);
        };
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
                Some(ChangeOutcome::NotMade)
            }
            RaftError::APIError(
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_),
                ),
            ) => None,
            error => {
                tracing::warn!(%error, "the result of a membership change is unknown");
                Some(ChangeOutcome::Unknown)
            }
        }
    }

    /// Makes a joining member a voter in raft. Errors are ignored, because the caller tries again.
    pub async fn promote_joining(&self, term: u64, id: MemberId) {
        let Ok(_guard) = self.change_lock.try_lock() else {
            return;
        };
        let Some(stored) = self.committed_membership() else {
            return;
        };
        let membership = stored.membership();
        let joining = membership.get_node(&id).is_some_and(|node| node.joining);
        let mut voters: BTreeSet<MemberId> = membership.voter_ids().collect();
        if !joining || !voters.insert(id) {
            return;
        }
        let nodes: BTreeMap<MemberId, Peer> = membership
            .nodes()
            .map(|(id, node)| (*id, node.clone()))
            .collect();
        let Ok(next) = Membership::new(vec![voters], nodes) else {
            return;
        };
        if self.majority_after(term, membership, &next).await != Majority::Kept {
            return;
        }
        let appended = timeout(
            self.peers.pace().stretch(LEADER_TIMEOUT),
            self.append(&stored, RaftChange::Membership(next)),
        )
        .await;
        if let Ok(Some(ChangeOutcome::Done)) = appended {
            tracing::info!(
                member = id.to_string(),
                "a new member has caught up and votes now"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected id is the first eight bytes of the SHA-1 hash of this text, which is the URL followed
    /// by the time: `http://127.0.0.1:123801700000000`.
    #[test]
    fn the_id_of_an_added_member_depends_on_its_urls_and_the_time() {
        let urls = ["http://127.0.0.1:12380".to_owned()];
        assert_eq!(
            new_member_id(&urls, 1_700_000_000),
            MemberId(0x6425_1b03_7fd2_d59e)
        );
        assert_ne!(
            new_member_id(&urls, 1_700_000_001),
            MemberId(0x6425_1b03_7fd2_d59e)
        );
    }
}
