//! Answers the requests of forced starts for the member list, while this forced start asks the other members.
//!
//! So the process recognises itself at its URL, and members that are forced at the same time see each other.

use std::convert::Infallible;
use std::future::pending;
use std::io;

use bytes::BytesMut;
use futures::future::join_all;
use mainstay_proto::peer::MembersResponse;
use mainstay_transport::{RemoteAddress, Socket, Tls};
use tokio::time::timeout;

use crate::handler::listen::PeerListener;
use crate::membership::own_urls::ANSWER_TIMEOUT;
use crate::peer::connection::Connection;
use crate::peer::frame::{self, ConnectionKind, MessageKind, Preamble};
use crate::peer::protocol::PROTOCOLS;

/// A request that has arrived is answered even after this future is dropped: a closed connection would look like a lost member.
pub async fn announce(listeners: &[PeerListener], response: &MembersResponse) -> Infallible {
    join_all(listeners.iter().map(async |listener| {
        while let Ok((socket, from)) = listener.socket.accept().await {
            let answer = answer(socket, from, listener.tls.clone(), response.clone());
            tokio::spawn(async move {
                let outcome = timeout(ANSWER_TIMEOUT, answer).await;
                tracing::debug!(%from, ?outcome, "a peer has called during a forced start");
            });
        }
    }))
    .await;
    pending().await
}

async fn answer(
    socket: Socket,
    from: RemoteAddress,
    tls: Option<Tls>,
    response: MembersResponse,
) -> io::Result<()> {
    let Connection {
        mut reader,
        mut writer,
        ..
    } = match tls {
        Some(tls) => {
            let accepted = tls.accept(socket, from).await.map_err(io::Error::other)?;
            let (reader, writer) = tokio::io::split(accepted.stream);
            Connection::new(Box::new(reader), Box::new(writer))
        }
        None => {
            let (reader, writer) = socket.into_split();
            Connection::new(reader, writer)
        }
    };
    let offer = frame::read_preamble(&mut reader).await?;
    // Any other caller would take the answer for a cluster without members.
    if offer.kind != ConnectionKind::MemberList || offer.from == 0 {
        return Ok(());
    }
    let own = Preamble {
        version: PROTOCOLS.respond(offer.version, &from.to_string()),
        cluster: response.cluster,
        ..offer
    };
    frame::write_preamble(&mut writer, &own).await?;
    let request = frame::read_frame(&mut reader)
        .await?
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    let mut out = BytesMut::new();
    frame::put_frame(&mut out, MessageKind::Members, request.id, &response);
    frame::send(&mut writer, &out).await
}
