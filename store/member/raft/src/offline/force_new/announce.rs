//! Answers the requests of forced starts for the member list, while this forced start asks the other members.
//!
//! So the process recognises itself at its URL, and members that are forced at the same time see each other.

use std::convert::Infallible;
use std::io;

use bytes::BytesMut;
use mainstay_proto::peer::MembersResponse;
use mainstay_transport::RemoteAddress;

use crate::handler::listen::PeerListener;
use crate::offline::callers::answer_callers;
use crate::peer::connection::Connection;
use crate::peer::frame::{self, ConnectionKind, MessageKind, Preamble};
use crate::peer::protocol::PROTOCOLS;

pub async fn announce(listeners: &[PeerListener], response: &MembersResponse) -> Infallible {
    let response = response.clone();
    answer_callers(listeners, move |connection, from| {
        answer(connection, from, response)
    })
    .await
}

async fn answer(
    connection: Connection,
    from: RemoteAddress,
    response: MembersResponse,
) -> io::Result<()> {
    let Connection {
        mut reader,
        mut writer,
        ..
    } = connection;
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
