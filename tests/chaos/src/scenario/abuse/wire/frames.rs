//! Encodes single HTTP/2 frames, for floods that HTTP/2 libraries cannot send.

use bytes::{BufMut, Bytes, BytesMut};

/// The connection preface of an HTTP/2 client, with an empty SETTINGS frame.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;

pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;

/// Error code CANCEL, with which clients reset streams.
const CANCEL: u32 = 8;

/// The HPACK header block of a gRPC request to `KV/Put`.
pub fn header_block_for_put() -> Bytes {
    header_block_for("/etcdserverpb.KV/Put")
}

/// The HPACK header block of a gRPC request to `path`, without use of the dynamic table.
pub fn header_block_for(path: &str) -> Bytes {
    let mut header = BytesMut::new();
    // ":method: POST" and ":scheme: http" are entries of the static table.
    header.put_slice(&[0x83, 0x86]);
    for (index, value) in [
        (&[4][..], path),
        (&[1], "member"),
        // "content-type" has the index 31, encoded as 15 + 16.
        (&[15, 16], "application/grpc"),
    ] {
        header.put_slice(index);
        put_text(&mut header, value.as_bytes());
    }
    header.freeze()
}

/// One HPACK header field with a literal name, not added to the dynamic table.
pub fn literal_header(name: &[u8], value: &[u8]) -> Bytes {
    let mut header = BytesMut::new();
    header.put_u8(0);
    put_text(&mut header, name);
    put_text(&mut header, value);
    header.freeze()
}

pub fn put_frame(buffer: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    buffer.put_slice(&length.to_be_bytes()[1..]);
    buffer.put_slice(&[kind, flags]);
    buffer.put_u32(stream);
    buffer.put_slice(payload);
}

/// A request that is cancelled immediately.
pub fn put_request_and_reset(buffer: &mut BytesMut, stream: u32, header: &[u8]) {
    put_frame(buffer, HEADERS, END_HEADERS, stream, header);
    put_frame(buffer, RST_STREAM, 0, stream, &CANCEL.to_be_bytes());
}

/// A string without Huffman coding. Its length is an integer with a prefix of seven bits.
fn put_text(buffer: &mut BytesMut, text: &[u8]) {
    const PREFIX: usize = 127;
    if text.len() < PREFIX {
        buffer.put_u8(text.len() as u8);
    } else {
        buffer.put_u8(PREFIX as u8);
        let mut rest = text.len() - PREFIX;
        while rest >= 128 {
            buffer.put_u8((rest % 128) as u8 | 128);
            rest /= 128;
        }
        buffer.put_u8(rest as u8);
    }
    buffer.put_slice(text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_long_string_needs_several_bytes() {
        let mut buffer = BytesMut::new();
        put_text(&mut buffer, &[b'a'; 127 + 128 + 5]);
        assert_eq!(buffer.get(..4), Some(&[127, 128 | 5, 1, b'a'][..]));
    }

    #[test]
    fn a_frame_begins_with_its_length() {
        let mut buffer = BytesMut::new();
        put_frame(&mut buffer, PING, 0, 0, &[7; 8]);
        assert_eq!(buffer.get(..9), Some(&[0, 0, 8, 6, 0, 0, 0, 0, 0][..]));
        assert_eq!(buffer.len(), 17);
    }
}
