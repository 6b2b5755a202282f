//! Joins consecutive small DATA frames of one stream.
//!
//! The `h2` crate closes a connection on which about 17,000 small frames wait for their handlers.
//! gRPC libraries send each message in a frame of its own. So a client that renews that many leases
//! at once would lose its connection. A joined frame has the same content and counts only once.

use super::frames::{FrameHeader, Frames, HEAD_BYTES, Kind};

/// `h2` counts frames that are shorter than this.
const SMALL_FRAME_BYTES: usize = 256;
/// The largest frame that every HTTP/2 endpoint accepts (RFC 9113, section 4.2).
const FRAME_BYTES_MAX: usize = 16 * 1024;

/// Whether the frame can be joined with its neighbours of the same stream.
pub fn is_joinable(head: FrameHeader) -> bool {
    head.kind == Kind::Data
        && (1..SMALL_FRAME_BYTES).contains(&head.length)
        && !head.is_padded()
        && !head.ends_stream()
}

/// Joins frames in place, and returns the new length. `bytes` must begin with the head of a frame.
/// The last frame may be incomplete.
pub fn join(bytes: &mut [u8]) -> usize {
    let (mut read, mut written) = (0, 0);
    // The position and head of the last written frame, if more can be appended to it.
    let mut last: Option<(usize, FrameHeader)> = None;
    while let Some(head) = complete_frame(bytes.get(read..).unwrap_or_default()) {
        let end = read + HEAD_BYTES + head.length;
        match &mut last {
            Some((at, joined))
                if is_joinable(head)
                    && joined.stream == head.stream
                    && joined.length + head.length <= FRAME_BYTES_MAX =>
            {
                read += HEAD_BYTES;
                joined.length += head.length;
                let [_, length @ ..] = (joined.length as u32).to_be_bytes();
                for (to, from) in bytes.iter_mut().skip(*at).zip(length) {
                    *to = from;
                }
            }
            _ => last = is_joinable(head).then_some((written, head)),
        }
        bytes.copy_within(read..end, written);
        (read, written) = (end, written + end - read);
    }
    bytes.copy_within(read.., written);
    written + bytes.len() - read
}

fn complete_frame(bytes: &[u8]) -> Option<FrameHeader> {
    let (_, head) = Frames::starting_after(0).next(bytes);
    head.filter(|head| bytes.len() >= HEAD_BYTES + head.length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        let [_, a, b, c] = (payload.len() as u32).to_be_bytes();
        [&[a, b, c, kind, flags, 0, 0, 0, stream], payload].concat()
    }

    fn data(stream: u8, payload: &[u8]) -> Vec<u8> {
        frame(0, 0, stream, payload)
    }

    fn joined(frames: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = frames.concat();
        let length = join(&mut bytes);
        bytes.truncate(length);
        bytes
    }

    #[test]
    fn only_plain_neighbours_of_one_stream_are_joined() {
        let (ping, last, padded) = (
            frame(6, 0, 0, &[7; 8]),
            frame(0, 1, 1, b"e"),
            frame(0, 8, 1, b"\0p"),
        );
        for other in [data(3, b"x"), data(1, b""), ping, last, padded] {
            let (a, b) = (data(1, b"a"), data(1, b"bc"));
            let found = joined(&[a.clone(), b.clone(), other.clone(), b, a]);
            assert_eq!(found, [data(1, b"abc"), other, data(1, b"bca")].concat());
        }
    }

    #[test]
    fn an_incomplete_frame_is_unchanged() {
        let whole = data(1, b"xyz");
        for length in 0..whole.len() {
            let part = whole[..length].to_vec();
            let found = joined(&[data(1, b"a"), data(1, b"b"), part.clone()]);
            assert_eq!(found, [data(1, b"ab"), part].concat());
        }
    }

    #[test]
    fn a_joined_frame_is_not_too_long() {
        let found = joined(&vec![data(1, &[5; 128]); 129]);
        let expected = [data(1, &[5; FRAME_BYTES_MAX]), data(1, &[5; 128])];
        assert_eq!(found, expected.concat());
    }
}
