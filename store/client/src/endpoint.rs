//! The address of a member and the connection to it.

mod read_to_end;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
#[cfg(feature = "resolver")]
use mainstay_transport::Resolver;
use mainstay_transport::{HostUrl, Socket, root_cause, unix_host, unix_path};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint as Transport};
use tower::service_fn;

use self::read_to_end::ReadToEnd;
use crate::error::Error;
use crate::tls::Tls;

/// The interval of HTTP/2 pings. It must be longer than etcd's `--grpc-keepalive-min-time`, 5 s by
/// default; otherwise members close the connection.
const PING_EVERY: Duration = Duration::from_secs(10);
/// A connection is closed if a ping gets no response within this time.
const PING_WAIT: Duration = Duration::from_secs(5);
/// The client port of etcd.
const DEFAULT_PORT: u16 = 2379;

/// The client URL of a member: see [`crate::Builder::endpoint`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    target: Target,
    tls: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Target {
    Host(String, u16),
    UnixSocket(PathBuf),
}

impl Address {
    /// `tls` decides whether an address without a scheme uses TLS.
    pub(crate) fn parse(text: &str, tls: bool) -> Result<Address, Error> {
        let invalid = |reason: &str| Error::Setting {
            what: "endpoint",
            value: text.to_owned(),
            reason: reason.to_owned(),
        };
        if text.starts_with("unix://") || text.starts_with("unixs://") {
            let path = unix_path(text).ok_or_else(|| invalid("it names no socket file"))?;
            return Ok(Address {
                target: Target::UnixSocket(path.to_owned()),
                tls: text.starts_with("unixs://"),
            });
        }
        let with_scheme = match (text.contains("://"), tls) {
            (true, _) => text.to_owned(),
            (false, true) => format!("https://{text}"),
            (false, false) => format!("http://{text}"),
        };
        let url =
            HostUrl::parse(with_scheme.trim()).map_err(|error| invalid(&error.to_string()))?;
        Ok(Address {
            target: Target::Host(url.host, url.port.unwrap_or(DEFAULT_PORT)),
            tls: url.tls,
        })
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.tls
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.target {
            Target::Host(host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Target::Host(host, port) => write!(f, "{host}:{port}"),
            Target::UnixSocket(path) => path.display().fmt(f),
        }
    }
}

/// Opens the connections of a client.
#[derive(Clone)]
pub(crate) struct Dialler {
    pub(crate) tls: Option<Arc<Tls>>,
    /// If `None`, the C library resolves host names.
    #[cfg(feature = "resolver")]
    pub(crate) resolver: Option<Resolver>,
    /// The timeout for connecting, including the TLS handshake.
    pub(crate) timeout: Duration,
}

impl Dialler {
    /// Returns a channel that connects at its first use and reconnects when the connection has ended.
    pub(crate) fn open(&self, address: &Address) -> Result<Channel, Error> {
        let transport = transport(address).map_err(|error| Error::Setting {
            what: "endpoint",
            value: address.to_string(),
            reason: error.to_string(),
        })?;
        let transport = transport
            .connect_timeout(self.timeout)
            .http2_keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_WAIT)
            .keep_alive_while_idle(true);
        let dialler = self.clone();
        let address = address.clone();
        let connector = service_fn(move |_| dialler.clone().dial_for_tonic(address.clone()));
        Ok(transport.connect_with_connector_lazy(connector))
    }

    /// Like [`Dialler::open`], but connects now, and sends no pings. The error is the reason.
    pub(crate) async fn connect(&self, address: Address) -> Result<Channel, String> {
        let transport = transport(&address).map_err(|error| root_cause(&error))?;
        let dialler = self.clone();
        let connector = service_fn(move |_| dialler.clone().dial_for_tonic(address.clone()));
        let channel = transport.connect_with_connector(connector).await;
        channel.map_err(|error| root_cause(&error))
    }

