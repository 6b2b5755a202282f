//! A client that grants a lease, attaches a key to it, renews it for a while, and then revokes it or
//! lets it expire.

use std::time::Duration;

use mainstay_model::{Body, Outcome, Request};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{sync::watch, time::Instant};

use crate::{client::Client, load::SharedLeases};

/// The longest time to live, in seconds. If the leader is paused for longer, all leases expire or get
/// renewed by another leader.
pub const MAX_TTL: i64 = 4;

const MIN_TTL: i64 = 2;

/// Uses one lease after the other until `stop` is true.
pub async fn run(mut client: Client, seed: u64, leases: SharedLeases, stop: watch::Receiver<bool>) {
    let mut random = StdRng::seed_from_u64(seed ^ (u64::from(client.id) << 40));
    let mut sequence = 0;
    while !*stop.borrow() {
        sequence += 1;
        let id = i64::from(client.id) * 1_000_000 + sequence;
        let ttl = random.random_range(MIN_TTL..=MAX_TTL);
        let grant_outcome = client.call(Request::LeaseGrant { id, ttl }).await;
        if !matches!(grant_outcome, Outcome::Ok(_)) {
            continue;
        }
        let key = format!("l{}", random.random_range(0..6));
        let value = format!("c{}-{sequence}", client.id);
        let put = Request::put_with_lease(&key, &value, id);
        client.call(put).await;
        leases.add(id);
        let renewal_time = Duration::from_millis(random.random_range(0..8000));
        let alive = renew(&mut client, id, ttl, Instant::now() + renewal_time, &stop).await;
        if alive && random.random_bool(0.4) {
            client.call(Request::LeaseRevoke { id }).await;
        }
    }
}

/// Renews the lease until `deadline`, at intervals of a third of its time to live. Returns false if
/// the lease has expired.
async fn renew(
    client: &mut Client,
    id: i64,
    ttl: i64,
    deadline: Instant,
    stop: &watch::Receiver<bool>,
) -> bool {
    let interval = Duration::from_millis(ttl.unsigned_abs() * 1000 / 3);
    while Instant::now() < deadline && !*stop.borrow() {
        let outcome = client.call(Request::LeaseKeepAlive { id }).await;
        if let Outcome::Ok(response) = &outcome
            && response.body == (Body::LeaseKeepAlive { ttl: 0 })
        {
            return false;
        }
        tokio::time::sleep(interval).await;
    }
    true
}
