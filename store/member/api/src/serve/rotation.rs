//! A standby holds no client. It closes a connection soon after a refusal, because a load balancer may have moved.
//!
//! A client that lists both clusters and has a password needs more. etcd's Go client logs in before each stream, and sends each call to its next endpoint. The login always ends at the source,
//! so the stream would always come to the standby. The standby therefore closes such a connection, and lets the next one wait.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use http::Request;
use mainstay_ids::StoreId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::context::{Context, STORE_HEADER};
use crate::error::Error;
use crate::rights::{self, InStandby, RpcKind};

/// The client connects again at once.
const RETURN_TIME: Duration = Duration::from_secs(1);
/// The client tries a stream about once a second, and up to five members must be out at the same time.
const HOLD_TIME: Duration = Duration::from_secs(6);
/// etcd's client repeats a refused call for 2.5 s.
const STAY_TIME: Duration = Duration::from_secs(1);
/// Clients that list both clusters return each time, with a TLS handshake.
const CLOSE_INTERVAL: Duration = Duration::from_millis(5);
const CLIENTS_MAX: usize = 1024;

/// The id of the store, and the address.
type Client = (StoreId, Option<IpAddr>);

#[derive(Default)]
pub struct SentAway {
    clients: Mutex<VecDeque<(Client, Instant)>>,
    /// For each store, when it may close its next connection.
    next_closes: Mutex<HashMap<StoreId, Instant>>,
}

/// What a standby has refused on one connection.
#[derive(Default)]
pub struct Refusals {
    any: Notify,
    stream_with_token: Notify,
}

fn is_closed(context: &Context) -> bool {
    context.refusal() == Some(Error::Standby)
}

impl Refusals {
    pub fn note<B>(&self, context: &Context, request: &Request<B>) {
        if !is_closed(context) || request.headers().contains_key(STORE_HEADER) {
            return;
        }
        match rights::find(request.uri().path()) {
            Some(rpc) if rpc.standby != InStandby::Closed => {}
            Some(rpc) if rpc.kind != RpcKind::Unary && request.headers().contains_key("token") => {
                self.stream_with_token.notify_one()
            }
            None if !request.uri().path().starts_with("/v3") => {}
            _ => self.any.notify_one(),
        }
    }
}

impl SentAway {
    /// Returns when the connection must close.
    pub async fn until_due(&self, refusals: &Refusals, context: &Context, address: Option<IpAddr>) {
        let after_stay = async {
            loop {
                refusals.any.notified().await;
                sleep(STAY_TIME).await;
                sleep_until(self.next_close(context.tenant.id)).await;
                if is_closed(context) {
                    return;
                }
            }
        };
        tokio::select! {
            () = refusals.stream_with_token.notified() => self.add(context, address),
            () = after_stay => {}
        }
    }

    fn next_close(&self, store: StoreId) -> Instant {
        let mut closes = self.next_closes.lock();
        let now = Instant::now();
        closes.retain(|_, next| *next > now);
        let own = closes.get(&store).copied().unwrap_or(now);
        closes.insert(store, own + CLOSE_INTERVAL);
        own
    }

    fn add(&self, context: &Context, address: Option<IpAddr>) {
        let mut clients = self.clients.lock();
        clients.truncate(CLIENTS_MAX - 1);
        clients.push_front(((context.tenant.id, address), Instant::now()));
    }

    fn take(&self, client: Client) -> bool {
        let mut clients = self.clients.lock();
        clients.retain(|(_, since)| since.elapsed() < RETURN_TIME);
        let found = clients.iter().position(|(known, _)| *known == client);
        found.and_then(|index| clients.remove(index)).is_some()
    }

    /// Call this before the first byte of HTTP/2. The wait ends when the standby opens.
    pub async fn hold(&self, context: &Context, address: Option<IpAddr>) {
        if is_closed(context) && self.take((context.tenant.id, address)) {
            let opened = context
                .applied_state
                .wait_for_tenants(|_| !is_closed(context));
            timeout(HOLD_TIME, opened).await.unwrap_or_default();
        }
    }
}
