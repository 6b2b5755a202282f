//! Accepts connections from other members.

use std::sync::Arc;
use std::time::Duration;

use mainstay_transport::{
    BoxedReader, BoxedWriter, ConnectionLimiter, HandshakeError, ListenSocket, RemoteAddress, Slot,
    Socket, Tls,
};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

use super::serve::{Origin, PeerServer, Stranger, serve};
use crate::member_lists::list_members;
use crate::peer::connection::Connection;
use crate::peer::simulated::SimulatedNetwork;

/// Pause after `accept` has failed. The usual cause is that the process has too many open files.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// So many bytes show the protocol of a connection.
const FIRST_BYTES: usize = 4;
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(5);
const GET_MEMBERS: &[u8] = b"GET /members ";
/// How a member of etcd asks for messages.
const GET_RAFT: &[u8] = b"GET /raft/";
const NOT_FOR_CLIENTS: &str =
    "this is a peer URL, only for Mainstay members: clients must use a URL of --listen-client-urls";

/// A listener for other members.
pub struct PeerListener {
    pub socket: ListenSocket,
    /// `None` if the URL is http.
    pub tls: Option<Tls>,
    /// The connection limits, shared by all peer listeners.
    pub limiter: ConnectionLimiter,
}

pub async fn accept(listener: PeerListener, server: Arc<PeerServer>) {
    loop {
        match listener.socket.accept().await {
            Ok((socket, from)) => {
                let (slot, eviction) = listener.limiter.admit(from);
                let (server, tls) = (server.clone(), listener.tls.clone());
                tokio::spawn(async move {
                    tokio::select! {
                        () = handle(server, tls, slot, socket, from) => {}
                        _ = eviction => {}
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

pub async fn accept_simulated(network: Arc<dyn SimulatedNetwork>, server: Arc<PeerServer>) {
    loop {
        let (reader, writer) = network.accept().await;
        let origin = Origin {
            from: "a simulated member".to_owned(),
            slot: None,
            is_verified: false,
        };
        tokio::spawn(serve(
            server.clone(),
            Connection::new(reader, writer),
            origin,
        ));
    }
}

async fn handle(
    server: Arc<PeerServer>,
    tls: Option<Tls>,
    slot: Slot,
    socket: Socket,
    from: RemoteAddress,
) {
    let mut origin = Origin {
        from: from.to_string(),
        slot: Some(slot),
        is_verified: false,
    };
    let Some(tls) = tls else {
        let (reader, writer) = socket.into_split();
        return serve_member(server, reader, writer, origin).await;
    };
    match tls.accept(socket, from).await {
        Ok(accepted) => {
            origin.is_verified = true;
            let (reader, writer) = tokio::io::split(accepted.stream);
            serve_member(server, Box::new(reader), Box::new(writer), origin).await;
        }
        Err(error) => {
            let reason = error.label();
            let advice = (error == HandshakeError::WrongName).then_some(
                "the peer's certificate must have the address in `from`. Add it to the certificate; \
                 behind NAT or a proxy, set --peer-skip-client-san-verification",
            );
            tracing::warn!(%from, reason, %error, advice, "TLS handshake with a peer failed");
        }
    }
}

/// Serves the connection, unless its first bytes are those of a client or of an etcd member.
async fn serve_member(
    server: Arc<PeerServer>,
    reader: BoxedReader,
    mut writer: BoxedWriter,
    origin: Origin,
) {
    // Later reads are larger than this buffer, so they bypass it.
    let mut reader = BufReader::with_capacity(FIRST_BYTES, reader);
    let refusal = answer_client(&server, &mut reader, &mut writer);
    let refusal = tokio::time::timeout(FIRST_BYTES_TIMEOUT, refusal).await;
    let from = &origin.from;
    match refusal {
        Ok(Ok(Caller::Member)) => {
            serve(server, Connection::new(Box::new(reader), writer), origin).await
        }
        Ok(Ok(Caller::Answered)) => {}
        Ok(Ok(Caller::Refused(reason))) => {
            tracing::warn!(from, reason, "refused a connection at a peer URL")
        }
        Ok(Err(error)) => tracing::debug!(from, %error, "a connection at a peer URL has failed"),
        Err(_) => tracing::debug!(from, "a peer connection sent nothing in time"),
    }
}

enum Caller {
    Member,
    Answered,
    Refused(String),
}

async fn answer_client(
    server: &PeerServer,
    reader: &mut BufReader<BoxedReader>,
    writer: &mut BoxedWriter,
) -> std::io::Result<Caller> {
    let mut start = Vec::new();
    if reader.fill_buf().await?.starts_with(b"GET ") {
        reader
            .take(GET_MEMBERS.len() as u64)
            .read_to_end(&mut start)
            .await?;
    }
    if start.starts_with(GET_RAFT) {
        *server.last_stranger.lock() = Some(Stranger::Etcd);
    }
    if start == GET_MEMBERS {
        Socket::send_json(reader, writer, &members_page(server)).await?;
        return Ok(Caller::Answered);
    }
    let reason =
        Socket::refuse_client(&mut start.as_slice().chain(reader), writer, NOT_FOR_CLIENTS).await;
    Ok(reason.map_or(Caller::Member, Caller::Refused))
}

/// Patroni finds the client URLs here. The response lacks etcd's header with the cluster id, so a member of etcd
/// that is told to join stops with an error.
fn members_page(server: &PeerServer) -> String {
    let members = list_members(&server.handler.applied_state)
        .into_iter()
        .map(|member| {
            serde_json::json!({
                "id": member.id,
                "peerURLs": member.peer_urls,
                "isLearner": member.learner,
                "name": member.name,
                "clientURLs": member.client_urls,
            })
        });
    serde_json::Value::from_iter(members).to_string()
}
