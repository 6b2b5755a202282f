//! Creates all listening sockets, and accepts client connections. `listeners/limits.rs` limits the number of connections,
//! `listeners/handshake.rs` detects TLS, and `listeners/connection.rs` serves each connection.

mod connection;
mod handshake;
mod limits;
mod linger;

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use mainstay_api::{Api, Context, Limits, Listener, Protocols};
use mainstay_raft::PeerListener;
use mainstay_transport::{ConnectionLimiter, ListenAddress, ListenSocket, Tls};
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::settings::{AutoCompaction, ListenUrl, Settings};

use connection::Acceptor;
pub use connection::{ACCEPT_PAUSE, FIRST_REQUEST_TIME};
pub use handshake::{ClientStream, OpenTimeouts, Security};
pub use limits::{ListenerLimits, not_ready_limiter, peer_limiter};

/// A listening socket, and whether its clients use TLS.
pub struct BoundListener {
    pub socket: ListenSocket,
    pub security: Security,
}

/// Listens on one address. The error names the address.
fn listen(url: &ListenUrl, only_tls: bool) -> Result<ListenSocket> {
    let address = &url.address;
    let network = match address {
        ListenAddress::Tcp(_) => "tcp",
        ListenAddress::Unix(_) => "unix",
    };
    let socket = ListenSocket::bind_with(address, url.reuse_port);
    let socket = socket.with_context(|| format!("listen {network} {address}"))?;
    if !only_tls && !address.is_local() {
        tracing::warn!(%address, "listening without TLS on an address that other hosts can reach");
    }
    Ok(socket)
}

/// The TLS settings for a URL; `None` without https. The flags were checked, so an https URL has settings.
fn tls_of(url: &ListenUrl, tls: Option<&Tls>) -> Result<Option<Tls>> {
    match (url.tls, tls) {
        (false, _) => Ok(None),
        (true, Some(tls)) => Ok(Some(tls.clone())),
        (true, None) => bail!("no certificate is given for https on {}", url.address),
    }
}

/// Creates one socket for each URL. Fails if an address occurs twice, as in etcd for peer and metrics URLs.
pub fn bind_each(urls: &[ListenUrl], tls: Option<&Tls>) -> Result<Vec<BoundListener>> {
    let bind = |url: &ListenUrl| {
        let tls = tls_of(url, tls)?;
        let socket = listen(url, url.tls)?;
        let security = Security {
            accepts_plain: !url.tls,
            tls,
        };
        Ok(BoundListener { socket, security })
    };
    urls.iter().map(bind).collect()
}

/// Creates one socket for each address. If an address has both a TLS URL and a plain URL, its socket accepts both
/// kinds of connections, as in etcd for client URLs.
pub fn bind_merged(urls: &[ListenUrl], tls: Option<&Tls>) -> Result<Vec<BoundListener>> {
    let mut merged: Vec<(&ListenUrl, Security)> = Vec::new();
    for url in urls {
        let position = merged
            .iter()
            .position(|(known, _)| known.address == url.address);
        let at = position.unwrap_or_else(|| {
            merged.push((url, Security::default()));
            merged.len() - 1
        });
        let tls = tls_of(url, tls)?;
        if let Some((_, security)) = merged.get_mut(at) {
            security.accepts_plain |= tls.is_none();
            security.tls = security.tls.take().or(tls);
        }
    }
    let bind = |(url, security): (&ListenUrl, Security)| {
        let socket = listen(url, !security.accepts_plain)?;
        Ok(BoundListener { socket, security })
    };
    merged.into_iter().map(bind).collect()
}

/// Creates the sockets for other members.
pub fn bind_peers(
    settings: &Settings,
    tls: Option<&Tls>,
    limiter: &ConnectionLimiter,
) -> Result<Vec<PeerListener>> {
    let bound = bind_each(&settings.listen_peer, tls)?;
    let listener = |bound: BoundListener| PeerListener {
        socket: bound.socket,
        tls: bound.security.tls,
        limiter: limiter.clone(),
    };
    Ok(bound.into_iter().map(listener).collect())
}

pub fn check_separate(settings: &Settings) -> Result<()> {
    let clients = &settings.listen_client;
    let is_shared = |http: &&ListenUrl| clients.iter().any(|url| url.address == http.address);
    if let Some(url) = settings.listen_client_http.iter().find(is_shared) {
        bail!(
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same \
             address {}",
            url.address
        );
    }
    Ok(())
}

