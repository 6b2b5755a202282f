//! Just enough of HTTP/2 (RFC 9113) for short unary gRPC calls. With the crate `h2`, the client would
//! need about as much CPU time for a request as the three members together.
//!
//! This client does not decode the headers of responses. A call has succeeded if its response has a
//! message.

use anyhow::{Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// The flow-control window of a new connection.
const FIRST_WINDOW_BYTES: usize = 65_535;
/// The client adds this number to its receive window once. No workload receives more on one connection.
const RECEIVE_WINDOW_BYTES: u32 = 1 << 30;
const READ_BYTES: usize = 64 << 10;

/// HPACK (RFC 7541): `:method POST` and `:scheme http` from the static table.
const POST_HTTP: [u8; 2] = [0x83, 0x86];
/// [`POST_HTTP`], and the four fields that [`first_headers`] has added to the dynamic table.
const INDEXED_HEADERS: [u8; 6] = [0x83, 0x86, 0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62];

/// The longest request.
const FRAME_BYTES: usize = 16 << 10;
/// The compression flag and the length of a gRPC message.
const PREFIX_BYTES: usize = 5;

/// The requests of a connection, and what happens with their responses.
pub trait Calls {
    /// With its gRPC prefix. The calls end when there is no request, and none waits for its response.
    fn next_request(&mut self, stream: u32) -> Option<Bytes>;

    fn take_response(&mut self, _stream: u32, _message: &[u8]) -> Result<()> {
        Ok(())
    }
}

impl Calls for std::slice::Iter<'_, Bytes> {
    fn next_request(&mut self, _: u32) -> Option<Bytes> {
        self.next().cloned()
    }
}

pub struct Connection {
    socket: TcpStream,
    received: BytesMut,
    to_send: BytesMut,
    next_stream: u32,
    /// Bytes of messages that the server allows us to send.
    send_window: usize,
    /// How many responses have ended, and how many response messages have arrived.
    responses: usize,
    messages: usize,
}

impl Connection {
    pub async fn open(endpoint: &str) -> Result<Connection> {
        let socket = TcpStream::connect(endpoint).await?;
        socket.set_nodelay(true)?;
        let mut connection = Connection {
            socket,
            received: BytesMut::new(),
            to_send: BytesMut::from(PREFACE),
            next_stream: 1,
            send_window: FIRST_WINDOW_BYTES,
            responses: 0,
            messages: 0,
        };
        connection.put_frame(SETTINGS, 0, 0, &[]);
        connection.put_frame(WINDOW_UPDATE, 0, 0, &RECEIVE_WINDOW_BYTES.to_be_bytes());
        connection.flush().await?;
        Ok(connection)
    }

    /// `calls_max` limits how many calls run at the same time. Each
    /// message and each response must fit into one frame of 16 KiB.
    pub async fn call(
        &mut self,
        path: &str,
        calls: &mut impl Calls,
        calls_max: usize,
    ) -> Result<()> {
        let first_headers = first_headers(path);
        (self.responses, self.messages) = (0, 0);
        let mut sent = 0;
        loop {
            while sent < self.responses + calls_max
                && self.send_window >= FRAME_BYTES
                && let Some(message) = calls.next_request(self.next_stream)
            {
                let headers = match sent {
                    0 => &first_headers[..],
                    _ => &INDEXED_HEADERS,
                };
                self.put_frame(HEADERS, END_HEADERS, self.next_stream, headers);
                self.put_frame(DATA, END_STREAM, self.next_stream, &message);
                self.next_stream += 2;
                self.send_window -= message.len();
                sent += 1;
            }
            if sent == self.responses && self.send_window >= FRAME_BYTES {
                break;
            }
            self.flush().await?;
            self.received.reserve(READ_BYTES);
            let count = self.socket.read_buf(&mut self.received).await?;
            ensure!(count > 0, "the server has closed the connection");
            self.handle_frames(calls)?;
        }
        let failed = self.responses.saturating_sub(self.messages);
        ensure!(failed == 0, "{failed} calls of {path} have failed");
        self.flush().await
    }

    fn handle_frames(&mut self, calls: &mut impl Calls) -> Result<()> {
        while let Some(&[a, b, c, kind, flags, d, e, f, g]) = self.received.first_chunk() {
            let length = FRAME_HEADER_BYTES + u32::from_be_bytes([0, a, b, c]) as usize;
            if self.received.len() < length {
                break;
            }
            let stream = u32::from_be_bytes([d, e, f, g]);
            let frame = self.received.split_to(length);
            let mut payload = &frame[FRAME_HEADER_BYTES..];
            match kind {
                DATA if !payload.is_empty() => {
                    self.messages += 1;
                    calls.take_response(stream, payload.get(PREFIX_BYTES..).unwrap_or_default())?;
                }
                HEADERS if flags & END_STREAM != 0 => self.responses += 1,
                SETTINGS if flags & ACK == 0 => self.put_frame(SETTINGS, ACK, 0, &[]),
                PING if flags & ACK == 0 => self.put_frame(PING, ACK, 0, payload),
                WINDOW_UPDATE if stream == 0 => {
                    self.send_window += payload.try_get_u32()? as usize;
                }
                // With the code 0, the server only says that it needs no more of the request.
                RST_STREAM if payload == [0; 4] => {}
                RST_STREAM | GOAWAY => bail!("the server has ended a call: {frame:?}"),
                _ => {}
            }
        }
        Ok(())
    }

    fn put_frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.to_send.put_uint(payload.len() as u64, 3);
        self.to_send.put_slice(&[kind, flags]);
        self.to_send.put_u32(stream);
        self.to_send.put_slice(payload);
    }

    async fn flush(&mut self) -> Result<()> {
        Ok(self.socket.write_all_buf(&mut self.to_send).await?)
    }
}

/// The headers of the first call. They add four fields to the dynamic table, as real clients do.
fn first_headers(path: &str) -> Vec<u8> {
    const ADD_TO_TABLE: u8 = 0x40;
    let mut block = POST_HTTP.to_vec();
    for (name, value) in [
        (":authority", "127.0.0.1"),
        (":path", path),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        block.push(ADD_TO_TABLE);
        for text in [name, value] {
            // A length below 127 needs one byte.
            block.push(text.len() as u8);
            block.extend(text.as_bytes());
        }
    }
    block
}
