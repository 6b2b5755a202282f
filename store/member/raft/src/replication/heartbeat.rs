//! Heartbeats that work on slow links.
//!
//! openraft sends a heartbeat only after the response to the previous one. So the last confirmation could be two round
//! trips old, and the leader would refuse writes if a round trip took half of the election timeout.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mainstay_proto::peer;
use openraft::errors::{RPCError, Unreachable};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::codec;
use crate::health::Health;
use crate::peer::PeerError;
use crate::peer::client::PeerClient;
use crate::peer::frame::MessageKind;
use crate::replication::network::{append_response, rpc_error};
use crate::types::{AppendRequest, AppendResponse, TypeConfig, Vote};

/// A later response would not confirm the leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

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
        let mut call = Box::pin(call(client.clone(), request));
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

/// Sends a heartbeat that names no entry, beside those of openraft. The link records a confirmation.
pub async fn confirm(client: PeerClient, health: &Health, term: u64) {
    if health.is_silent_in(term) {
        return;
    }
    let request = AppendRequest {
        vote: Vote::new_committed(term, client.target().from),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    if let Err(error) = call(client, request).await {
        tracing::debug!(%error, "a member has not confirmed a read");
    }
}

async fn call(client: PeerClient, request: AppendRequest) -> Response {
    let message = codec::encode_append(&request);
    let (sent_at, heartbeat_term) = (Instant::now(), client.heartbeat_term());
    let response = client.call(MessageKind::Append, &message, RESPONSE_TIMEOUT);
    let response: peer::AppendResponse = response.await.map_err(rpc_error)?;
    let response = append_response(response)?;
    if response.confirms_leader() {
        client.traffic().link.record_ack(sent_at);
        if let Some(term) = heartbeat_term {
            term.store(request.vote.leader_id.term, Relaxed);
        }
    }
    if response == AppendResponse::Conflict {
        tracing::warn!(
            member = client.target().to.to_string(),
            "a member has lost entries that it had confirmed, and gets them again; if its disk \
             was not restored from an older copy, check that the disk carries out syncs"
        );
    }
    Ok(response)
}
