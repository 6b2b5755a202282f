//! Unauthenticated clients. None of their requests may cost the members much memory or CPU time.

pub mod bombs;
pub mod floods;
pub mod idle;
pub mod incomplete;
pub mod long_names;
pub mod passwords;
pub mod silent_watches;
pub mod unread;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{
    io::AsyncWriteExt,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    test_cluster::Target,
    wire::{GRPC, Http2, JSON, TRAILERS, dial},
};

/// How long the clients keep connections and streams open or repeat requests. `LONG_HOLD` is for `--long`.
const HOLD: Duration = Duration::from_secs(2);
const LONG_HOLD: Duration = Duration::from_secs(20);

/// Opens a websocket for watches.
const OPEN_WEBSOCKET: &[u8] = b"GET /v3/watch HTTP/1.1\r\nHost: member\r\n\
    Connection: Upgrade\r\nUpgrade: websocket\r\n\
    Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";

/// The time limit for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Path and headers of requests.
#[derive(Clone)]
pub struct Endpoint {
    pub path: String,
    pub headers: &'static [(&'static str, &'static str)],
}

/// A gRPC method, such as `KV/Put`.
pub fn grpc(method: &str) -> Endpoint {
    Endpoint {
        path: format!("/etcdserverpb.{method}"),
        headers: &[GRPC, TRAILERS],
    }
}

pub fn json(path: &str) -> Endpoint {
    Endpoint {
        path: path.to_owned(),
        headers: &[JSON],
    }
}

pub fn hold_time(target: &Target) -> Duration {
    if target.is_long { LONG_HOLD } else { HOLD }
}

/// Opens connections to each member, opens streams on each connection, and keeps them all open. Each stream
/// sends a request, or the beginning of one. Returns how many streams the members accepted.
pub async fn hold_streams(
    target: &Target,
    connections_per_member: usize,
    streams_per_connection: usize,
    endpoint: Endpoint,
    request: Bytes,
) -> usize {
    let mut clients = JoinSet::new();
    for port in ports(target, connections_per_member) {
        let (Endpoint { path, headers }, request) = (endpoint.clone(), request.clone());
        clients.spawn(async move {
            let mut held = Vec::new();
            let Ok(client) = Http2::connect(port).await else {
                return held;
            };
            while held.len() < streams_per_connection
                && let Ok(stream) = client.post(&path, headers, request.clone(), false).await
            {
                held.push(stream);
            }
            held
        });
    }
    let held = clients.join_all().await;
    sleep(2 * hold_time(target)).await;
    held.iter().map(Vec::len).sum()
}

/// Opens connections to each member, sends `data` on each connection and keeps them all open. Returns
/// how many connections could be opened.
pub async fn hold_connections(
    target: &Target,
    connections_per_member: usize,
    data: Bytes,
) -> usize {
    let mut clients = JoinSet::new();
    for port in ports(target, connections_per_member) {
        let data = data.clone();
        clients.spawn(async move {
            let mut stream = dial(port).await.ok()?;
            // The member may stop reading because of a limit. Keep the connection open anyway.
            let _ = timeout(HOLD, stream.write_all(&data)).await;
            Some(stream)
        });
    }
    let held = clients.join_all().await;
    sleep(hold_time(target)).await;
    held.iter().flatten().count()
}

/// Sends complete requests for a while. `max_requests` is the limit for each client. `body` gets the number
/// of a request and builds its body. Returns how many requests were sent.
pub async fn repeat(
    target: &Target,
    clients_per_member: usize,
    max_requests: usize,
    endpoint: Endpoint,
    body: impl Fn(usize) -> Bytes + Send + Sync + 'static,
) -> usize {
    let deadline = Instant::now() + hold_time(target);
    let body = Arc::new(body);
    let mut clients = JoinSet::new();
    for (number, port) in ports(target, clients_per_member).into_iter().enumerate() {
        let (Endpoint { path, headers }, body) = (endpoint.clone(), Arc::clone(&body));
        clients.spawn(async move {
            let (mut open_connection, mut sent) = (None, 0);
            while sent < max_requests && Instant::now() < deadline {
                let client = match open_connection.take() {
                    Some(client) => client,
                    None => match Http2::connect(port).await {
                        Ok(client) => client,
                        Err(_) => continue,
                    },
                };
                let content = body(number * max_requests + sent);
                let Ok(stream) = client.post(&path, headers, content, true).await else {
                    continue;
                };
                sent += 1;
                if let Ok(Ok(_)) = timeout(RESPONSE_TIMEOUT, stream.response).await {
                    open_connection = Some(client);
                }
            }
            sent
        });
    }
    clients.join_all().await.into_iter().sum()
}

/// The client ports of the members, with one entry for each client.
fn ports(target: &Target, clients_per_member: usize) -> Vec<u16> {
    target.ports.repeat(clients_per_member)
}
