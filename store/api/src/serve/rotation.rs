//! Takes a standby out of the rotation of a client that lists both clusters and has a password.
//!
//! etcd's Go client logs in before each stream, and sends each call to its next endpoint. The login always ends at the source,
//! so the stream would always come to the standby. The standby therefore closes such a connection, and lets the next one wait.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use http::Request;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::context::{Context, STORE_HEADER};
use crate::rights::{self, InStandby, RpcKind};

/// The client connects again at once.
const RETURN_TIME: Duration = Duration::from_secs(1);
/// The client tries a stream twice a second, and up to five members must be out at the same time.
const HOLD_TIME: Duration = Duration::from_secs(3);
const CLIENTS_MAX: usize = 1024;

/// The id of the store, and the address.
type Client = (u64, Option<IpAddr>);

#[derive(Default)]
pub struct SentAway(Mutex<VecDeque<(Client, Instant)>>);

pub fn must_leave<B>(context: &Context, request: &Request<B>) -> bool {
    let headers = request.headers();
    let is_closed_stream =
        |rpc: &rights::Rpc| rpc.standby == InStandby::Closed && rpc.kind != RpcKind::Unary;
    context.tenant.is_standby()
        && headers.contains_key("token")
        && !headers.contains_key(STORE_HEADER)
        && rights::find(request.uri().path()).is_some_and(is_closed_stream)
}

impl SentAway {
    pub fn add(&self, context: &Context, address: Option<IpAddr>) {
        let mut clients = self.0.lock();
        clients.truncate(CLIENTS_MAX - 1);
        clients.push_front(((context.tenant.id, address), Instant::now()));
    }

    fn take(&self, client: Client) -> bool {
        let mut clients = self.0.lock();
        clients.retain(|(_, since)| since.elapsed() < RETURN_TIME);
        let found = clients.iter().position(|(known, _)| *known == client);
        found.and_then(|index| clients.remove(index)).is_some()
    }

    /// Call this before the first byte of HTTP/2. The wait ends when the standby opens.
    pub async fn hold(&self, context: &Context, address: Option<IpAddr>) {
        if context.tenant.is_standby() && self.take((context.tenant.id, address)) {
            let opened = context
                .applied_state
                .wait_for_tenants(|_| !context.tenant.is_standby());
            timeout(HOLD_TIME, opened).await.unwrap_or_default();
        }
    }
}
