//! Handles requests from other members.

mod appends;
pub mod listen;
mod requests;
pub mod serve;
pub mod spares;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_ids::{ClusterId, MemberId, StoreId};
use mainstay_proto::peer;
use mainstay_threads::Work;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use prost::Message;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::codec::{self, DecodeError};
use crate::corruption::KeyHasher;
use crate::health::Health;
use crate::leadership::Leadership;
use crate::leadership::loyalty::{Candidate, Channel};
use crate::leadership::pauses::Pauses;
use crate::member_lists::list_members;
use crate::membership::change::MembershipChanger;
use crate::membership::versions::newer_append;
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use crate::process::tasks::Tasks;
use crate::replication::admission::Admission;
use crate::replication::lost_entries::CommittedAtStart;
use crate::requests::lease::local::LocalLeases;
use crate::requests::propose::Proposer;
use crate::requests::read_index::ReadIndex;
use crate::storage::state_machine::Raft;
use crate::types::{AppendRange, AppendRequest, AppendResponse, TypeConfig, term_of};

/// Before this member sends the member list to a joining member, it catches up with the leader, for
/// at most this long.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest time that a vote request waits for this member to join its cluster. This is longer than
/// the pause between two rounds of probes in `bootstrap.rs`.
const JOIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Answers the probes of members that want to form a cluster, even before this member has joined
/// one.
pub trait ProbeResponder: Send + Sync {
    fn probe(&self, from: MemberId) -> peer::ProbeResponse;
}

pub struct Handler {
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
    pub health: Arc<Health>,
    pub pauses: Arc<Pauses>,
    pub peers: Arc<Peers>,
    pub admission: Arc<Admission>,
    pub read_index: Arc<ReadIndex>,
    pub proposer: Arc<Proposer>,
    pub leases: Arc<LocalLeases>,
    pub applied_state: AppliedState,
    pub probe_responder: Arc<dyn ProbeResponder>,
    pub hasher: Arc<KeyHasher>,
    pub changer: Arc<MembershipChanger>,
    pub committed_at_start: CommittedAtStart,
    /// Used to report a failure after which this member must stop.
    pub tasks: Tasks,
    /// False until this member may take part in its cluster. Until then it does not vote or accept
    /// entries.
    pub raft_enabled: watch::Sender<bool>,
}

