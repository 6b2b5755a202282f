//! Low-level connections that can send invalid and incomplete requests.

pub mod frames;
pub mod tls;

use std::{io, net::Ipv4Addr, time::Duration};

use anyhow::{Context, bail};
use bytes::{BufMut, Bytes, BytesMut};
use h2::{
    RecvStream, SendStream,
    client::{ResponseFuture, SendRequest},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpSocket, TcpStream},
    time::{sleep, timeout},
};
use tonic::codegen::http::{HeaderMap, Request};

/// The source address of hostile and heavy clients. The ordinary client has another address, because
/// members have limits for each address.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 66);

/// The time limit to open a connection or a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause after a failed connection attempt.
const PAUSE: Duration = Duration::from_millis(10);

/// The HTTP/2 flow-control window of clients that read responses.
const WINDOW_BYTES: u32 = 4 << 20;

/// The default flow-control window of HTTP/2.
pub const DEFAULT_WINDOW_BYTES: u32 = 65_535;

/// The size of the header of each gRPC message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// Connects to a member's client port.
pub async fn dial(port: u16) -> io::Result<TcpStream> {
    dial_at(Ipv4Addr::LOCALHOST, port).await
}

pub async fn dial_at(address: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((ADDRESS, 0).into())?;
    // Without zero linger, thousands of closed connections would occupy their ports for a minute
    // (TIME_WAIT).
    socket.set_zero_linger()?;
    socket.set_nodelay(true)?;
    let connected = timeout(OPEN_TIMEOUT, socket.connect((address, port).into())).await;
    let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    if connected.is_err() {
        sleep(PAUSE).await;
    }
    connected
}

/// One HTTP/2 connection.
#[derive(Clone)]
pub struct Http2 {
    sender: SendRequest<Bytes>,
}

/// An open HTTP/2 stream. Dropping it resets the stream.
pub struct Stream {
    pub response: ResponseFuture,
    pub body: SendStream<Bytes>,
}

impl Http2 {
    pub async fn connect(port: u16) -> anyhow::Result<Http2> {
        Http2::with_window(port, WINDOW_BYTES).await
    }

    /// Connects to a member. `window` is the flow-control window of each stream.
    pub async fn with_window(port: u16, window: u32) -> anyhow::Result<Http2> {
        Http2::over(dial(port).await?, window).await
    }

    /// Starts HTTP/2 on an existing connection. `window` is the flow-control window of each stream.
    pub async fn over<S>(stream: S, window: u32) -> anyhow::Result<Http2>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut builder = h2::client::Builder::new();
        builder
            .initial_window_size(window)
            .initial_connection_window_size(window.max(u32::from(u16::MAX)))
            .max_header_list_size(1 << 20);
        let (sender, connection) = timeout(OPEN_TIMEOUT, builder.handshake(stream)).await??;
        // This task drives the connection. It ends when the member closes the connection.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Http2 { sender })
    }

    /// Sends a POST request. If `complete` is false, the body stays open.
    pub async fn post(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
        complete: bool,
    ) -> anyhow::Result<Stream> {
        let mut request = Request::post(format!("http://member{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut stream = self.open(request.body(())?, false).await?;
        stream.body.send_data(body, complete)?;
        Ok(stream)
    }

    /// Sends a GET request.
    pub async fn get(&self, path: &str) -> anyhow::Result<Stream> {
        let request = Request::get(format!("http://member{path}")).body(())?;
        self.open(request, true).await
    }

    async fn open(&self, request: Request<()>, end_of_stream: bool) -> anyhow::Result<Stream> {
        let ready = timeout(OPEN_TIMEOUT, self.sender.clone().ready()).await;
        let mut sender = ready.context("the member accepts no more streams")??;
        let (response, body) = sender.send_request(request, end_of_stream)?;
        Ok(Stream { response, body })
    }

    /// Sends a gRPC request and waits for the headers of the response.
    pub async fn call(
        &self,
        method: &str,
        token: &str,
        message: &impl prost::Message,
    ) -> anyhow::Result<RecvStream> {
        let body = grpc_message(false, &message.encode_to_vec());
        let path = format!("/etcdserverpb.{method}");
        let headers = [GRPC, TRAILERS, ("token", token)];
        let stream = self.post(&path, &headers, body, true).await?;
        let response = stream.response.await?;
        // An error response can have its gRPC status in the headers.
        ensure_ok(response.headers())?;
        Ok(response.into_body())
    }
}

pub const GRPC: (&str, &str) = ("content-type", "application/grpc");
pub const TRAILERS: (&str, &str) = ("te", "trailers");
pub const GZIP: (&str, &str) = ("grpc-encoding", "gzip");
pub const JSON: (&str, &str) = ("content-type", "application/json");

/// Reads and discards a response. Returns its length.
pub async fn read_all(mut body: RecvStream) -> anyhow::Result<usize> {
    let mut length = 0;
    while let Some(data) = body.data().await {
        let data = data?;
        length += data.len();
        body.flow_control().release_capacity(data.len())?;
    }
    ensure_ok(&body.trailers().await?.unwrap_or_default())?;
    Ok(length)
}

fn ensure_ok(headers: &HeaderMap) -> anyhow::Result<()> {
    match headers.get("grpc-status") {
        Some(status) if status != "0" => {
            let message = headers.get("grpc-message");
            bail!("gRPC status {status:?}: {message:?}")
        }
        _ => Ok(()),
    }
}

/// A gRPC message with its header.
pub fn grpc_message(compressed: bool, content: &[u8]) -> Bytes {
    let length = u32::try_from(content.len()).unwrap_or(u32::MAX);
    let mut message = BytesMut::with_capacity(PREFIX_BYTES + content.len());
    message.put_u8(compressed.into());
    message.put_u32(length);
    message.put_slice(content);
    message.freeze()
}
