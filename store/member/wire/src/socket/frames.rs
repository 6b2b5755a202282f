//! Finds the frame headers (`FrameHeader`) in a stream of HTTP/2 bytes (RFC 9113, section 4.1). The
//! bytes can arrive in parts of any size.

pub const HEAD_BYTES: usize = 9;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const PRIORITY: u8 = 0x20;
/// The highest bit of a stream id is reserved.
const STREAM_MASK: u32 = 0x7fff_ffff;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Data,
    Headers,
    Reset,
    Ping,
    GoAway,
    WindowUpdate,
    Continuation,
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    pub kind: Kind,
    flags: u8,
    pub stream: u32,
    /// The length of the payload in bytes.
    pub length: usize,
}

impl FrameHeader {
    pub fn is_ack(self) -> bool {
        self.flags & ACK != 0
    }

    pub fn ends_stream(self) -> bool {
        self.flags & END_STREAM != 0
    }

    pub fn ends_headers(self) -> bool {
        self.flags & END_HEADERS != 0
    }

    pub fn is_padded(self) -> bool {
        self.flags & PADDED != 0
    }

    pub fn has_priority(self) -> bool {
        self.flags & PRIORITY != 0
    }
}

/// The frames in one direction of a connection.
#[derive(Debug)]
pub struct Frames {
    /// The received part of the next frame header ("head" in this file).
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// The number of bytes to skip before the next head starts.
    skip: usize,
}

impl Frames {
    /// Expects the first frame after this many bytes.
    pub fn starting_after(bytes: usize) -> Frames {
        Frames {
            head: [0; HEAD_BYTES],
            head_bytes: 0,
            skip: bytes,
        }
    }

    /// Whether the bytes so far end with a complete frame.
    pub fn is_at_frame_boundary(&self) -> bool {
        self.head_bytes == 0 && self.skip == 0
    }

    /// Calls `found` for each head in these bytes.
    pub fn for_each_header(&mut self, mut bytes: &[u8], mut found: impl FnMut(FrameHeader)) {
        while !bytes.is_empty() {
            let (used, head) = self.next(bytes);
            bytes = bytes.get(used..).unwrap_or_default();
            if let Some(head) = head {
                found(head);
            }
        }
    }

    /// Reads up to the end of the next head. Returns the number of bytes read, and the head if it
    /// is complete.
    pub fn next(&mut self, bytes: &[u8]) -> (usize, Option<FrameHeader>) {
        let skipped = self.skip.min(bytes.len());
        self.skip -= skipped;
        let bytes = bytes.get(skipped..).unwrap_or_default();
        let missing = HEAD_BYTES - self.head_bytes;
        let part = bytes.get(..missing).unwrap_or(bytes);
        for (to, from) in self.head.iter_mut().skip(self.head_bytes).zip(part) {
            *to = *from;
        }
        self.head_bytes += part.len();
        let head = (self.head_bytes == HEAD_BYTES).then(|| self.finish_head());
        (skipped + part.len(), head)
    }

    fn finish_head(&mut self) -> FrameHeader {
        let [a, b, c, kind, flags, d, e, f, g] = self.head;
        self.head_bytes = 0;
        self.skip = u32::from_be_bytes([0, a, b, c]) as usize;
        let kind = match kind {
            0 => Kind::Data,
            1 => Kind::Headers,
            3 => Kind::Reset,
            6 => Kind::Ping,
            7 => Kind::GoAway,
            8 => Kind::WindowUpdate,
            9 => Kind::Continuation,
            _ => Kind::Other,
        };
        FrameHeader {
            kind,
            flags,
            stream: u32::from_be_bytes([d, e, f, g]) & STREAM_MASK,
            length: self.skip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_are_found_for_any_split_of_the_bytes() {
        let bytes =
            b"xx\0\0\x03\x00\x01\x80\0\0\x05abc\0\0\0\x01\x04\0\0\0\x07\0\0\x01\x06\x01\0\0\0\0z";
        let mut heads = Vec::new();
        let mut frames = Frames::starting_after(2);
        frames.for_each_header(bytes, |head| heads.push(head));
        assert!(frames.is_at_frame_boundary());
        let kinds: Vec<(Kind, u32)> = heads.iter().map(|head| (head.kind, head.stream)).collect();
        let expected = [(Kind::Data, 5), (Kind::Headers, 7), (Kind::Ping, 0)];
        assert_eq!(kinds, expected);
        assert!(heads[0].ends_stream() && !heads[1].ends_stream() && heads[2].is_ack());
        for size in 1..bytes.len() {
            let (mut frames, mut heads_from_pieces) = (Frames::starting_after(2), Vec::new());
            for piece in bytes.chunks(size) {
                frames.for_each_header(piece, |head| heads_from_pieces.push(head));
            }
            assert_eq!(heads_from_pieces, heads, "in pieces of {size} bytes");
        }
        let mut frames = Frames::starting_after(0);
        frames.for_each_header(&bytes[2..6], |_| {});
        assert!(!frames.is_at_frame_boundary());
    }
}