#[derive(Debug, thiserror::Error)]
pub enum HandleError {
    #[error("cannot decode the request: {0}")]
    Decode(#[from] DecodeError),
    #[error("cannot decode the request: {0}")]
    Prost(#[from] prost::DecodeError),
    #[error("{0:?} requests are not allowed on this connection")]
    UnexpectedKind(MessageKind),
    #[error("raft has stopped: {0}")]
    Raft(String),
    #[error("the member waits for its disk")]
    WaitsForDisk,
    #[error("this member has not joined a cluster yet")]
    NotJoined,
    #[error("{0}")]
    MustStop(String),
}

type EncodedResponse = Result<Vec<u8>, HandleError>;

impl Handler {
    pub fn is_raft_enabled(&self) -> bool {
        *self.raft_enabled.borrow()
    }

    /// `None` if the request needs no response.
    pub async fn respond(
        &self,
        kind: MessageKind,
        payload: bytes::Bytes,
        channel: &Arc<Channel>,
    ) -> Option<EncodedResponse> {
        if kind == MessageKind::LoneForward && self.is_raft_enabled() {
            return self.lone_forward(payload).await.transpose();
        }
        Some(self.handle(kind, payload, channel).await)
    }

    async fn lone_forward(&self, payload: bytes::Bytes) -> Result<Option<Vec<u8>>, HandleError> {
        let message = peer::ForwardRequest::decode(payload)?;
        let accepted = self.proposer.accept_lone_forward(message).await.is_some();
        Ok((!accepted).then(|| peer::ForwardResponse { accepted }.encode_to_vec()))
    }

    async fn handle(
        &self,
        kind: MessageKind,
        payload: bytes::Bytes,
        channel: &Arc<Channel>,
    ) -> EncodedResponse {
        if kind == MessageKind::Probe {
            let message = peer::ProbeRequest::decode(payload)?;
            if message.announces_removal {
                self.proposer.prepare_for_removal().await;
            }
            if message.announces_transfer && self.is_raft_enabled() {
                self.leadership.prepare_to_lead().await;
            }
            let mut response = self.probe_responder.probe(MemberId(message.member));
            response.health = Some(self.health.report());
            response.leads = self.leadership.is_leader_of(self.leadership.term());
            let unreached = self.peers.unreached_by(self.leadership.own_id);
            response.unreached = unreached.iter().map(|id| id.0).collect();
            let client = self.peers.existing(MemberId(message.member));
            response.has_spare = client.map(|client| client.target().spare.is_present());
            let applied = self.applied_state.applied_index();
            response.durable_index = self.health.log.is_empty().then_some(applied);
            return Ok(response.encode_to_vec());
        }
        if matches!(kind, MessageKind::Vote | MessageKind::PreVote) {
            // The member that forms a cluster asks for votes before the others know the cluster.
            // If they refused, it would ask again only after an election timeout. So wait instead of refusing.
            let mut enabled = self.raft_enabled.subscribe();
            let _ = timeout(JOIN_TIMEOUT, enabled.wait_for(|is_enabled| *is_enabled)).await;
        }
        if !self.is_raft_enabled() {
            return Err(HandleError::NotJoined);
        }
        match kind {
            MessageKind::Append => self.append(payload, channel).await,
            MessageKind::Vote => self.vote(payload, false).await,
            MessageKind::PreVote => self.vote(payload, true).await,
            MessageKind::Transfer => self.transfer(payload).await,
            MessageKind::ReadIndex => {
                let index = self.read_index.index_as_leader().await;
                let response = peer::ReadIndexResponse {
                    index: index.unwrap_or(0),
                    confirmed: index.is_some(),
                };
                Ok(response.encode_to_vec())
            }
            MessageKind::Forward => {
                let message = peer::ForwardRequest::decode(payload)?;
                let accepted = self.proposer.accept_forward(message).await.is_some();
                Ok(peer::ForwardResponse { accepted }.encode_to_vec())
            }
            MessageKind::LeaseRenew => {
                let message = peer::LeaseRenewRequest::decode(payload)?;
                Ok(self.leases.renew(&message).await.encode_to_vec())
            }
            MessageKind::LeaseTtl => {
                let message = peer::LeaseTtlRequest::decode(payload)?;
                Ok(self
                    .leases
                    .ttl(StoreId(message.store), message.id)
                    .await
                    .encode_to_vec())
            }
            MessageKind::LeaseList => {
                // There may be a million leases, so encode the list on a blocking thread.
                let message = peer::LeaseListRequest::decode(payload)?;
                let list = self.leases.list(StoreId(message.store)).await;
                let encoded = Work::Compute.spawn(move || list.encode_to_vec()).await;
                // An empty message means "not leading".
                Ok(encoded.unwrap_or_default())
            }
            MessageKind::Hash => {
                let message = peer::HashRequest::decode(payload)?;
                Ok(self.hasher.handle(message).await.encode_to_vec())
            }
            MessageKind::Change => {
                let message = peer::ChangeRequest::decode(payload)?;
                Ok(self.changer.handle(message).await.encode_to_vec())
            }
            other => Err(HandleError::UnexpectedKind(other)),
        }
    }

    /// Lists the members, for a member that wants to join. First catches up with the leader, so
    /// that the list contains a member that was added a moment ago.
    pub async fn members(&self, cluster: ClusterId) -> peer::MembersResponse {
        let limit = self.peers.pace().stretch(CATCH_UP_TIMEOUT);
        let mut has_quorum = false;
        let catch_up = async {
            let index = self.read_index.index(Instant::now() + limit).await;
            if let Ok(index) = index {
                has_quorum = true;
                self.applied_state.wait_applied(index).await;
            }
        };
        // Without a leader, return what this member knows.
        let _ = timeout(limit, catch_up).await;
        let applied_index = self.applied_state.applied_index();
        let members = list_members(&self.applied_state)
            .into_iter()
            .map(|member| peer::MemberRow {
                id: member.id.0,
                name: member.name,
                peer_urls: member.peer_urls,
                learner: member.learner,
                is_voter: member.is_voter,
            });
        let last_log = self.raft.data_metrics().borrow_watched().last_log;
        peer::MembersResponse {
            cluster: cluster.0,
            members: members.collect(),
            applied_index,
            first_data: self.peers.dialler().first_data.mark(),
            last_log: last_log.as_ref().map(codec::encode_log_id),
            has_quorum,
            forced_process: None,
            recovery: self.peers.dialler().first_data.last_recovery(),
        }
    }

    /// Decodes an append. If the leader lacks committed entries, or sends a command of a newer format,
    /// refuses the append and stops this member.
    pub fn decode_append(&self, payload: bytes::Bytes) -> Result<AppendRequest, HandleError> {
        let request = codec::decode_append(peer::AppendRequest::decode(payload)?)?;
        if request.vote.leader_id.term >= self.leadership.term() {
            self.pauses.record_contact();
        }
        let contradiction = self.committed_at_start.contradiction(&request);
        match contradiction.or_else(|| newer_append(&request)) {
            None => Ok(request),
            Some(reason) => {
                self.tasks.report_failure(reason.clone());
                Err(HandleError::MustStop(reason))
            }
        }
    }

    async fn append(&self, payload: bytes::Bytes, channel: &Arc<Channel>) -> EncodedResponse {
        let request = self.decode_append(payload)?;
        let range = AppendRange::of(&request);
        let vote = request.vote;
        // While a hung disk blocks raft's task, heartbeats must not pile up.
        let append = self.raft.append_entries(request);
        let result = timeout(self.health.election_timeout, append).await;
        let result = result.map_err(|_| HandleError::WaitsForDisk)?;
        let result = result.map_err(|error| HandleError::Raft(error.to_string()))?;
        let response = AppendResponse::of(result, range);
        if response.confirms_leader() {
            self.leadership.record_leader_contact();
            self.leadership.loyalty.record_heartbeat(vote, channel);
        }
        Ok(codec::encode_append_response(&response).encode_to_vec())
    }

    async fn vote(&self, payload: bytes::Bytes, is_pre_vote: bool) -> EncodedResponse {
        let message = peer::VoteRequest::decode(payload)?;
        let vote = codec::decode_vote(message.vote)?;
        let mut request: VoteRequest<TypeConfig> =
            VoteRequest::new(vote, message.last.map(codec::decode_log_id));
        // A leader that asks for an election gives up only its own lease, not that of a newer leader.
        // The message does not name that leader, but its successor has an entry of its term.
        let own_vote = self.raft.server_metrics().borrow_watched().vote;
        let last_term = request.last_log_id.as_ref().map_or(0, term_of);
        let follows_newer_leader = own_vote.committed && own_vote.leader_id.term > last_term;
        request.leadership_transfer_from =
            (message.transfer && !follows_newer_leader).then_some(own_vote);
        let loyalty = &self.leadership.loyalty;
        let candidate = Candidate {
            last_log: request.last_log_id,
            id: vote.leader_id.voted_for,
        };
        let is_loyal = request.leadership_transfer_from.is_none()
            && candidate.id != own_vote.leader_id.voted_for
            && self.leadership.is_loyal_again(own_vote);
        let response = if is_loyal || (is_pre_vote && loyalty.backed() > Some(candidate)) {
            Ok(VoteResponse::new(own_vote, None, false))
        } else if is_pre_vote {
            self.raft.pre_vote(request).await
        } else {
            self.raft.vote(request).await
        };
        let response = response.map_err(|error| HandleError::Raft(error.to_string()))?;
        if is_pre_vote && response.vote_granted {
            loyalty.back(candidate);
        }
        let response = peer::VoteResponse {
            vote: Some(codec::encode_vote(&response.vote)),
            last: response.last_log_id.as_ref().map(codec::encode_log_id),
            granted: response.vote_granted,
            reason: String::new(),
        };
        Ok(response.encode_to_vec())
    }

    async fn transfer(&self, payload: bytes::Bytes) -> EncodedResponse {
        let message = peer::TransferRequest::decode(payload)?;
        self.health
            .hand_overs
            .store(message.hand_overs, Ordering::Relaxed);
        let from = codec::decode_vote(message.from)?;
        if message.is_chosen {
            let chosen_term = &self.health.chosen_term;
            chosen_term.store(from.leader_id.term + 1, Ordering::Relaxed);
        }
        let request = TransferLeaderRequest::new(
            from,
            MemberId(message.to),
            message.last.map(codec::decode_log_id),
        );
        let result = self
            .raft
            .handle_transfer_leader(request)
            .await
            .map_err(|error| HandleError::Raft(error.to_string()))?;
        if let Err(error) = result {
            tracing::info!(%error, "this member did not take over leadership");
        }
        Ok(peer::Empty {}.encode_to_vec())
    }
}

/// The response after an error. Only the responses to appends and votes can contain a reason. If this
/// function returns `None`, the caller closes the connection.
pub fn error_response(kind: MessageKind, error: &HandleError) -> Option<Vec<u8>> {
    match kind {
        MessageKind::Append => {
            let mut response = peer::AppendResponse {
                reason: error.to_string(),
                ..Default::default()
            };
            response.set_kind(peer::append_response::Kind::Failed);
            Some(response.encode_to_vec())
        }
        MessageKind::Vote | MessageKind::PreVote => Some(
            peer::VoteResponse {
                reason: error.to_string(),
                ..Default::default()
            }
            .encode_to_vec(),
        ),
        MessageKind::Change => {
            let mut response = peer::ChangeResponse::default();
            response.set_kind(peer::change_response::Kind::NotLeader);
            Some(response.encode_to_vec())
        }
        MessageKind::ReadIndex
        | MessageKind::Forward
        | MessageKind::LoneForward
        | MessageKind::LeaseRenew
        | MessageKind::LeaseTtl
        | MessageKind::LeaseList
        | MessageKind::Hash => {
            // An empty message means "not confirmed", "not accepted" or "not leading".
            matches!(error, HandleError::NotJoined).then(Vec::new)
        }
        _ => None,
    }
}
