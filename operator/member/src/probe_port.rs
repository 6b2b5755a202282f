//! Requests to the port for probes and metrics, over plain HTTP. This port gives no access to the data.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::try_unfold;
use futures::{Stream, StreamExt, TryStreamExt};
use http::StatusCode;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use mainstay_transport::root_cause;
use tokio::time::timeout;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;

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
    let bytes = response.into_data_stream().map_err(io::Error::other);
    let codec = LinesCodec::new_with_max_length(LINE_BYTES_MAX);
    let lines = FramedRead::new(StreamReader::new(bytes), codec);
    let lines = try_unfold(lines, move |mut lines| async move {
        let Ok(line) = timeout(max_silence, lines.next()).await else {
            return Err(unreachable(socket, "the stream sent no data in time"));
        };
        let line = line
            .transpose()
            .map_err(|error| unreachable(socket, error))?;
        Ok(line.map(|line| (line.trim().to_owned(), lines)))
    });
    // The member sends empty lines as a keep-alive.
    Ok(lines.try_filter(|line| std::future::ready(!line.is_empty())))
}

async fn open(socket: SocketAddr, path: &str) -> Result<hyper::Response<Incoming>, Error> {
    let url = format!("http://{socket}{path}").parse();
    let url = url.map_err(|error: http::uri::InvalidUri| unreachable(socket, error))?;
    let client = Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(0)
        .build_http::<Empty<Bytes>>();
    let response = client.get(url).await;
    response.map_err(|error| unreachable(socket, root_cause(&error)))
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
