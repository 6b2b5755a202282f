//! Serves the connections of other members.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use futures::StreamExt;
use mainstay_transport::Slot;
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::codec;
use crate::handler::{Handler, error_response};
use crate::peer::frame::{
    ConnectionKind, Frame, MessageKind, Preamble, read_frame, read_preamble, send, write_preamble,
};
use crate::peer::protocol::PROTOCOLS;
use crate::storage::snapshot::receive;
use crate::types::{AppendRange, AppendRequest, AppendResponse};

/// Timeout for the preamble of a connection.
const PREAMBLE_TIMEOUT: Duration = Duration::from_secs(5);
const READ_BUFFER_BYTES: usize = 64 << 10;
/// Maximum concurrent requests of one connection. If there are more, the member stops reading from
/// the connection.
const REQUESTS_MAX: usize = 1024;
/// Maximum appends of one connection that wait for raft (openraft's own pipeline has 64).
const APPENDS_MAX: usize = 128;
/// Maximum total size, in KiB, of the appends of one connection that raft has not answered yet. If the
/// disk is slower than the network, the appends accumulate, and a vote waits until all of them are written.
const APPENDS_KIB_MAX: u32 = 16 << 10;
/// Maximum responses written with one system call.
const WRITE_BATCH: usize = 64;

/// What the connections share.
pub struct PeerServer {
    pub cluster: u64,
    pub own_id: u64,
    pub handler: Arc<Handler>,
    pub snapshots: Arc<receive::Receiver>,
    pub stop: CancellationToken,
}

/// Serves an accepted connection until it ends. Invalid data closes the connection and is logged.
pub async fn serve<R, W>(
    server: Arc<PeerServer>,
    reader: R,
    writer: W,
    from: String,
    slot: Option<Slot>,
) where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    let stop = server.stop.clone();
    tokio::select! {
        () = stop.cancelled() => {}
        () = serve_connection(server, reader, writer, from, slot) => {}
    }
}

async fn serve_connection<R, W>(
    server: Arc<PeerServer>,
    reader: R,
    mut writer: W,
    from: String,
    slot: Option<Slot>,
) where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
    let preamble = match timeout(PREAMBLE_TIMEOUT, read_preamble(&mut reader)).await {
        Ok(Ok(preamble)) => preamble,
        Ok(Err(error)) => {
            tracing::debug!(from, %error, "invalid peer connection");
            return;
        }
        Err(_) => {
            let limit = "peer_preamble_timeout";
            tracing::warn!(limit, remote = from, "a client exceeded a limit");
            return;
        }
    };
    let was_removed = |from| server.handler.applied_state.is_removed(from);
    let is_removed = preamble.cluster == server.cluster && was_removed(preamble.from);
    let response = Preamble {
        version: PROTOCOLS.respond(preamble.version, &from),
        kind: if is_removed {
            ConnectionKind::Removed
        } else {
            preamble.kind
        },
        cluster: server.cluster,
        from: server.own_id,
        to: preamble.from,
    };
    let is_too_old = preamble.version < response.version;
    if write_preamble(&mut writer, &response).await.is_err() || is_too_old {
        return;
    }
    if is_removed {
        let member = format!("{:x}", preamble.from);
        tracing::info!(
            from,
            member,
            "refused a member that was removed from the cluster"
        );
        // The other side reads the preamble and closes the connection.
        let _ = writer.shutdown().await;
        return;
    }
    if preamble.kind == ConnectionKind::MemberList {
        return serve_member_list(&server, reader, writer).await;
    }
    if preamble.cluster != server.cluster || preamble.to != server.own_id {
        tracing::warn!(
            from,
            cluster = format!("{:x}", preamble.cluster),
            member = format!("{:x}", preamble.to),
            "peer connection is meant for another cluster or member"
        );
        return;
    }
    slot.iter().for_each(Slot::activate);
    match preamble.kind {
        ConnectionKind::Control => serve_requests(&server, preamble.from, reader, writer).await,
        ConnectionKind::Append => serve_appends(&server, reader, writer).await,
        ConnectionKind::Snapshot if server.handler.is_raft_enabled() => {
            let raft = &server.handler.raft;
            let install = |vote, snapshot| receive::install(raft, vote, snapshot);
            let served = server
                .snapshots
                .serve(&mut reader, &mut writer, install)
                .await;
            if let Err(error) = served {
                tracing::warn!(from, %error, "cannot use a received snapshot");
            }
        }
        ConnectionKind::Snapshot | ConnectionKind::MemberList | ConnectionKind::Removed => {}
    }
}

/// Sends the member list to a member that wants to join, then closes the connection.
async fn serve_member_list<R, W>(server: &Arc<PeerServer>, mut reader: R, mut writer: W)
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let request = timeout(PREAMBLE_TIMEOUT, read_frame(&mut reader)).await;
    let Ok(Ok(Some(frame))) = request else {
        return;
    };
    if frame.kind != MessageKind::Members {
        return;
    }
    let response = server.handler.members(server.cluster).await;
    let mut out = BytesMut::new();
    put_response(
        &mut out,
        MessageKind::Members,
        frame.id,
        &response.encode_to_vec(),
    );
    if send(&mut writer, &out).await.is_ok() {
        let _ = writer.shutdown().await;
    }
}

