//! The parts in which a response body is sent.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::PREFIX_BYTES;
use crate::budget::UnreadBytes;

/// A part of a body. A large message is not copied: its gRPC length prefix is sent in a separate slice.
pub struct Chunk {
    prefix: [u8; PREFIX_BYTES],
    /// Bytes of the prefix that are sent already.
    prefix_sent: usize,
    data: Bytes,
    /// Counts the chunk as unread by the client until it is in the socket or its write buffer.
    pub unread: Option<UnreadBytes>,
}

impl Chunk {
    pub fn unprefixed(data: Bytes) -> Chunk {
        Chunk {
            prefix: [0; PREFIX_BYTES],
            prefix_sent: PREFIX_BYTES,
            data,
            unread: None,
        }
    }

    pub fn prefixed(prefix: [u8; PREFIX_BYTES], data: Bytes) -> Chunk {
        Chunk {
            prefix,
            prefix_sent: 0,
            data,
            unread: None,
        }
    }

    fn prefix_left(&self) -> &[u8] {
        self.prefix.get(self.prefix_sent..).unwrap_or_default()
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.prefix_left().len() + self.data.len()
    }

    fn chunk(&self) -> &[u8] {
        let prefix = self.prefix_left();
        if prefix.is_empty() {
            &self.data
        } else {
            prefix
        }
    }

    fn advance(&mut self, count: usize) {
        let prefix_count = count.min(self.prefix_left().len());
        self.prefix_sent += prefix_count;
        self.data.advance(count - prefix_count);
        if let Some(unread) = &mut self.unread {
            unread.record_written(count);
        }
    }

    fn copy_to_bytes(&mut self, len: usize) -> Bytes {
        if self.prefix_left().is_empty() {
            if let Some(unread) = &mut self.unread {
                unread.record_written(len);
            }
            return self.data.copy_to_bytes(len);
        }
        let mut copy = BytesMut::with_capacity(len);
        copy.put(self.take(len));
        copy.freeze()
    }

    fn chunks_vectored<'a>(&'a self, out: &mut [std::io::IoSlice<'a>]) -> usize {
        let parts = [self.prefix_left(), &self.data];
        let non_empty_parts = parts.into_iter().filter(|part| !part.is_empty());
        out.iter_mut()
            .zip(non_empty_parts)
            .map(|(slot, part)| *slot = std::io::IoSlice::new(part))
            .count()
    }
}
