//! Answers the requests of forced starts for the member list, while this forced start asks the other members.
//!
//! So the process recognises itself at its URL, and members that are forced at the same time see each other.

use std::convert::Infallible;
use std::io;

use mainstay_ids::{ClusterId, MemberId};
use mainstay_proto::peer::MembersResponse;
use mainstay_transport::RemoteAddress;

use crate::handler::listen::PeerListener;
use crate::offline::callers::{answer_callers, send_members};
use crate::peer::connection::Connection;
use crate::peer::frame::{self, ConnectionKind, Preamble};
use crate::peer::protocol::{OlderMembers, PROTOCOL};

pub async fn announce(
    listeners: &[PeerListener],
    response: &MembersResponse,
    older_members: &OlderMembers,
) -> Infallible {
    let (response, older_members) = (response.clone(), older_members.clone());
    answer_callers(listeners, move |connection, from| {
        answer(connection, from, response, older_members)
    })
    .await
}

async fn answer(
    mut connection: Connection,
    from: RemoteAddress,
    response: MembersResponse,
    older_members: OlderMembers,
) -> io::Result<()> {
    let offer = frame::read_preamble(&mut connection.reader).await?;
    older_members.check(&offer, ClusterId(response.cluster), &from.to_string())?;
    // Any other caller would take the answer for a cluster without members.
    if offer.kind != ConnectionKind::MemberList || offer.from == MemberId::NONE {
        return Ok(());
    }
    let own = Preamble {
        version: PROTOCOL,
        cluster: ClusterId(response.cluster),
        ..offer
    };
    send_members(connection, &own, &response).await
}
