//! Long messages that are sent while they are encoded.

use bytes::Bytes;

use super::MessageStream;

/// An encoded message without its prefix, or a part of it.
#[derive(Debug)]
pub struct Piece {
    pub bytes: Bytes,
    /// The bytes of the message that follow in later pieces.
    pub rest: usize,
}

impl From<Bytes> for Piece {
    fn from(bytes: Bytes) -> Piece {
        Piece { bytes, rest: 0 }
    }
}

/// The response to a unary call.
pub enum Reply {
    /// With its prefix.
    Whole(Bytes),
    Pieces {
        bytes: usize,
        pieces: MessageStream<Piece>,
    },
}

impl From<Bytes> for Reply {
    fn from(prefixed: Bytes) -> Reply {
        Reply::Whole(prefixed)
    }
}

impl Reply {
    pub fn bytes(&self) -> usize {
        match self {
            Reply::Whole(prefixed) => prefixed.len(),
            Reply::Pieces { bytes, .. } => *bytes,
        }
    }
}
