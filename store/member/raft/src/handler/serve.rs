//! Exchanges the preambles on a connection of another member, and passes it on by its kind.

mod strangers;

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use mainstay_apply::RemovedBy;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_proto::peer;
use mainstay_transport::Slot;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

pub use self::strangers::{Stranger, claimed_by};
use crate::handler::Handler;
use crate::handler::appends::serve_appends;
use crate::handler::requests::serve_requests;
use crate::membership::own_urls::DEFAULT_URL;
use crate::membership::same_urls::same_urls;
use crate::peer::connection::Connection;
use crate::peer::dial::Target;
use crate::peer::frame::{
    ConnectionKind, MessageKind, Preamble, put_frame, read_frame, read_preamble, send,
    write_preamble,
};
use crate::peer::protocol::PROTOCOL;
use crate::peer::spare::Offer;
use crate::storage::snapshot::receive;

/// Timeout for the preamble of a connection.
const PREAMBLE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the connections share.
pub struct PeerServer {
    pub cluster: ClusterId,
    pub own_id: MemberId,
    /// See [`peer::SpareOffer`].
    pub process: u64,
    pub advertised_urls: Vec<String>,
    pub handler: Arc<Handler>,
    pub snapshots: Arc<receive::Receiver>,
    /// This member founds a cluster of one.
    pub founds_alone: bool,
    pub last_stranger: Mutex<Option<Stranger>>,
    /// The entry that makes this member the only voter. If it was forced, the old cluster may have another entry with its id, and
    /// would append to it. So no peer is heard until it is applied.
    pub alone_since: Option<u64>,
    pub stop: CancellationToken,
}

impl PeerServer {
    /// Exchanges the first frames of a spare connection.
    pub async fn introduce(&self, connection: &mut Connection) -> Option<peer::SpareOffer> {
        let last_log = self.handler.raft.data_metrics().borrow_watched().last_log;
        let applied = self.handler.applied_state.applied_index();
        let own = peer::SpareOffer {
            last_index: last_log.map_or(0, |id| id.index).max(applied),
            process: self.process,
            peer_urls: self.advertised_urls.clone(),
        };
        let mut out = BytesMut::new();
        put_frame(&mut out, MessageKind::Probe, 0, &own);
        send(&mut connection.writer, &out).await.ok()?;
        let limit = self.handler.peers.pace().stretch(PREAMBLE_TIMEOUT);
        let frame = timeout(limit, read_frame(&mut connection.reader)).await;
        peer::SpareOffer::decode(frame.ok()?.ok()??.payload).ok()
    }
}

/// Where a connection comes from.
pub struct Origin {
    /// For the log.
    pub from: String,
    /// Its place among the connections of a listener. A spare that this member has opened has none.
    pub slot: Option<Slot>,
    /// Whether the other side has passed the checks of a listener with TLS.
    pub is_verified: bool,
}

/// Serves a connection until it ends. Invalid data closes the connection and is logged.
pub async fn serve(server: Arc<PeerServer>, connection: Connection, origin: Origin) {
    server
        .stop
        .run_until_cancelled(serve_connection(&server, connection, origin))
        .await;
}

