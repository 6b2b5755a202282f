//! gRPC connections to other servers, for offline commands and discovery. Host names are resolved by our own
//! resolver.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow};
use hyper_util::rt::TokioIo;
use mainstay_transport::{ClientTls, Resolver, Socket, root_cause, unix_host, unix_path};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use crate::flags::urls::host_and_port;

/// Connects to `url`, which names either a host and port or a unix socket.
pub async fn channel(
    url: &str,
    tls: Option<ClientTls>,
    timeout: Duration,
    resolver: Resolver,
) -> Result<Channel> {
    let (address, target) = match unix_path(url) {
        Some(path) => ("localhost".to_owned(), Target::UnixSocket(path.to_owned())),
        None => {
            let (host, port) = host_and_port(url).map_err(|error| anyhow!(error))?;
            let address = match host.contains(':') {
                true => format!("[{host}]:{port}"),
                false => format!("{host}:{port}"),
            };
            (address, Target::Host(host, port))
        }
    };
    // The function `open` handles TLS. So tonic gets the scheme `http` and adds no TLS.
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let connect = service_fn(move |_| open(resolver.clone(), tls.clone(), target.clone()));
    let endpoint = endpoint.connect_timeout(timeout);
    let channel = endpoint.connect_with_connector(connect).await;
    channel.map_err(|error| anyhow!("{url}: {}", root_cause(&error)))
}

#[derive(Clone)]
enum Target {
    Host(String, u16),
    /// Path of a unix socket.
    UnixSocket(PathBuf),
}

async fn open(
    resolver: Resolver,
    tls: Option<ClientTls>,
    target: Target,
) -> std::io::Result<TokioIo<Box<dyn Stream>>> {
    let (stream, name) = match target {
        Target::Host(host, port) => (Socket::Tcp(resolver.connect(&host, port).await?), host),
        Target::UnixSocket(path) => (Socket::connect_unix(&path).await?, unix_host(&path)),
    };
    let Some(tls) = tls else {
        return Ok(TokioIo::new(Box::new(stream)));
    };
    let tls_stream = tls.connect(stream, &name).await;
    let tls_stream = tls_stream.map_err(std::io::Error::other)?;
    Ok(TokioIo::new(Box::new(tls_stream)))
}

/// A connection with TLS or without.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