fn put_response(out: &mut BytesMut, kind: MessageKind, id: u64, response: &[u8]) {
    let length = u32::try_from(response.len().saturating_add(9)).unwrap_or(u32::MAX);
    out.put_u32(length);
    out.put_u8(kind as u8);
    out.put_u64(id);
    out.put_slice(response);
}

async fn serve_requests<R, W>(server: &Arc<PeerServer>, from: u64, mut reader: R, mut writer: W)
where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    let (responses, mut queue) = mpsc::channel::<(MessageKind, u64, Option<Vec<u8>>)>(REQUESTS_MAX);
    let limit = Arc::new(Semaphore::new(REQUESTS_MAX));
    let handler = server.handler.clone();
    let read = async move {
        while let Ok(Some(Frame { kind, id, payload })) = read_frame(&mut reader).await {
            // The sender was removed from the cluster after it connected. It learns that when it connects again.
            if handler.applied_state.is_removed(from) {
                return;
            }
            handler.peers.record_request(from);
            let Ok(permit) = limit.clone().acquire_owned().await else {
                return;
            };
            let handler = handler.clone();
            let responses = responses.clone();
            tokio::spawn(async move {
                let response = match handler.handle(kind, payload).await {
                    Ok(response) => Some(response),
                    Err(error) => {
                        tracing::debug!(?kind, %error, "a request of a peer failed");
                        error_response(kind, &error)
                    }
                };
                let _ = responses.send((kind, id, response)).await;
                drop(permit);
            });
        }
    };
    let write = async move {
        let mut batch = Vec::new();
        let mut out = BytesMut::new();
        while queue.recv_many(&mut batch, WRITE_BATCH).await > 0 {
            out.clear();
            for (kind, id, response) in batch.drain(..) {
                // The request has failed, and there is no error response for it. Close the connection, so
                // that the sender treats the result as unknown.
                let Some(response) = response else { return };
                put_response(&mut out, kind, id, &response);
            }
            if send(&mut writer, &out).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = read => {}
        () = write => {}
    }
}

/// An append that raft has not answered yet: its entries, and its share of the byte limit.
struct PendingAppend {
    range: AppendRange,
    _permit: OwnedSemaphorePermit,
}

type PendingAppends = Arc<Mutex<VecDeque<PendingAppend>>>;

/// Reads appends and passes them to raft, until the connection ends or the peer sends another kind of message.
async fn read_appends<R: AsyncRead + Unpin>(
    mut reader: R,
    handler: Arc<Handler>,
    pending: PendingAppends,
    requests: mpsc::Sender<AppendRequest>,
) {
    let budget = Arc::new(Semaphore::new(APPENDS_KIB_MAX as usize));
    let mut is_first = true;
    while let Ok(Some(frame)) = read_frame(&mut reader).await {
        if !handler
            .admission
            .wait_for_room(std::mem::take(&mut is_first))
            .await
        {
            return;
        }
        let kib = u32::try_from(frame.payload.len() >> 10).unwrap_or(u32::MAX);
        let share = kib.saturating_add(1).min(APPENDS_KIB_MAX);
        let Ok(permit) = budget.clone().acquire_many_owned(share).await else {
            return;
        };
        let request = match handler.decode_append(frame.payload) {
            Ok(request) if frame.kind == MessageKind::Append => request,
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(%error, "refused an append");
                return;
            }
        };
        pending.lock().push_back(PendingAppend {
            range: AppendRange::of(&request),
            _permit: permit,
        });
        if requests.send(request).await.is_err() {
            return;
        }
    }
}

/// Passes the appends of one connection to raft as one stream and sends the responses in order.
async fn serve_appends<R, W>(server: &Arc<PeerServer>, reader: R, mut writer: W)
where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    if !server.handler.is_raft_enabled() {
        return;
    }
    let (requests, receiver) = mpsc::channel::<AppendRequest>(APPENDS_MAX);
    let pending = PendingAppends::default();
    let read = read_appends(reader, server.handler.clone(), pending.clone(), requests);
    let read_task = tokio::spawn(read);
    let input = futures::stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|request| (request, receiver))
    });
    let results = server.handler.raft.stream_append(input);
    let mut results = pin!(results.ready_chunks(WRITE_BATCH));
    let mut out = BytesMut::new();
    'responses: while let Some(chunk) = results.next().await {
        out.clear();
        let mut ended = false;
        for result in chunk {
            let Some(PendingAppend { range, .. }) = pending.lock().pop_front() else {
                break 'responses;
            };
            let Ok(result) = result else {
                break 'responses;
            };
            ended |= result.is_err();
            let response = AppendResponse::of(result, range);
            if response.confirms_leader() {
                server.handler.leadership.record_leader_contact();
            }
            let response = codec::encode_append_response(&response).encode_to_vec();
            put_response(&mut out, MessageKind::Append, 0, &response);
        }
        if send(&mut writer, &out).await.is_err() || ended {
            break;
        }
    }
    read_task.abort();
    let _ = writer.shutdown().await;
}
