//! Lease requests, which only the leader can answer, and the revocation of expired leases by the
//! leader.

mod groups;
pub mod local;

use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::{AppliedState, Tenant};
use mainstay_ids::StoreId;
use mainstay_proto::entry::{self, command::Body};
use mainstay_proto::peer;
use mainstay_threads::run_in_own_task;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use self::groups::Groups;
use crate::member_lists::Members;
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use crate::requests::lease::local::LocalLeases;
use crate::requests::propose::Proposer;

/// How often the leader checks for expired leases (etcd: 500 ms).
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of leases to revoke in one check. With `EXPIRY_INTERVAL`, this is ten thousand per second.
const REVOKES_MAX: usize = 1000;
/// Pause before another request to the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Timeout of one request to the leader, which asks a quorum.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum concurrent lease requests from this member to the leader. Each request needs some microseconds
/// on the consensus threads of both members. So, at this limit, the requests delay a heartbeat by a few
/// milliseconds.
pub const FORWARDS_MAX: usize = 512;
const RENEWALS_PER_CALL: usize = 32;

/// A request with so many renewals counts as this number of requests.
pub fn calls_of_renewals(count: usize) -> usize {
    count.div_ceil(RENEWALS_PER_CALL).min(FORWARDS_MAX)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    #[error("no leader answered the lease request")]
    NoLeader,
}

/// Sends lease requests to the leader, which may be this member.
#[derive(Clone)]
pub struct LeaseCalls {
    pub local: Arc<LocalLeases>,
    pub members: Arc<Members>,
    pub peers: Arc<Peers>,
    /// Has [`FORWARDS_MAX`] permits.
    pub forwards: Arc<Semaphore>,
    pub groups: Groups,
}

impl LeaseCalls {
    /// See [`crate::Node::lease_renew`].
    pub async fn renew(
        &self,
        store: StoreId,
        ids: &[i64],
        deadline: Instant,
    ) -> Result<Vec<i64>, LeaseError> {
        if let [id] = ids
            && let Some(ttl) = self.renew_in_group(store, *id).await
        {
            return Ok(vec![ttl]);
        }
        loop {
            let answered = self.try_renew(store, ids).await.into_iter();
            let ttls = Vec::from_iter(answered.take_while(|ttl| *ttl >= 0));
            if !ttls.is_empty() || ids.is_empty() {
                return Ok(ttls);
            }
            if Instant::now() >= deadline {
                return Err(LeaseError::NoLeader);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The times to live of the first leases, as in [`LocalLeases::renew`]. Empty if no leader has answered.
    async fn try_renew(&self, store: StoreId, ids: &[i64]) -> Vec<i64> {
        let Some((id, more_ids)) = ids.split_first() else {
            return Vec::new();
        };
        let request = peer::LeaseRenewRequest {
            id: *id,
            store: store.0,
            more_ids: more_ids.to_vec(),
        };
        let mut response = self.local.renew(&request).await;
        if !response.leading {
            let calls = calls_of_renewals(ids.len()) as u32;
            response = self
                .ask_leader(MessageKind::LeaseRenew, calls, request)
                .await;
        }
        match response.leading {
            true => std::iter::once(response.ttl)
                .chain(response.more_ttls)
                .collect(),
            false => Vec::new(),
        }
    }

    /// Returns the remaining seconds (-1 if there is no such lease) and the granted seconds.
    pub async fn ttl(
        &self,
        store: StoreId,
        id: i64,
        deadline: Instant,
    ) -> Result<(i64, i64), LeaseError> {
        loop {
            let local = self.local.ttl(store, id).await;
            let response = if local.leading {
                local
            } else {
                self.ask_leader(
                    MessageKind::LeaseTtl,
                    1,
                    peer::LeaseTtlRequest { id, store: store.0 },
                )
                .await
            };
            match response {
                response if response.leading => return Ok((response.ttl, response.granted_ttl)),
                _ if Instant::now() >= deadline => return Err(LeaseError::NoLeader),
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Returns the lease ids, ordered by remaining time.
    pub async fn list(&self, store: StoreId, deadline: Instant) -> Result<Vec<i64>, LeaseError> {
        loop {
            let local = self.local.list(store).await;
            let response = if local.leading {
                local
            } else {
                self.ask_leader(
                    MessageKind::LeaseList,
                    1,
                    peer::LeaseListRequest { store: store.0 },
                )
                .await
            };
            match response {
                response if response.leading => return Ok(response.ids),
                _ if Instant::now() >= deadline => return Err(LeaseError::NoLeader),
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Returns the leader's response, or an empty one, which means "not leading".
    async fn ask_leader<A: prost::Message + Default + 'static>(
        &self,
        kind: MessageKind,
        calls: u32,
        request: impl prost::Message + 'static,
    ) -> A {
        let leadership = self.local.leadership.clone();
        let Some(leader) = leadership.known_leader() else {
            return A::default();
        };
        let Some(node) = self.members.peer(leader.id) else {
            return A::default();
        };
        if leader.id == self.members.own_id() {
            return A::default();
        }
        let client = self.peers.client(leader.id, &node);
        let permit = self.forwards.clone().acquire_many_owned(calls);
        let response = run_in_own_task(async move {
            let _permit = timeout(REQUEST_TIMEOUT, permit).await.ok()?.ok()?;
            let leader_lost = leadership.wait_until_changed(leader);
            let response = client.call_until(kind, &request, REQUEST_TIMEOUT, leader_lost);
            response.await.ok()
        });
        response.await.ok().flatten().unwrap_or_default()
    }
}

/// Revokes expired leases while this member leads. The log entry of each revocation contains the leader's term.
/// So if a leader was suspended and replaced, it revokes nothing when it runs again (etcd issue 15247).
pub async fn revoke_expired(local: Arc<LocalLeases>, proposer: Arc<Proposer>) {
    loop {
        local.leadership.tick_while_leading(EXPIRY_INTERVAL).await;
        let Some(term) = local.answering_term() else {
            continue;
        };
        let revokes = revokes(&local.applied_state, term);
        if !revokes.is_empty() {
            proposer.propose_as_leader(term, revokes).await;
        }
    }
}

/// Lets the time of the leases run while a renewal would succeed. Otherwise an outage that ends without an election, or a
/// long apply, would take the locks from their holders.
pub async fn run_time(local: Arc<LocalLeases>, election_timeout: Duration) {
    // A renewal may take as long as the slowest round trip that still counts as healthy.
    let span = EXPIRY_INTERVAL + election_timeout / 2;
    loop {
        if local.could_renew().await {
            local.applied_state.run_leases_for(span);
        }
        local.leadership.tick_while_leading(EXPIRY_INTERVAL).await;
    }
}

/// The stores with expired leases share [`REVOKES_MAX`], so that none waits for another.
fn revokes(applied_state: &AppliedState, term: u64) -> Vec<(StoreId, Body)> {
    let tenants = applied_state.tenants();
    let is_due = |tenant: &&Arc<Tenant>| {
        !tenant.is_standby() && tenant.leases.timers().has_due() && !tenant.is_loading()
    };
    let due: Vec<_> = tenants.all().filter(is_due).collect();
    let share = REVOKES_MAX.div_ceil(due.len().max(1));
    let mut revokes = Vec::new();
    for tenant in due {
        for id in tenant.leases.expired(share) {
            let revoke = entry::LeaseRevoke {
                id,
                expired_in_term: term,
            };
            revokes.push((tenant.id, Body::LeaseRevoke(revoke)));
        }
    }
    revokes
}
