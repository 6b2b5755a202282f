//! An HTTP/2 client that sends only the frames that a test specifies.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Maximum wait for a frame.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RESET: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const CONTINUATION: u8 = 9;
pub const ACK: u8 = 1;
pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;
/// The identifier of `SETTINGS_MAX_CONCURRENT_STREAMS`.
const MAX_STREAMS_ID: u16 = 3;

#[derive(Debug)]
pub struct Frame {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: Vec<u8>,
}

impl Frame {
    pub fn is_ack(&self) -> bool {
        self.flags & ACK != 0
    }

    /// The 32-bit number at an offset of the payload, for example an error code.
    pub fn number(&self, at: usize) -> Option<u32> {
        let bytes = self.payload.get(at..at + 4)?;
        Some(u32::from_be_bytes(bytes.try_into().ok()?))
    }

    /// The value of `SETTINGS_MAX_CONCURRENT_STREAMS`, if the frame contains it.
    pub fn max_streams(&self) -> Option<u32> {
        let mut settings = self.payload.chunks_exact(6);
        let found = settings.find(|setting| setting.starts_with(&MAX_STREAMS_ID.to_be_bytes()))?;
        Some(u32::from_be_bytes(found.get(2..)?.try_into().ok()?))
    }
}

pub struct Client(TcpStream);

impl Client {
    pub async fn connect(port: u16) -> Result<Client> {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        stream.write_all(PREFACE).await?;
        let mut client = Client(stream);
        client.send(SETTINGS, 0, 0, &[]).await?;
        Ok(client)
    }

    pub async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Result<()> {
        let frame = encode_frame(kind, flags, stream, payload)?;
        self.send_encoded(&frame).await
    }

    pub async fn send_encoded(&mut self, frames: &[u8]) -> Result<()> {
        Ok(self.0.write_all(frames).await?)
    }

    pub async fn receive(&mut self) -> Result<Frame> {
        let read = async {
            let mut head = [0; 9];
            self.0.read_exact(&mut head).await?;
            let [a, b, c, kind, flags, stream @ ..] = head;
            let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
            self.0.read_exact(&mut payload).await?;
            anyhow::Ok(Frame {
                kind,
                flags,
                stream: u32::from_be_bytes(stream),
                payload,
            })
        };
        timeout(RESPONSE_TIMEOUT, read).await.context("no frame")?
    }

    /// Starts a call on a stream and sends one message.
    pub async fn call(&mut self, stream: u32, path: &str, message: &[u8]) -> Result<()> {
        let headers = header_block(path, "localhost")?;
        self.send(HEADERS, END_HEADERS, stream, &headers).await?;
        self.send(DATA, 0, stream, &prefixed(message)?).await
    }
}

pub fn encode_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Result<Vec<u8>> {
    let [_, a, b, c] = u32::try_from(payload.len())?.to_be_bytes();
    Ok([&[a, b, c, kind, flags], &stream.to_be_bytes()[..], payload].concat())
}

/// The encoded headers of a gRPC call.
pub fn header_block(path: &str, authority: &str) -> Result<Vec<u8>> {
    let mut headers = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", authority),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        headers.extend(literal(name, value)?);
    }
    Ok(headers)
}

/// A header field without indexing and without Huffman coding (RFC 7541, section 6.2.2).
pub fn literal(name: &str, value: &str) -> Result<Vec<u8>> {
    let mut field = vec![0];
    for text in [name, value] {
        field.push(u8::try_from(text.len())?);
        field.extend_from_slice(text.as_bytes());
    }
    Ok(field)
}

/// A message with its gRPC length prefix.
pub fn prefixed(message: &[u8]) -> Result<Vec<u8>> {
    let mut body = vec![0];
    body.extend_from_slice(&u32::try_from(message.len())?.to_be_bytes());
    body.extend_from_slice(message);
    Ok(body)
}
