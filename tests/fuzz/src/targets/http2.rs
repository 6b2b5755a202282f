//! The HTTP/2 frames and HPACK fields that a client's socket inspects. The first two bytes of the input
//! are the sizes of the received pieces and of the reader's buffer. The target uses the rest in three
//! ways: as the bytes of a connection, as frames, and as an authority. As frames, each part has one byte
//! each for type, flags and stream, and then the payload.

use futures::FutureExt;
use mainstay_api::fuzzing::client_socket;
use tokio::io::AsyncReadExt;

use crate::input::{Pieces, join, parts};

/// The preface and empty settings.
const START: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const PREFACE_BYTES: usize = 24;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
/// `:method POST`, `:scheme http` and `:path /`, from the static table of HPACK.
const PSEUDO_HEADERS: &[u8] = b"\x83\x86\x84";

pub fn run(input: &[u8]) -> bool {
    let [piece, buffer, rest @ ..] = input else {
        return false;
    };
    let sizes = (usize::from(*piece) + 1, usize::from(*buffer) + 1);
    pass(rest, sizes);
    check_authority(&rest[..rest.len().min(100)], sizes);
    check_frames(&parts(rest), sizes)
}

/// The socket changes only the payloads of headers, and only if h2 would refuse one of the requests.
fn check_frames(frames: &[&[u8]], sizes: (usize, usize)) -> bool {
    let sent = connection(frames);
    let Some(passed) = pass(&sent, sizes) else {
        return false;
    };
    let calls = frames
        .iter()
        .filter(|frame| frame.len() >= 3 && frame[0] == HEADERS);
    let calls = calls.count();
    for (sent_frame, passed_frame) in content(&sent).iter().zip(content(&passed)) {
        if *sent_frame != passed_frame {
            assert!(requests(&sent) < calls, "valid requests were changed");
            assert!(
                [HEADERS, CONTINUATION].contains(&sent_frame[0])
                    && sent_frame[..6] == passed_frame[..6],
                "bytes outside of headers were changed"
            );
        }
    }
    requests(&passed) == calls
}

/// h2 accepts a request with any authority after the socket has seen it.
fn check_authority(text: &[u8], sizes: (usize, usize)) {
    let frame = [&[HEADERS, 5, 1], PSEUDO_HEADERS, &authority(text)].concat();
    let passed = pass(&connection(&[&frame]), sizes).unwrap();
    assert_eq!(requests(&passed), 1, "{}", text.escape_ascii());
}

/// Like real clients, uses Huffman codes if they are shorter. `text` has less than 127 bytes.
fn authority(text: &[u8]) -> Vec<u8> {
    let mut coded = Vec::new();
    httlib_huffman::encode(text, &mut coded).unwrap();
    if coded.len() < text.len() {
        [&[0x41, 0x80 | coded.len() as u8], &coded[..]].concat()
    } else {
        [&[0x41, text.len() as u8], text].concat()
    }
}

fn connection(frames: &[&[u8]]) -> Vec<u8> {
    let mut bytes = START.to_vec();
    for frame in frames {
        if let [kind, flags, stream, payload @ ..] = frame {
            bytes.extend(&(payload.len() as u32).to_be_bytes()[1..]);
            bytes.extend([*kind, *flags, 0, 0, 0, *stream]);
            bytes.extend(payload);
        }
    }
    bytes
}

/// What the socket passes on; `None` if it closes the connection. The sizes must make no difference.
fn pass(bytes: &[u8], (piece, buffer): (usize, usize)) -> Option<Vec<u8>> {
    let whole = read(bytes, usize::MAX, bytes.len() + 1);
    let in_pieces = read(bytes, piece, buffer);
    assert_eq!(
        in_pieces.as_deref().map(content),
        whole.as_deref().map(content)
    );
    let passed = whole.ok()?;
    let lengths = |bytes| Vec::from_iter(content(bytes).iter().map(Vec::len));
    assert_eq!(lengths(&passed), lengths(bytes));
    Some(passed)
}

