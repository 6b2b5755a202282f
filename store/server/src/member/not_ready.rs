//! Serves the client ports while no member is running in this process. Probes learn that the process is alive but not
//! ready, and why.
//!
//! `/livez` must succeed during the slow steps of the start. Otherwise a liveness probe would restart the member, and the step
//! would never end.

use std::future::{pending, poll_fn};
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use mainstay_api::{NotReady, RefusalCounters, Start};
use mainstay_transport::{RemoteAddress, Socket};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::listeners::{
    self, ACCEPT_PAUSE, BoundListener, ClientStream, FIRST_REQUEST_TIME, OpenTimeouts, Security,
};

/// A step of the start is slow if it takes longer than this. Probes wait five seconds for a response.
const SLOW_STEP: Duration = Duration::from_secs(1);
/// The time that a client has to leave its connection.
const LEAVE_TIME: Duration = Duration::from_secs(1);

/// Runs one step of the start. The step must not block this thread. If the step is slow, also runs `serve_probes` until
/// the step ends.
pub async fn during_step<T>(
    step: impl Future<Output = T>,
    serve_probes: impl Future<Output = ()>,
) -> T {
    let serve_if_slow = async {
        sleep(SLOW_STEP).await;
        serve_probes.await;
        pending().await
    };
    tokio::select! {
        result = step => result,
        never = serve_if_slow => never,
    }
}

/// Serves these listeners. Never returns; dropping the future sends the clients away.
pub async fn serve(listeners: &[&BoundListener], state: NotReady) {
    tracing::warn!(reason = state.reason, "not ready");
    accept_and_serve(listeners, state).await;
}

/// Serves the metrics URLs of a member that starts. Never returns.
pub async fn serve_start(listeners: &[&BoundListener], state: NotReady, start: Start) {
    let state = NotReady {
        start: Some(start),
        ..state
    };
    accept_and_serve(listeners, state).await;
}

async fn accept_and_serve(listeners: &[&BoundListener], state: NotReady) {
    let state = Arc::new(state);
    let limiter = listeners::not_ready_limiter();
    let timeouts = OpenTimeouts::new(&RefusalCounters::default());
    let ended = CancellationToken::new();
    let _ends = ended.clone().drop_guard();
    loop {
        let (socket, from, security) = match accept(listeners).await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (slot, evicted) = limiter.admit(from);
        let (state, timeouts) = (state.clone(), timeouts.clone());
        let stop = after(ended.clone(), FIRST_REQUEST_TIME);
        let too_late = after(ended.clone(), LEAVE_TIME);
        let serving = async move {
            match security.open(socket, from, &timeouts).await {
                Ok(ClientStream::Plain(socket)) => {
                    mainstay_api::serve_not_ready(socket, state, stop).await
                }
                Ok(ClientStream::Secure(accepted)) => {
                    mainstay_api::serve_not_ready(accepted.stream, state, stop).await;
                }
                Err(reason) => {
                    tracing::debug!(%from, %reason, "a connection was closed before its first request")
                }
            }
        };
        tokio::spawn(async move {
            let _slot = slot;
            tokio::select! {
                () = serving => {}
                () = too_late => {}
                _ = evicted => {}
            }
        });
    }
}

async fn after(event: CancellationToken, delay: Duration) {
    event.cancelled().await;
    sleep(delay).await;
}

/// Accepts the next connection on any of the listeners.
async fn accept(listeners: &[&BoundListener]) -> io::Result<(Socket, RemoteAddress, Security)> {
    poll_fn(|context| {
        for bound in listeners {
            if let Poll::Ready((socket, from)) = bound.socket.poll_accept(context)? {
                return Poll::Ready(Ok((socket, from, bound.security.clone())));
            }
        }
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use mainstay_transport::ListenAddress;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;
    use crate::settings::ListenUrl;

    #[tokio::test]
    async fn every_port_returns_the_reason_despite_idle_connections() {
        let url = ListenUrl {
            address: SocketAddr::from(([127, 0, 0, 1], 0)).into(),
            tls: false,
            reuse_port: false,
        };
        let bound = listeners::bind_each(&[url.clone(), url], None).unwrap();
        let client_listeners: Vec<&BoundListener> = bound.iter().collect();
        let probes = async {
            let mut idle_connections = Vec::new();
            for bound in &bound {
                let Ok(ListenAddress::Tcp(port)) = bound.socket.address() else {
                    panic!("expected a TCP address");
                };
                for _ in 0..300 {
                    idle_connections.push(TcpStream::connect(port).await.unwrap());
                }
                let mut stream = TcpStream::connect(port).await.unwrap();
                let request = b"GET /readyz HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
                stream.write_all(request).await.unwrap();
                let mut page = String::new();
                stream.read_to_string(&mut page).await.unwrap();
                assert!(page.starts_with("HTTP/1.1 503"), "{page}");
                assert!(page.contains("membership failed: held"), "{page}");
            }
        };
        tokio::select! {
            () = serve(&client_listeners, NotReady::new("held")) => panic!("serve has returned"),
            () = probes => {}
        }
    }
}
