//! Requests to the port for probes and metrics, over plain HTTP. This port gives no access to the data.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::Stream;
use futures::stream::try_unfold;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::error::Error;

/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum size of a response. `/metrics` is much smaller, even with many clients.
const BODY_BYTES_MAX: usize = 4 << 20;
/// The maximum length of a line in a stream.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Returns the status and the body of a GET request. An HTTP error status is also returned as `Ok`.
pub async fn get(socket: SocketAddr, path: &str) -> Result<(StatusCode, Bytes), Error> {
    let response = async {
        let response = open(socket, path).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect();
        let body = body.await.map_err(|error| unreachable(socket, error))?;
        Ok((status, body.to_bytes()))
    };
    match timeout(REQUEST_TIMEOUT, response).await {
        Ok(response) => response,
        Err(_) => Err(unreachable(socket, "no response in time")),
    }
}

/// The lines of a stream that continues until the member stops. Returns an error if the connection breaks, or if no data
/// arrives for `max_silence`.
pub async fn lines(
    socket: SocketAddr,
    path: &str,
    max_silence: Duration,
) -> Result<impl Stream<Item = Result<String, Error>> + use<>, Error> {
    let response = match timeout(REQUEST_TIMEOUT, open(socket, path)).await {
        Ok(response) => response?,
        Err(_) => return Err(unreachable(socket, "the stream did not start in time")),
    };
    if response.status() != StatusCode::OK {
        return Err(Error::Status {
            host: socket.to_string(),
            path: path.to_owned(),
            status: response.status().as_u16(),
            text: String::new(),
        });
    }
    let initial = (response.into_body(), BytesMut::new());
    Ok(try_unfold(initial, move |(body, buffer)| {
        next_line(socket, body, buffer, max_silence)
    }))
}

async fn next_line(
    socket: SocketAddr,
    mut body: Incoming,
    mut buffer: BytesMut,
    max_silence: Duration,
) -> Result<Option<(String, (Incoming, BytesMut))>, Error> {
    loop {
        if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let text = buffer.split_to(end + 1);
            let text = String::from_utf8_lossy(&text).trim().to_owned();
            // The member sends empty lines as a keep-alive.
            if text.is_empty() {
                continue;
            }
            return Ok(Some((text, (body, buffer))));
        }
        if buffer.len() > LINE_BYTES_MAX {
            return Err(unreachable(socket, "a line of the stream is too long"));
        }
        let frame = match timeout(max_silence, body.frame()).await {
            Ok(Some(frame)) => frame.map_err(|error| unreachable(socket, error))?,
            Ok(None) => return Ok(None),
            Err(_) => return Err(unreachable(socket, "the stream sent no data in time")),
        };
        if let Some(data) = frame.data_ref() {
            buffer.extend_from_slice(data);
        }
    }
}

async fn open(socket: SocketAddr, path: &str) -> Result<hyper::Response<Incoming>, Error> {
    let to_error = |error: hyper::Error| unreachable(socket, error);
    let stream = TcpStream::connect(socket).await;
    let stream = stream.map_err(|error| unreachable(socket, error))?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(to_error)?;
    // This task ends when the response has been read or dropped.
    tokio::spawn(connection);
    let request = Request::get(path)
        .header(http::header::HOST, socket.to_string())
        .body(Empty::<Bytes>::new());
    let request = request.map_err(|error| unreachable(socket, error))?;
    sender.send_request(request).await.map_err(to_error)
}

fn unreachable(socket: SocketAddr, reason: impl ToString) -> Error {
    Error::Unreachable {
        host: socket.to_string(),
        reason: reason.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, pin_mut};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Responds to one request with these bytes. With `stays_open`, the connection stays open.
    async fn server(response: &'static str, stays_open: bool) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let length = stream.read(&mut request).await.unwrap();
            assert!(request[..length].starts_with(b"GET /"));
            stream.write_all(response.as_bytes()).await.unwrap();
            if stays_open {
                std::future::pending::<()>().await;
            }
        });
        socket
    }

    #[tokio::test]
    async fn a_response_with_an_error_status_is_returned() {
        let response = "HTTP/1.1 503 x\r\ncontent-length: 3\r\n\r\nno\n";
        let socket = server(response, true).await;
        let (status, body) = get(socket, "/readyz").await.unwrap();
        assert_eq!((status.as_u16(), &body[..]), (503, &b"no\n"[..]));
    }

    #[tokio::test]
    async fn lines_are_returned_and_silence_is_an_error() {
        let response = "HTTP/1.1 200 x\r\ntransfer-encoding: chunked\r\n\r\n\
                      4\r\n{}\n{\r\n3\r\n1}\n\r\n1\r\n\n\r\n";
        let socket = server(response, true).await;
        let stream = lines(socket, "/member?watch=true", Duration::from_millis(200)).await;
        let stream = stream.unwrap();
        pin_mut!(stream);
        assert_eq!(stream.next().await.unwrap().unwrap(), "{}");
        assert_eq!(stream.next().await.unwrap().unwrap(), "{1}");
        let error = stream.next().await.unwrap().unwrap_err();
        assert!(error.to_string().contains("no data"), "{error}");
    }

    #[tokio::test]
    async fn a_broken_stream_is_an_error() {
        let response = "HTTP/1.1 200 x\r\ntransfer-encoding: chunked\r\n\r\n3\r\n{}\n\r\n";
        let socket = server(response, false).await;
        let stream = lines(socket, "/member?watch=true", Duration::from_secs(60)).await;
        let stream = stream.unwrap();
        pin_mut!(stream);
        assert_eq!(stream.next().await.unwrap().unwrap(), "{}");
        assert!(stream.next().await.unwrap().is_err());
    }

    #[tokio::test]
    async fn a_closed_port_is_unreachable() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = listener.local_addr().unwrap();
        drop(listener);
        let error = get(socket, "/readyz").await.unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
    }
}