async fn serve_connection(server: &PeerServer, mut connection: Connection, origin: Origin) {
    let Origin {
        from,
        slot,
        is_verified,
    } = origin;
    let Connection { reader, writer } = &mut connection;
    let preamble = match timeout(PREAMBLE_TIMEOUT, read_preamble(reader)).await {
        Ok(Ok(preamble)) => preamble,
        Ok(Err(error)) => {
            tracing::debug!(from, %error, "invalid peer connection");
            return;
        }
        Err(_) if slot.is_none() => return,
        Err(_) => {
            let limit = "peer_preamble_timeout";
            tracing::warn!(limit, remote = from, "a client exceeded a limit");
            return;
        }
    };
    if let Some(index) = server.alone_since
        && timeout(
            PREAMBLE_TIMEOUT,
            server.handler.applied_state.wait_applied(index),
        )
        .await
        .is_err()
    {
        return;
    }
    let removed_by = server
        .handler
        .applied_state
        .removed_by(preamble.from)
        .filter(|_| preamble.cluster == server.cluster);
    let response = Preamble {
        version: PROTOCOL,
        kind: match removed_by {
            Some(RemovedBy::Force) => ConnectionKind::SplitOff,
            Some(_) => ConnectionKind::Removed,
            None => preamble.kind,
        },
        cluster: server.cluster,
        from: server.own_id,
        to: preamble.from,
    };
    let accepted_at = Instant::now();
    let client = server.handler.peers.existing(preamble.from);
    let known_index = client
        .as_ref()
        .map_or(0, |client| client.traffic().link.contacts().durable_index);
    if write_preamble(writer, &response).await.is_err() {
        return;
    }
    let dialler = server.handler.peers.dialler();
    if let Err(error) = dialler
        .older_members
        .check(&preamble, server.cluster, &from)
    {
        tracing::debug!(%error, "refused a peer connection");
        server.meet_stranger(&preamble, &mut connection).await;
        return;
    }
    if preamble.kind == ConnectionKind::Recovery {
        if preamble.cluster == server.cluster {
            server.meet(preamble.from, &mut connection).await;
        }
        return;
    }
    let compare_histories = async |connection: &mut Connection| {
        let exchange = dialler
            .first_data
            .exchange(connection, preamble.from, false);
        timeout(dialler.pace.stretch(PREAMBLE_TIMEOUT), exchange).await
    };
    if removed_by.is_some() {
        let member = preamble.from.to_string();
        tracing::info!(
            from,
            member,
            "refused a member that was removed from the cluster"
        );
        // The other side decides whether the removal belongs to its history, and closes the connection.
        let _ = compare_histories(&mut connection).await;
        let _ = connection.writer.shutdown().await;
        return;
    }
    if preamble.to == server.own_id {
        dialler.own_place.confirm();
    }
    if preamble.kind == ConnectionKind::MemberList {
        return serve_member_list(server, connection).await;
    }
    let is_stranger = server.meet_stranger(&preamble, &mut connection).await;
    if is_stranger || preamble.cluster != server.cluster || preamble.to != server.own_id {
        tracing::warn!(
            from,
            cluster = preamble.cluster.to_string(),
            member = preamble.to.to_string(),
            "peer connection is meant for another cluster or member"
        );
        return;
    }
    let handler = &server.handler;
    let exchanged = compare_histories(&mut connection).await;
    if !matches!(exchanged, Ok(Ok(()))) {
        tracing::debug!(from, ?exchanged, "refused a peer connection");
        return;
    }
    slot.iter().for_each(Slot::activate);
    match preamble.kind {
        ConnectionKind::Control => serve_requests(handler, preamble.from, connection).await,
        ConnectionKind::Append if handler.is_raft_enabled() => {
            serve_appends(handler, connection).await
        }
        ConnectionKind::Snapshot if handler.is_raft_enabled() => {
            let Connection { reader, writer } = &mut connection;
            let install = |vote, snapshot| receive::install(&handler.raft, vote, snapshot);
            if let Err(error) = server.snapshots.serve(reader, writer, install).await {
                tracing::warn!(from, %error, "cannot use a received snapshot");
            }
        }
        ConnectionKind::Spare => {
            if let Some(client) = client
                && let Some(other) = server.introduce(&mut connection).await
            {
                let target = client.target();
                let urls = target.urls.get();
                let its_urls = match target.urls.is_answered_by(other.process) {
                    true => urls.clone(),
                    false => spelled_like(&urls, other.peer_urls, target).await,
                };
                // The process has not said where it is. Its spare counts once it has answered at the member's URL.
                if its_urls != urls && its_urls == [DEFAULT_URL] {
                    return;
                }
                let offer = Offer {
                    connection,
                    process: other.process,
                    lacks_entries: other.last_index < known_index,
                    urls: its_urls,
                    is_verified,
                    accepted_at,
                };
                target.spare.offer(offer, target.to, &urls, &from);
            }
        }
        ConnectionKind::Append
        | ConnectionKind::Snapshot
        | ConnectionKind::MemberList
        | ConnectionKind::Removed
        | ConnectionKind::SplitOff
        | ConnectionKind::Recovery => {}
    }
}

/// Returns `known` if `given` means the same addresses, and otherwise `given`.
async fn spelled_like(known: &[String], given: Vec<String>, target: &Target) -> Vec<String> {
    match same_urls(&given, known, &target.dialler.resolver, Instant::now()).await {
        Ok(true) => known.to_vec(),
        Ok(false) | Err(_) => given,
    }
}

/// Sends the member list to a member that wants to join, then closes the connection.
async fn serve_member_list(server: &PeerServer, mut connection: Connection) {
    let request = timeout(PREAMBLE_TIMEOUT, read_frame(&mut connection.reader)).await;
    let Ok(Ok(Some(frame))) = request else {
        return;
    };
    if frame.kind != MessageKind::Members {
        return;
    }
    let response = server.handler.members(server.cluster).await;
    let mut out = BytesMut::new();
    put_frame(&mut out, MessageKind::Members, frame.id, &response);
    if send(&mut connection.writer, &out).await.is_ok() {
        let _ = connection.writer.shutdown().await;
    }
}
