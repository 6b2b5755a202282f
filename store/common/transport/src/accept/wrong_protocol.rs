//! Tells a client that it has connected to the wrong port, or with the wrong protocol.

use std::sync::Arc;

use rustls::ServerConfig;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, join,
};

use super::close_after_alert;
use crate::error::HandshakeError;
use crate::socket::Socket;

/// A protocol of clients, recognised by the first bytes of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientProtocol {
    Tls,
    Http1,
    /// gRPC uses HTTP/2.
    Http2,
}

impl Socket {
    /// Closes the connection of a client that has started TLS at a URL without TLS.
    pub async fn refuse_tls(self) -> HandshakeError {
        let error = HandshakeError::TlsClient;
        ClientProtocol::Tls.refuse(self, &error.to_string()).await;
        error
    }

    /// For the halves of a connection that is not meant for clients. Waits for the first bytes
    /// without consuming them. If they are HTTP or TLS, tells the client why it is refused, closes
    /// the connection, and returns that reason. `not_http` is the reason for HTTP.
    pub async fn refuse_client(
        reader: &mut (impl AsyncBufRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
        not_http: &str,
    ) -> Option<String> {
        let protocol = ClientProtocol::detect(reader.fill_buf().await.ok()?)?;
        let reason = match protocol {
            ClientProtocol::Tls => HandshakeError::TlsClient.to_string(),
            ClientProtocol::Http1 | ClientProtocol::Http2 => not_http.to_owned(),
        };
        protocol.refuse(join(reader, writer), &reason).await;
        Some(reason)
    }

    /// Answers an HTTP/1 request, and closes the connection.
    pub async fn send_json(
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
        json: &str,
    ) -> std::io::Result<()> {
        let response = http1_response("200 OK", "application/json", json);
        writer.write_all(&response).await?;
        close_after_alert(join(reader, writer)).await;
        Ok(())
    }
}

fn http1_response(status: &str, content_type: &str, line: &str) -> Vec<u8> {
    let length = line.len() + 1;
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\n\
         Content-Length: {length}\r\nConnection: close\r\n\r\n{line}\n"
    )
    .into_bytes()
}

impl ClientProtocol {
    pub(super) fn detect(first_bytes: &[u8]) -> Option<ClientProtocol> {
        const METHODS: [&[u8]; 7] = [
            b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC",
        ];
        match first_bytes.get(..4)? {
            [22, 3, ..] => Some(ClientProtocol::Tls),
            b"PRI " => Some(ClientProtocol::Http2),
            start => METHODS.contains(&start).then_some(ClientProtocol::Http1),
        }
    }

    /// Sends `reason` in a form that the client shows, and closes the connection.
    pub(super) async fn refuse(
        self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        reason: &str,
    ) {
        // The response is small, so it fits into the send buffer even if the client does not read.
        if stream.write_all(&self.response(reason)).await.is_ok() {
            close_after_alert(stream).await;
        }
    }

    fn response(self, reason: &str) -> Vec<u8> {
        match self {
            // TLS has no message for this. From such a response, TLS libraries conclude and report
            // that the server does not speak TLS.
            ClientProtocol::Tls | ClientProtocol::Http1 => {
                http1_response("400 Bad Request", "text/plain; charset=utf-8", reason)
            }
            ClientProtocol::Http2 => http2_response(reason),
        }
    }
}

/// Members offer no protocol inside TLS (ALPN), so a peer URL has none. But without an agreed
/// protocol, a gRPC client would disconnect before it is told that the URL is wrong.
pub(super) fn with_client_alpn(mut config: Arc<ServerConfig>) -> Arc<ServerConfig> {
    if config.alpn_protocols.is_empty() {
        Arc::make_mut(&mut config).alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    }
    config
}

/// The handshake of HTTP/2 must fail. Otherwise a client that has several endpoints would consider
/// this one healthy, and send it a part of its requests. A failed handshake has no place for a text,
/// but Go's client quotes an invalid header name in its error. So the reason is sent as such a name.
fn http2_response(reason: &str) -> Vec<u8> {
    const HEADERS: u8 = 1;
    const END_HEADERS: u8 = 4;
    /// The longest text whose length HPACK encodes in one byte.
    const NAME_BYTES_MAX: usize = 126;
    let name = reason.as_bytes();
    let name = name.get(..NAME_BYTES_MAX).unwrap_or(name);
    let length = name.len() as u8;
    let frame_header = [0, 0, length + 3, HEADERS, END_HEADERS, 0, 0, 0, 1];
    // A literal header field with an empty value (RFC 7541, section 6.2.2).
    [&frame_header[..], &[0, length], name, &[0]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_bytes_show_the_protocol() {
        for (bytes, protocol) in [
            (&b"\x16\x03\x01\x02\x00"[..], Some(ClientProtocol::Tls)),
            (b"PRI * HTTP/2.0", Some(ClientProtocol::Http2)),
            (b"GET /health HTTP/1.1", Some(ClientProtocol::Http1)),
            (b"POST /v3/kv/put", Some(ClientProtocol::Http1)),
            (b"SSH-2.0", None),
            (b"GE", None),
        ] {
            assert_eq!(ClientProtocol::detect(bytes), protocol, "{bytes:?}");
        }
    }
}
