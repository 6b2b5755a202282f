//! Gives `tests/fuzz` access to the frames between members and to the decoding of their messages.

use std::error::Error;

use bytes::BytesMut;
use mainstay_proto::peer;
use prost::Message;
use tokio::io::AsyncRead;

use crate::codec;
use crate::peer::frame::{self, Frame, MessageKind, put_frame};

/// Decodes the bytes of a connection and encodes them again. Frames with an odd id are responses.
pub fn copy_connection(mut received: &mut (dyn AsyncRead + Unpin)) -> Result<Vec<u8>, String> {
    let copy = async {
        let (mut bytes, mut frames) = (Vec::new(), BytesMut::new());
        let preamble = frame::read_preamble(&mut received).await?;
        frame::write_preamble(&mut bytes, &preamble).await?;
        while let Some(frame) = frame::read_frame(&mut received).await? {
            copy_frame(frame, &mut frames)?;
        }
        bytes.extend_from_slice(&frames);
        Ok::<_, Box<dyn Error>>(bytes)
    };
    futures::executor::block_on(copy).map_err(|error| error.to_string())
}

/// Leaves out the messages that prost decodes without code of ours.
fn copy_frame(frame: Frame, out: &mut BytesMut) -> Result<(), Box<dyn Error>> {
    let Frame { kind, id, payload } = frame;
    let copy_vote = |vote| codec::decode_vote(vote).map(|vote| Some(codec::encode_vote(&vote)));
    match kind {
        MessageKind::Append if id % 2 == 1 => {
            let response = codec::decode_append_response(Message::decode(payload)?)??;
            put_frame(out, kind, id, &codec::encode_append_response(&response));
        }
        MessageKind::Append => {
            let request = codec::decode_append(Message::decode(payload)?)?;
            put_frame(out, kind, id, &codec::encode_append(&request));
        }
        MessageKind::Vote | MessageKind::PreVote => {
            let mut request = peer::VoteRequest::decode(payload)?;
            request.vote = copy_vote(request.vote)?;
            put_frame(out, kind, id, &request);
        }
        MessageKind::Transfer => {
            let mut request = peer::TransferRequest::decode(payload)?;
            request.from = copy_vote(request.from)?;
            put_frame(out, kind, id, &request);
        }
        MessageKind::SnapshotBegin => {
            let mut begin = peer::SnapshotBegin::decode(payload)?;
            begin.vote = copy_vote(begin.vote)?;
            let meta = begin.meta.as_mut();
            if let Some(stored) = meta.and_then(|meta| meta.membership.as_mut()) {
                let decoded = codec::decode_stored_membership(stored.clone())?;
                *stored = codec::encode_stored_membership(&decoded);
            }
            put_frame(out, kind, id, &begin);
        }
        _ => {}
    }
    Ok(())
}
