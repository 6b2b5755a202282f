//! Sends messages and headers but never completes them. Most have nearly the maximum size.

use bytes::{BufMut, Bytes, BytesMut};

use super::{OPEN_WEBSOCKET, grpc, hold_connections, hold_streams, json};
use crate::scenario::abuse::{
    test_cluster::Target,
    wire::frames::{
        CONTINUATION, HEADERS, PREFACE, header_block_for_put, literal_header, put_frame,
    },
};

/// The announced size of a gRPC message: the maximum.
const MESSAGE_BYTES: u32 = 2_097_152;
/// How many of these bytes are sent.
const MESSAGE_PART: usize = 2_000_000;

/// The announced size of a JSON request: the maximum.
const JSON_BYTES: usize = 8_388_608;
/// How many of these bytes are sent.
const JSON_PART: usize = 8_000_000;

/// The size of a short, incomplete JSON request: just below the 16 KiB that a member reads from an unauthenticated client.
const SHORT_JSON_PART: usize = 16_000;

/// The size of incomplete headers, below the server's limit.
const HEAD_PART: usize = 60_000;

pub async fn send_grpc(target: Target) -> anyhow::Result<usize> {
    let mut body = BytesMut::with_capacity(MESSAGE_PART);
    body.put_u8(0);
    body.put_u32(MESSAGE_BYTES);
    body.put_bytes(b'a', MESSAGE_PART);
    let body = body.freeze();
    let (connections, streams) = (target.scale(8, 40), target.scale(10, 40));
    let hold = |method| hold_streams(&target, connections, streams, grpc(method), body.clone());
    let (puts, logins) = tokio::join!(hold("KV/Put"), hold("Auth/Authenticate"));
    Ok(puts + logins)
}

/// JSON over HTTP/1.1 and over HTTP/2.
pub async fn send_json(target: Target) -> anyhow::Result<usize> {
    let text = Bytes::from([&b"{\"name\":\""[..], &vec![b'a'; JSON_PART]].concat());
    let path = "/v3/auth/authenticate";
    let head =
        format!("POST {path} HTTP/1.1\r\nHost: member\r\nContent-Length: {JSON_BYTES}\r\n\r\n");
    let request = Bytes::from([head.as_bytes(), &text].concat());
    let http1 = hold_connections(&target, target.scale(30, 300), request);
    let (connections, streams) = (target.scale(6, 40), target.scale(5, 20));
    let http2 = hold_streams(&target, connections, streams, json(path), text);
    let (http1, http2) = tokio::join!(http1, http2);
    Ok(http1 + http2)
}

/// Starts short requests on each connection until the member accepts no more.
pub async fn send_short_json(target: Target) -> anyhow::Result<usize> {
    let text = Bytes::from([&b"{\"name\":\""[..], &vec![b'a'; SHORT_JSON_PART]].concat());
    let connections = target.scale(2, 10);
    Ok(hold_streams(&target, connections, 10_000, json("/v3/kv/range"), text).await)
}

/// HTTP/1.1 requests without the empty line after the headers. Two thirds of the connections send a
/// complete request first.
pub async fn send_http1(target: Target) -> anyhow::Result<usize> {
    let mut head = BytesMut::from("GET /health HTTP/1.1\r\nHost: member\r\nName: ");
    head.put_bytes(b'a', HEAD_PART);
    let head = head.freeze();
    let complete = b"GET /health HTTP/1.1\r\nHost: member\r\n\r\n";
    let after_complete = Bytes::from([&complete[..], &head].concat());
    let (in_first_request, in_second_request) = tokio::join!(
        hold_connections(&target, target.scale(500, 2500), head),
        hold_connections(&target, target.scale(1000, 5000), after_complete),
    );
    Ok(in_first_request + in_second_request)
}

/// HTTP/2 headers without the last CONTINUATION frame.
pub async fn send_http2(target: Target) -> anyhow::Result<usize> {
    let mut frames = BytesMut::from(PREFACE);
    put_frame(&mut frames, HEADERS, 0, 1, &header_block_for_put());
    let field = literal_header(b"name", &[b'a'; 10_000]);
    for _ in 0..HEAD_PART / field.len() {
        put_frame(&mut frames, CONTINUATION, 0, 1, &field);
    }
    Ok(hold_connections(&target, target.scale(1000, 5000), frames.freeze()).await)
}

/// Websockets that send a part of their first message.
pub async fn send_websockets(target: Target) -> anyhow::Result<usize> {
    let mut bytes = BytesMut::from(OPEN_WEBSOCKET);
    // A text frame with a 16-bit length and a mask of zeros.
    bytes.put_slice(&[0x81, 0x80 | 126]);
    bytes.put_u16(16_000);
    bytes.put_bytes(0, 4);
    bytes.put_bytes(b'a', 15_000);
    Ok(hold_connections(&target, target.scale(1000, 5000), bytes.freeze()).await)
}