    async fn dial_for_tonic(self, address: Address) -> io::Result<TokioIo<ReadToEnd>> {
        let connection = self.dial_in_time(&address).await?;
        Ok(TokioIo::new(ReadToEnd(connection)))
    }

    pub(crate) async fn dial_in_time(&self, address: &Address) -> io::Result<Box<dyn Connection>> {
        match tokio::time::timeout(self.timeout, self.dial(address)).await {
            Ok(connection) => connection,
            Err(_) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the connection took too long",
            )),
        }
    }

    /// A connection without TLS, and the name of its server.
    pub(crate) async fn dial_socket(&self, address: &Address) -> io::Result<(Socket, String)> {
        Ok(match &address.target {
            Target::Host(host, port) => (self.dial_tcp(host, *port).await?, host.clone()),
            Target::UnixSocket(path) => (Socket::connect_unix(path).await?, unix_host(path)),
        })
    }

    async fn dial(&self, address: &Address) -> io::Result<Box<dyn Connection>> {
        let (stream, server_name) = self.dial_socket(address).await?;
        let Some(tls) = self.tls.as_ref().filter(|_| address.is_tls()) else {
            return Ok(Box::new(stream));
        };
        let tls = tls.current().await.map_err(io::Error::other)?;
        let tls_stream = tls.connect(stream, &server_name).await;
        Ok(Box::new(tls_stream.map_err(io::Error::other)?))
    }

    async fn dial_tcp(&self, host: &str, port: u16) -> io::Result<Socket> {
        #[cfg(feature = "resolver")]
        if let Some(resolver) = &self.resolver {
            return resolver.connect(host, port).await.map(Socket::Tcp);
        }
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Socket::Tcp(stream))
    }
}

fn transport(address: &Address) -> Result<Transport, tonic::transport::Error> {
    // `Dialler::dial` adds TLS, so tonic sees a plain connection.
    Transport::from_shared(match address.target {
        Target::Host(..) => format!("http://{address}"),
        Target::UnixSocket(_) => "http://localhost".to_owned(),
    })
}

pub(crate) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str, tls: bool) -> (String, bool) {
        let address = Address::parse(text, tls).unwrap();
        (address.to_string(), address.is_tls())
    }

    #[test]
    fn an_endpoint_needs_no_scheme_and_no_port() {
        assert_eq!(parsed("db.local", false), ("db.local:2379".into(), false));
        assert_eq!(parsed("db.local:1", true), ("db.local:1".into(), true));
        assert_eq!(parsed("http://[::1]:9", true), ("[::1]:9".into(), false));
        assert_eq!(parsed("https://db:443/", false), ("db:443".into(), true));
        assert_eq!(parsed("http://db:80", false), ("db:80".into(), false));
    }

    #[test]
    fn a_host_name_may_end_with_a_number() {
        assert_eq!(parsed("https://etcd.1:9", false), ("etcd.1:9".into(), true));
        assert_eq!(parsed("etcd.1", false), ("etcd.1:2379".into(), false));
    }

    #[test]
    fn a_unix_url_names_a_file_and_its_scheme_decides_on_tls() {
        assert_eq!(
            parsed("unix:///run/a.sock", true),
            ("/run/a.sock".into(), false)
        );
        assert_eq!(parsed("unixs://db:2379", false), ("db:2379".into(), true));
        assert_eq!(parsed("unix:2379", false), ("unix:2379".into(), false));
        for text in ["unix://", "unixs:///run/"] {
            let error = Address::parse(text, false).unwrap_err().to_string();
            assert!(error.contains("names no socket file"), "{error}");
        }
    }

    #[test]
    fn an_invalid_endpoint_is_an_error() {
        for text in ["", "ftp://a", "http://a/path", "http://", "http://a:99999"] {
            let error = Address::parse(text, false).unwrap_err().to_string();
            assert!(error.contains("invalid endpoint"), "{error}");
        }
    }
}
