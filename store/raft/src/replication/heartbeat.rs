//! Heartbeats that work on slow links and with slow disks.
//!
//! openraft alpha.37 waits for the response to a heartbeat for one heartbeat interval, and a
//! follower responds only after its earlier log writes. So with a longer round trip or sync, no
//! heartbeat would confirm the leader, and it would refuse writes while nobody replaces it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use mainstay_proto::peer;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::type_config::TypeConfigExt;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::codec;
use crate::health::Health;
use crate::peer::PeerError;
use crate::peer::client::PeerClient;
use crate::peer::frame::MessageKind;
use crate::replication::network::rpc_error;
use crate::storage::state_machine::Raft;
use crate::types::{AppendRequest, AppendResponse, TypeConfig};

type Response = Result<AppendResponse, RPCError<TypeConfig>>;

/// Sends the heartbeats of one term to one member.
#[derive(Default)]
pub struct HeartbeatSender {
    /// A response that arrived after openraft had stopped waiting for it.
    late: Arc<Mutex<Option<AppendResponse>>>,
}

impl HeartbeatSender {
    /// If the response takes longer than `wait`, returns the late response to an earlier heartbeat.
    /// openraft then counts its lease from too late a time. That is safe, because reads and lease
    /// requests rely only on the send times that we record (`Leadership::confirmed`).
    pub async fn send(
        &self,
        client: &PeerClient,
        health: &Health,
        request: AppendRequest,
        wait: Duration,
    ) -> Response {
        if health.is_silent_in(request.vote.leader_id.term) {
            return Err(Unreachable::from_string("this leader reaches no quorum").into());
        }
        let mut call = Box::pin(call(client.clone(), request, health.election_timeout));
        if let Ok(response) = timeout(wait, &mut call).await {
            return response;
        }
        let late = self.late.clone();
        tokio::spawn(async move {
            // A conflict refers to the entry that this heartbeat has named, not to a later one.
            let response = call.await.ok();
            *late.lock() = response.filter(|response| *response != AppendResponse::Conflict);
        });
        let member = client.target().to;
        let late = self.late.lock().take();
        late.ok_or_else(|| rpc_error(PeerError::Timeout { member }))
    }
}

async fn call(client: PeerClient, request: AppendRequest, time_limit: Duration) -> Response {
    let message = codec::encode_append(&request);
    let sent_at = Instant::now();
    let response = client.call(MessageKind::Append, &message, time_limit);
    let response: peer::AppendResponse = response.await.map_err(rpc_error)?;
    let response = codec::decode_append_response(response);
    let response = response.map_err(|error| NetworkError::new(&error))?;
    let response = response.map_err(Unreachable::from_string)?;
    if !matches!(response, AppendResponse::HigherVote(_)) {
        client.traffic().link.record_ack(sent_at);
    }
    if response == AppendResponse::Conflict {
        tracing::warn!(
            member = format!("{:x}", client.target().to),
            "a member has lost entries that it had confirmed, and gets them again; if its disk \
             was not restored from an older copy, check that the disk carries out syncs"
        );
    }
    Ok(response)
}

/// Passes a heartbeat to raft. Responds as soon as raft has accepted it, even if entries still wait
/// for the disk: the response to a heartbeat confirms the leader, but no entry.
pub async fn answer(
    raft: &Raft,
    health: &Health,
    request: AppendRequest,
) -> Result<AppendResponse, String> {
    let (vote, is_heartbeat) = (request.vote, request.entries.is_empty());
    let mut response = pin!(raft.append_entries(request));
    if is_heartbeat && !health.log.is_empty() {
        let arrived = Some(TypeConfig::now());
        let is_accepted = raft.with_raft_state(move |state| {
            *state.vote_ref() == vote && state.vote_last_modified() >= arrived
        });
        // Raft's metrics show the vote that is on disk.
        let is_saved = || raft.server_metrics().borrow_watched().vote == vote;
        tokio::select! {
            biased;
            response = &mut response => return response.map_err(|error| error.to_string()),
            is_accepted = is_accepted => {
                if is_accepted.is_ok_and(|is_accepted| is_accepted) && is_saved() {
                    return Ok(AppendResponse::Success);
                }
            }
        }
    }
    // While a hung disk blocks raft's task, heartbeats must not pile up.
    match timeout(health.election_timeout, response).await {
        Ok(response) => response.map_err(|error| error.to_string()),
        Err(_) => Err("the member waits for its disk".to_owned()),
    }
}
