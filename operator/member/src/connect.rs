//! Connects to a member by the IP address of its pod, and verifies the name in its certificate.
//!
//! The address comes from the API server, not from DNS, which may be out of date.

use std::net::SocketAddr;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use mainstay_transport::{ClientTls, root_cause};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use crate::error::Error;

/// The timeout of connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A member whose node is lost closes no connection. Pings end a call to it, such as a backup, long before the call's timeout.
/// The interval must be longer than `--grpc-keepalive-min-time`.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The operator's client certificate and the CA that it trusts.
#[derive(Clone)]
pub struct Credentials(ClientTls);

impl Credentials {
    /// Parses `ca.crt`, `tls.crt` and `tls.key` of a Secret.
    pub fn from_pem(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Credentials, Error> {
        let tls = ClientTls::from_pem(ca, (certificate, key), &[b"h2"])?;
        Ok(Credentials(tls))
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credentials")
    }
}

/// The client address of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The IP address of the pod and the client port.
    pub socket: SocketAddr,
    /// The name that the member's certificate must have.
    pub host: String,
}

/// Connects to a member.
pub(crate) async fn open(address: &Address, credentials: &Credentials) -> Result<Channel, Error> {
    let host = address.host.clone();
    let unreachable_error = |reason: String| Error::Unreachable {
        host: host.clone(),
        reason,
    };
    // `dial` adds TLS, so tonic sees a plain connection.
    let endpoint = Endpoint::from_shared(format!("http://{host}:{}", address.socket.port()))
        .map_err(|error| unreachable_error(error.to_string()))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    let (address, Credentials(tls)) = (address.clone(), credentials.clone());
    let dial = service_fn(move |_| dial(address.clone(), tls.clone()));
    let attempt = tokio::time::timeout(CONNECT_TIMEOUT, endpoint.connect_with_connector(dial));
    match attempt.await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(unreachable_error(root_cause(&error))),
        Err(_) => Err(unreachable_error("the connection took too long".to_owned())),
    }
}

async fn dial(
    address: Address,
    tls: ClientTls,
) -> std::io::Result<TokioIo<impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin>> {
    let stream = TcpStream::connect(address.socket).await?;
    stream.set_nodelay(true)?;
    let tls_stream = tls.connect(stream, &address.host).await;
    tls_stream.map(TokioIo::new).map_err(std::io::Error::other)
}