/// The limits of the API that flags can change.
pub fn limits(settings: &Settings, memory: mainstay_admission::memory::Memory) -> Limits {
    Limits {
        request_bytes: settings.max_request_bytes,
        memory,
        connections: settings.max_client_connections,
        txn_ops: settings.max_txn_ops,
        compacts: settings.auto_compaction != AutoCompaction::Off,
        election_timeout: settings.election_timeout,
        concurrent_streams: settings.max_concurrent_streams,
        keepalive_min_time: settings.keepalive.min_time,
        keepalive_interval: settings.keepalive.interval,
        keepalive_timeout: settings.keepalive.timeout,
        slow_request: settings.log.slow_request,
        slow_apply: settings.log.slow_apply,
    }
}

/// The listeners that accept clients. When this value is dropped, the listeners close, and connections end after their
/// current requests.
pub struct ActiveListeners {
    accepting: JoinSet<()>,
    _closes: DropGuard,
}

impl Drop for ActiveListeners {
    fn drop(&mut self) {
        // They end when they have taken the connections that wait in the kernel.
        self.accepting.detach_all();
    }
}

/// The connections of all client listeners.
#[derive(Clone, Default)]
pub struct Connections {
    /// A listener counts too.
    pub open: TaskTracker,
    /// Their clients are reading the last responses.
    pub lingering: TaskTracker,
    /// Drops the connections that are still open.
    pub cut: CancellationToken,
}

/// The listening sockets for clients, metrics and probes, before they accept connections.
pub struct ClientListeners {
    clients: Vec<BoundListener>,
    /// For everything except gRPC, if `--listen-client-http-urls` is set.
    http: Vec<BoundListener>,
    metrics: Vec<BoundListener>,
}

impl ClientListeners {
    pub fn bind(settings: &Settings, tls: Option<&Tls>) -> Result<ClientListeners> {
        check_separate(settings)?;
        Ok(ClientListeners {
            clients: bind_merged(&settings.listen_client, tls)?,
            http: bind_merged(&settings.listen_client_http, tls)?,
            metrics: bind_each(&settings.listen_metrics, tls)?,
        })
    }

    /// All listeners: probes may use any of them.
    pub fn all(&self) -> Vec<&BoundListener> {
        let (clients, metrics) = self.split();
        [clients, metrics].concat()
    }

    /// The listeners of the client URLs, and those of the metrics URLs.
    pub fn split(&self) -> (Vec<&BoundListener>, Vec<&BoundListener>) {
        let clients = self.clients.iter().chain(&self.http);
        (clients.collect(), self.metrics.iter().collect())
    }
}

/// Starts accepting clients.
pub fn serve(
    listeners: ClientListeners,
    context: &Arc<Context>,
    connections: &Connections,
    limits: &ListenerLimits,
) -> ActiveListeners {
    let api = Api::new(context.clone());
    let closed = CancellationToken::new();
    let mut accepting = JoinSet::new();
    let client_protocols = match listeners.http.is_empty() {
        true => Protocols::All,
        false => Protocols::Grpc,
    };
    // `secure: false` is a placeholder. Each connection sets it when its first bytes show whether it uses TLS.
    let client = |protocols| Listener::Client {
        secure: false,
        protocols,
    };
    let groups = [
        (listeners.clients, client(client_protocols), &limits.client),
        (listeners.http, client(Protocols::Http), &limits.client),
        (listeners.metrics, Listener::Metrics, &limits.metrics),
    ];
    for (sockets, listener, limiter) in groups {
        for BoundListener { socket, security } in sockets {
            let acceptor = Acceptor {
                api: api.clone(),
                listener,
                security,
                limiter: limiter.clone(),
                timeouts: limits.timeouts.clone(),
                closed: closed.clone(),
                connections: connections.clone(),
            };
            let accept = acceptor.accept(socket, context.client_threads.clone());
            accepting.spawn(connections.open.track_future(accept));
        }
    }
    ActiveListeners {
        accepting,
        _closes: closed.drop_guard(),
    }
}

impl ActiveListeners {
    /// Waits for a listener to end, which only happens after a failure.
    pub async fn run(mut self) -> Result<()> {
        match self.accepting.join_next().await {
            Some(Err(error)) => Err(error).context("a listener failed"),
            _ => bail!("a listener has ended"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[tokio::test]
    async fn the_error_names_an_address_in_use() {
        let url = |address: SocketAddr| ListenUrl {
            address: address.into(),
            tls: false,
            reuse_port: false,
        };
        let any_port = url(([127, 0, 0, 1], 0).into());
        let first = bind_each(&[any_port], None).unwrap();
        let ListenAddress::Tcp(taken) = first[0].socket.address().unwrap() else {
            panic!("expected a TCP address");
        };
        let error = bind_merged(&[url(taken)], None).err().unwrap();
        let message = format!("{error:#}");
        assert!(
            message.contains(&format!("listen tcp {taken}")),
            "{message}"
        );
        drop(first);
        let both = [url(taken), url(taken)];
        assert_eq!(bind_merged(&both, None).unwrap().len(), 1);
        assert!(bind_each(&both, None).is_err());
    }
}