/// The frames of a connection without their lengths, and then the bytes that are no whole frame. The
/// socket may join DATA frames of one stream, so this function joins them all.
fn content(bytes: &[u8]) -> Vec<Vec<u8>> {
    const END_STREAM_OR_PADDED: u8 = 0x9;
    // The socket knows HTTP/2 by these three bytes. hyper checks the rest of the preface.
    let split = bytes.split_at_checked(PREFACE_BYTES);
    let Some((preface, mut rest)) = split.filter(|_| bytes.starts_with(b"PRI")) else {
        return vec![bytes.to_vec()];
    };
    let (mut frames, mut open) = (vec![preface.to_vec()], None);
    while let Some(([a, b, c, head @ ..], after)) = rest.split_first_chunk::<9>()
        && let Some((payload, after)) =
            after.split_at_checked(u32::from_be_bytes([0, *a, *b, *c]) as usize)
    {
        let is_plain = head[0] == DATA && head[1] & END_STREAM_OR_PADDED == 0;
        let stream = is_plain.then_some([head[2] & 0x7f, head[3], head[4], head[5]]);
        match frames.last_mut() {
            Some(last) if is_plain && open == stream => last.extend(payload),
            _ => frames.push([head, payload].concat()),
        }
        (open, rest) = (stream, after);
    }
    frames.push(rest.to_vec());
    frames
}

fn read(bytes: &[u8], piece: usize, buffer: usize) -> Result<Vec<u8>, String> {
    let mut pieces = Pieces::new(bytes, piece);
    let mut socket = client_socket(&mut pieces);
    let (mut passed, mut buffer) = (Vec::new(), vec![0; buffer]);
    loop {
        let read = socket.read(&mut buffer).now_or_never();
        match read.expect("all bytes have arrived") {
            Ok(0) => return Ok(passed),
            Ok(count) => passed.extend(&buffer[..count]),
            Err(error) => return Err(error.to_string()),
        }
    }
}

/// The number of requests that h2 accepts.
fn requests(bytes: &[u8]) -> usize {
    let mut pieces = Pieces::new(bytes, usize::MAX);
    pieces.stays_open = true;
    let handshake = h2::server::handshake(tokio::io::join(pieces, tokio::io::sink()));
    let Some(Ok(mut connection)) = handshake.now_or_never() else {
        return 0;
    };
    let accept = || connection.accept().now_or_never()??.ok();
    // Keep the requests: h2 would reset the stream of a dropped one.
    let accepted: Vec<_> = std::iter::from_fn(accept).collect();
    accepted.len()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |frames: &[Vec<u8>]| [&[2, 20], &join(frames)[..]].concat();
    let call = |flags: u8, fields: &[u8]| [&[HEADERS, flags, 1], PSEUDO_HEADERS, fields].concat();
    let socket_path = authority(b"/var/run/etcd.sock");
    let ping = b"\x06\0\0pingpong".to_vec();
    vec![
        seed(&[
            call(4, &authority(b"localhost:2379")),
            b"\0\0\x01small".to_vec(),
            b"\0\0\x01frames".to_vec(),
            b"\0\x01\x01data".to_vec(),
            ping.clone(),
        ]),
        // The second call refers to the authority in the dynamic table.
        seed(&[
            call(5, &socket_path),
            b"\x01\x05\x03\x83\x86\x84\xbe".to_vec(),
        ]),
        seed(&[call(5, b"\x40\x0a:authority\0")]),
        seed(&[
            call(5, b"\x01\0\x5f\x03a/b"),
            b"\x08\0\0\0\0\0\x01".to_vec(),
        ]),
        // Padding, a priority, a new table size, and a CONTINUATION frame.
        seed(&[
            [
                b"\x01\x29\x01\x01\0\0\0\0\x09\x3f\x45",
                PSEUDO_HEADERS,
                &socket_path[..4],
                b"\0",
            ]
            .concat(),
            [&[CONTINUATION, 4, 1], &socket_path[4..]].concat(),
        ]),
        seed(&[connection(&[
            &call(4, &socket_path),
            &ping,
            b"\x03\0\x01\0\0\0\x08",
        ])]),
    ]
}
