//! Converts the applied position of the store to openraft's types.

use std::io;

use mainstay_apply::{AppliedPosition, LogPosition};
use mainstay_proto::peer;
use prost::Message;

use crate::codec;
use crate::types::{LogId, StoredMembership};

/// The id of the last applied entry, and the last applied membership.
pub fn id_and_membership(
    applied: &AppliedPosition,
) -> io::Result<(Option<LogId>, StoredMembership)> {
    let membership = match &applied.membership {
        Some((position, bytes)) => {
            let message = peer::Membership::decode(bytes.clone()).map_err(io::Error::other)?;
            StoredMembership::new(
                Some(log_id(position)),
                codec::decode_membership(message).map_err(io::Error::other)?,
            )
        }
        None => StoredMembership::default(),
    };
    Ok((applied.log.as_ref().map(log_id), membership))
}

/// Like [`id_and_membership`], but takes the applied position in the encoding of the store.
pub fn decode_id_and_membership(blob: &[u8]) -> io::Result<(Option<LogId>, StoredMembership)> {
    id_and_membership(&AppliedPosition::decode(Some(blob)).map_err(io::Error::other)?)
}

pub fn log_id(position: &LogPosition) -> LogId {
    LogId::new_term_index(position.term, position.index)
}
