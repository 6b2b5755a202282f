//! openraft's network, implemented with the peer connections: one `Network` per target member and
//! purpose. For example, heartbeats have their own `Network`.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::Stream;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::codec;
use crate::health::Health;
use crate::peer::PeerError;
use crate::peer::client::{LONG_WAIT, PeerClient};
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use crate::replication::append_stream;
use crate::replication::heartbeat::HeartbeatSender;
use crate::storage::snapshot::pins::LogPins;
use crate::storage::snapshot::send::send_snapshot;
use crate::storage::snapshot::{Snapshot, SnapshotData};
use crate::types::{
    AppendRange, AppendRequest, AppendResponse, AppendResult, Peer, TypeConfig, Vote,
};

pub struct NetworkFactory {
    pub peers: Arc<Peers>,
    pub pins: Arc<LogPins>,
    pub health: Arc<Health>,
    pub applied_state: AppliedState,
}

/// The connection of one openraft task to one member.
pub struct Network {
    client: PeerClient,
    pins: Arc<LogPins>,
    health: Arc<Health>,
    applied_state: AppliedState,
    /// Heartbeats use the control connection, so that they need not wait behind many entries.
    heartbeats: Option<HeartbeatSender>,
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: MemberId, node: &Peer) -> Network {
        Network {
            client: self.peers.client(target, node),
            pins: self.pins.clone(),
            health: self.health.clone(),
            applied_state: self.applied_state.clone(),
            heartbeats: None,
        }
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, node: &Peer) -> Network {
        Network {
            heartbeats: Some(HeartbeatSender::default()),
            ..self.new_client(target, node).await
        }
    }
}

pub type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

impl RaftNetworkV2<TypeConfig> for Network {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendRequest,
        option: RPCOption,
    ) -> RpcResult<AppendResult> {
        let heartbeats = self.heartbeats.get_or_insert_default();
        let (range, wait) = (AppendRange::of(&request), option.soft_ttl());
        let response = heartbeats.send(&self.client, &self.health, request, wait);
        append_result(response.await?, range)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult>>>>
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        if self.heartbeats.is_some() {
            return stream_append_sequential(self, input, option);
        }
        let follower = append_stream::Follower {
            client: self.client.clone(),
            pins: self.pins.clone(),
            health: self.health.clone(),
        };
        Box::pin(append_stream::open(follower, input))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(MessageKind::Vote, request).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(MessageKind::PreVote, request).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let format = self.applied_state.tenants().format as u32;
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send_snapshot(&self.client, &self.pins, vote, snapshot, format) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => {
                    tracing::warn!(%error, "cannot send the snapshot");
                    Err(Unreachable::from_string(error).into())
                }
            },
        }
    }

    /// openraft calls this for every voter, but this function sends the request only to the successor.
    /// If the other voters got the request, they would forget their leader, and could start an election
    /// before the successor does. They do not need the request to vote for the successor: its vote
    /// request says that the leader has asked for the election.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        if *request.to_node_id() != self.client.target().to {
            return Ok(Ok(()));
        }
        let message = peer::TransferRequest {
            from: Some(codec::encode_vote(request.from_leader())),
            to: request.to_node_id().0,
            last: request.last_log_id().map(codec::encode_log_id),
            hand_overs: self.health.hand_overs.load(Ordering::Relaxed),
            is_chosen: self.health.chosen_term.load(Ordering::Relaxed)
                > request.from_leader().leader_id.term,
        };
        let _: peer::Empty = self
            .client
            .call(MessageKind::Transfer, &message, LONG_WAIT)
            .await
            .map_err(rpc_error)?;
        Ok(Ok(()))
    }
}

impl Network {
    async fn ask_vote(
        &mut self,
        kind: MessageKind,
        request: VoteRequest<TypeConfig>,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.client.idle().open(self.client.target());
        let message = peer::VoteRequest {
            vote: Some(codec::encode_vote(&request.vote)),
            last: request.last_log_id.as_ref().map(codec::encode_log_id),
            transfer: request.leadership_transfer_from.is_some(),
        };
        let response: peer::VoteResponse = self
            .client
            .call(kind, &message, LONG_WAIT)
            .await
            .map_err(rpc_error)?;
        if !response.reason.is_empty() {
            return Err(Unreachable::from_string(response.reason).into());
        }
        let vote = codec::decode_vote(response.vote).map_err(|error| NetworkError::new(&error))?;
        Ok(VoteResponse {
            vote,
            vote_granted: response.granted,
            last_log_id: response.last.map(codec::decode_log_id),
        })
    }
}

pub fn append_response(message: peer::AppendResponse) -> RpcResult<AppendResponse> {
    let response = codec::decode_append_response(message);
    let response = response.map_err(|error| NetworkError::new(&error))?;
    Ok(response.map_err(Unreachable::from_string)?)
}

pub fn append_result(response: AppendResponse, range: AppendRange) -> RpcResult<AppendResult> {
    let invalid = || Unreachable::from_string(format!("{response:?} does not fit {range:?}"));
    Ok(response.into_result(range).ok_or_else(invalid)?)
}

/// Reports every connection error as "unreachable". openraft then waits before it tries again;
/// after a "network" error it would retry without a pause.
pub fn rpc_error(error: PeerError) -> RPCError<TypeConfig> {
    Unreachable::new(&error).into()
}
