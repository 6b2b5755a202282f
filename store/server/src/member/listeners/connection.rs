//! Accepts client connections on the main thread, and serves them on the client threads.

use std::sync::Arc;
use std::time::Duration;

use mainstay_api::{Api, ConnectionEnd, ConnectionInfo, Listener};
use mainstay_threads::ConnectionSpawner;
use mainstay_transport::{
    Certificate, ConnectionLimiter, DetachedSocket, Eviction, ListenSocket, RemoteAddress, Slot,
    Socket,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::Connections;
use super::handshake::{ClientStream, OpenError, OpenTimeouts, Security};
use super::linger::Linger;

/// Pause after a failed accept. The usual cause is a lack of file descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// When a connection limit closes an active connection, its current requests get this much time to finish.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// At a stop, a listener still takes this many connections that the kernel has made.
const LATE_CONNECTIONS_MAX: u32 = 128;
/// hyper drops a connection that is told to stop before it has read a request.
pub const FIRST_REQUEST_TIME: Duration = Duration::from_millis(100);

/// Accepts the connections of one listener and serves them.
#[derive(Clone)]
pub struct Acceptor {
    pub api: Api,
    pub listener: Listener,
    pub security: Security,
    pub limiter: ConnectionLimiter,
    pub timeouts: OpenTimeouts,
    pub closed: CancellationToken,
    pub connections: Connections,
}

impl Acceptor {
    pub async fn accept(self, listener: ListenSocket, threads: ConnectionSpawner) {
        let mut late_connections = 0;
        while late_connections < LATE_CONNECTIONS_MAX {
            let accepted = tokio::select! {
                biased;
                accepted = listener.accept() => accepted,
                () = self.closed.cancelled() => return,
            };
            late_connections += u32::from(self.closed.is_cancelled());
            match accepted.and_then(|(socket, from)| Ok((socket.detach()?, from))) {
                Ok((socket, from)) => {
                    let (slot, eviction) = self.limiter.admit(from);
                    let connection = self.clone().run(socket, from, slot, eviction);
                    threads
                        .spawn(self.connections.open.track_future(connection))
                        .await;
                }
                Err(_) if self.closed.is_cancelled() => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Serves the connection until it ends or a connection limit closes it.
    async fn run(
        self,
        socket: DetachedSocket,
        from: RemoteAddress,
        slot: Slot,
        eviction: Eviction,
    ) {
        let socket = match socket.attach() {
            Ok(socket) => socket,
            Err(error) => return tracing::warn!(%from, %error, "cannot serve a connection"),
        };
        let slot = Arc::new(slot);
        let (close, close_requested) = oneshot::channel();
        let cut = self.connections.cut.child_token();
        let serving = self.open_and_serve(socket, from, slot.clone(), close_requested);
        tokio::pin!(serving);
        tokio::select! {
            () = &mut serving => return,
            () = cut.cancelled() => return,
            _ = eviction => {}
        }
        if slot.is_active() {
            let _ = close.send(());
            let _ = timeout(CLOSE_TIMEOUT, cut.run_until_cancelled(serving)).await;
        }
    }

    async fn open_and_serve(
        self,
        socket: Socket,
        from: RemoteAddress,
        slot: Arc<Slot>,
        close_requested: oneshot::Receiver<()>,
    ) {
        let local = socket.local();
        let opened = match self.security.open(socket, from, &self.timeouts).await {
            Ok(opened) => opened,
            Err(OpenError::Handshake(error)) => {
                let reason = error.label();
                return tracing::warn!(%from, reason, %error, "TLS handshake with a client failed");
            }
            Err(error) => {
                return tracing::debug!(%from, reason = %error, "a connection was closed before its first request");
            }
        };
        let mut info = ConnectionInfo {
            remote: from,
            certificate_name: None,
            local,
            slot: Some(slot),
        };
        match opened {
            ClientStream::Plain(socket) => self.serve(socket, false, info, close_requested).await,
            ClientStream::Secure(accepted) => {
                let name = |certificate: Certificate| certificate.common_name.unwrap_or_default();
                info.certificate_name = accepted.certificate.map(name).map(Into::into);
                self.serve(accepted.stream, true, info, close_requested)
                    .await;
            }
        }
    }

    async fn serve<I>(
        self,
        stream: I,
        secure: bool,
        info: ConnectionInfo,
        close_requested: oneshot::Receiver<()>,
    ) where
        I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let listener = match self.listener {
            Listener::Client { protocols, .. } => Listener::Client { secure, protocols },
            Listener::Metrics => Listener::Metrics,
        };
        let stream = Linger::new(
            stream,
            self.closed.clone(),
            self.connections.lingering.clone(),
        );
        let opened = Instant::now();
        let stop = async move {
            // A token of its own, so that the connections share no lock.
            let closed = self.closed.child_token().cancelled_owned();
            tokio::select! {
                () = closed => sleep_until(opened + FIRST_REQUEST_TIME).await,
                _ = close_requested => {}
            }
        };
        // The future is boxed, so that a connection uses little memory until the API starts to serve it.
        let end = Box::pin(self.api.serve(stream, listener, info, stop)).await;
        if let ConnectionEnd::Broken(reason) = end {
            tracing::debug!(reason, "a client connection failed");
        }
    }
}
