//! Reads the first bytes of a connection, with timeouts, to detect TLS, and performs the TLS handshake.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay_api::RefusalCounters;
use mainstay_transport::{AcceptedConnection, HandshakeError, RemoteAddress, Socket, Tls};
use tokio::time::{Instant, sleep, timeout};

/// Timeout for the first byte on a plain URL, as in etcd. It is long because connection pools open connections
/// before they need them. Idle connections cannot pile up, because the number of pending connections is limited.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Timeout for the rest of the HTTP/2 preface after the first byte. It is also the timeout for the first byte if
/// the listener accepts only TLS, because TLS clients send their first byte immediately.
const PROTOCOL_TIMEOUT: Duration = Duration::from_secs(10);

/// The names of these timeouts in the metrics and in the log.
const FIRST_BYTE_LIMIT: &str = "first_byte_timeout";
const PROTOCOL_LIMIT: &str = "protocol_timeout";

/// The first byte of a TLS handshake. No HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 22;

/// The first bytes of an HTTP/2 client (RFC 9113, section 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Pause before an incomplete preface is read again. It doubles each time.
const PREFACE_PAUSE: Duration = Duration::from_millis(5);

/// Whether a listener accepts plain connections, TLS, or both.
#[derive(Clone, Default)]
pub struct Security {
    pub accepts_plain: bool,
    pub tls: Option<Tls>,
}

/// The timeouts of a new connection, and for each timeout a counter of the connections that exceeded it.
#[derive(Clone)]
pub struct OpenTimeouts {
    first_byte: Duration,
    protocol: Duration,
    late_first_byte: Arc<AtomicU64>,
    late_protocol: Arc<AtomicU64>,
}

impl OpenTimeouts {
    pub fn new(refusals: &RefusalCounters) -> OpenTimeouts {
        OpenTimeouts {
            first_byte: FIRST_BYTE_TIMEOUT,
            protocol: PROTOCOL_TIMEOUT,
            late_first_byte: refusals.counter(FIRST_BYTE_LIMIT),
            late_protocol: refusals.counter(PROTOCOL_LIMIT),
        }
    }
}

/// A connection that is ready for requests.
pub enum ClientStream {
    Plain(Socket),
    Secure(Box<AcceptedConnection<Socket>>),
}

/// Why a connection ended before its first request.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the client closed the connection before it sent anything")]
    ClosedByClient,
    #[error("the client sent nothing in time")]
    Silent,
    #[error("the client did not finish its HTTP/2 preface in time")]
    Unfinished,
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
}

impl Security {
    /// Waits for the first bytes. Performs the TLS handshake if the listener accepts only TLS, or if it accepts both
    /// kinds of connections and the client has started a handshake.
    pub async fn open(
        &self,
        socket: Socket,
        from: RemoteAddress,
        timeouts: &OpenTimeouts,
    ) -> Result<ClientStream, OpenError> {
        let limit = match self.accepts_plain {
            true => timeouts.first_byte,
            false => timeouts.protocol,
        };
        let log_timeout = |error: &OpenError| {
            let limit = match error {
                OpenError::Silent => FIRST_BYTE_LIMIT,
                OpenError::Unfinished => PROTOCOL_LIMIT,
                OpenError::ClosedByClient | OpenError::Handshake(_) => return,
            };
            tracing::warn!(limit, remote = %from, "a client exceeded a limit");
        };
        let first = first_byte(&socket, limit, timeouts).await;
        let first = first.inspect_err(log_timeout)?;
        match &self.tls {
            Some(tls) if !self.accepts_plain || first == TLS_HANDSHAKE => {
                // The future is boxed because it is large, and most idle connections never start a handshake.
                let accepted = Box::pin(tls.accept(socket, from)).await?;
                Ok(ClientStream::Secure(Box::new(accepted)))
            }
            None if first == TLS_HANDSHAKE => Err(Box::pin(socket.refuse_tls()).await.into()),
            _ => {
                let preface = wait_for_preface(&socket, timeouts).await;
                preface.inspect_err(log_timeout)?;
                Ok(ClientStream::Plain(socket))
            }
        }
    }
}

async fn first_byte(
    socket: &Socket,
    limit: Duration,
    timeouts: &OpenTimeouts,
) -> Result<u8, OpenError> {
    let mut first = [0];
    match timeout(limit, socket.peek(&mut first)).await {
        Ok(Ok(1..)) => Ok(first[0]),
        Ok(_) => Err(OpenError::ClosedByClient),
        Err(_) => {
            timeouts.late_first_byte.fetch_add(1, Relaxed);
            Err(OpenError::Silent)
        }
    }
}

/// Waits until the first bytes show whether the client uses HTTP/2. Normally the preface arrives in one packet.
async fn wait_for_preface(socket: &Socket, timeouts: &OpenTimeouts) -> Result<(), OpenError> {
    let deadline = Instant::now() + timeouts.protocol;
    let mut pause = PREFACE_PAUSE;
    let mut buffer = [0; HTTP2_PREFACE.len()];
    loop {
        let length = socket.peek(&mut buffer).await;
        let length = length.map_err(|_| OpenError::ClosedByClient)?;
        let received = buffer.get(..length).unwrap_or_default();
        if length == HTTP2_PREFACE.len() || !HTTP2_PREFACE.starts_with(received) {
            return Ok(());
        }
        if Instant::now() + pause > deadline {
            timeouts.late_protocol.fetch_add(1, Relaxed);
            return Err(OpenError::Unfinished);
        }
        sleep(pause).await;
        pause *= 2;
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use mainstay_transport::{ListenAddress, ListenSocket};
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpStream;

    use super::*;

    /// Opens a connection whose client sends `sent`, with timeouts of 50 ms.
    async fn open_with(sent: &[u8]) -> Result<ClientStream, OpenError> {
        let any_port: SocketAddr = ([127, 0, 0, 1], 0).into();
        let listener = ListenSocket::bind(&any_port.into()).unwrap();
        let ListenAddress::Tcp(address) = listener.address().unwrap() else {
            panic!("expected a TCP address");
        };
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(sent).await.unwrap();
        let (socket, from) = listener.accept().await.unwrap();
        let timeouts = OpenTimeouts {
            first_byte: Duration::from_millis(50),
            protocol: Duration::from_millis(50),
            ..OpenTimeouts::new(&RefusalCounters::default())
        };
        let security = Security {
            accepts_plain: true,
            tls: None,
        };
        let opened = security.open(socket, from, &timeouts).await;
        drop(client);
        opened
    }

    #[tokio::test]
    async fn the_first_bytes_have_a_timeout() {
        assert!(matches!(open_with(b"").await, Err(OpenError::Silent)));
        assert!(matches!(
            open_with(b"PRI * H").await,
            Err(OpenError::Unfinished)
        ));
        for sent in [&b"PUT /"[..], b"G", HTTP2_PREFACE] {
            assert!(matches!(open_with(sent).await, Ok(ClientStream::Plain(_))));
        }
    }
}
