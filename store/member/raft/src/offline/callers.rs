//! Accepts connections at the peer URLs while raft does not run.

use std::convert::Infallible;
use std::future::pending;
use std::io;

use bytes::BytesMut;
use futures::future::join_all;
use mainstay_proto::peer::MembersResponse;
use mainstay_transport::{RemoteAddress, Socket, Tls};
use tokio::time::{sleep, timeout};

use crate::handler::listen::{ACCEPT_PAUSE, PeerListener};
use crate::membership::own_urls::ANSWER_TIMEOUT;
use crate::peer::connection::Connection;
use crate::peer::frame::{self, MessageKind, Preamble};

/// A request that has arrived is answered even after this future is dropped: a closed connection would look like a lost member.
pub async fn answer_callers<A, F>(listeners: &[PeerListener], answer: A) -> Infallible
where
    A: FnOnce(Connection, RemoteAddress) -> F + Clone + Send + 'static,
    F: Future<Output = io::Result<()>> + Send,
{
    join_all(
        listeners
            .iter()
            .map(|listener| accept(listener, answer.clone())),
    )
    .await;
    pending().await
}

/// Answers a caller whose preamble has asked for the member list.
pub async fn send_members(
    mut connection: Connection,
    own: &Preamble,
    response: &MembersResponse,
) -> io::Result<()> {
    frame::write_preamble(&mut connection.writer, own).await?;
    let request = frame::read_frame(&mut connection.reader).await?;
    let request = request.ok_or(io::ErrorKind::UnexpectedEof)?;
    let mut out = BytesMut::new();
    frame::put_frame(&mut out, MessageKind::Members, request.id, response);
    frame::send(&mut connection.writer, &out).await
}

async fn accept<A, F>(listener: &PeerListener, answer: A)
where
    A: FnOnce(Connection, RemoteAddress) -> F + Clone + Send + 'static,
    F: Future<Output = io::Result<()>> + Send,
{
    loop {
        let (socket, from) = match listener.socket.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (tls, answer) = (listener.tls.clone(), answer.clone());
        tokio::spawn(async move {
            let answering = async move { answer(open(socket, from, tls).await?, from).await };
            let outcome = timeout(ANSWER_TIMEOUT, answering).await;
            tracing::debug!(%from, ?outcome, "a peer has called while raft does not run");
        });
    }
}

async fn open(socket: Socket, from: RemoteAddress, tls: Option<Tls>) -> io::Result<Connection> {
    let Some(tls) = tls else {
        let (reader, writer) = socket.into_split();
        return Ok(Connection::new(reader, writer));
    };
    let accepted = tls.accept(socket, from).await.map_err(io::Error::other)?;
    let (reader, writer) = tokio::io::split(accepted.stream);
    Ok(Connection::new(Box::new(reader), Box::new(writer)))
}
