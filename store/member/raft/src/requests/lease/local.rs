//! Handles lease requests on this member, if it leads. Each one is confirmed like a linearizable read. Otherwise the member
//! could renew a lease that a later leader has revoked, or deny one whose grant a faster follower has applied.

use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_ids::StoreId;
use mainstay_lease::{Leases, Renewal};
use mainstay_proto::peer;
use mainstay_threads::Work;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::leadership::{Leadership, committed_index};
use crate::peer::pace::Pace;
use crate::process::planted::PlantedFault;
use crate::requests::read_index::ReadIndex;
use crate::storage::state_machine::Raft;

/// How long a request waits for committed entries to be applied. After that, the member responds "not leading".
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// A quorum that has answered within this time would probably answer again.
const RECENT: Duration = Duration::from_millis(200);

pub struct LocalLeases {
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
    pub read_index: Arc<ReadIndex>,
    pub applied_state: AppliedState,
    pub pace: Pace,
    /// Locked while the leases are listed. Each list request holds the lock of the lease timers for a
    /// while, and the consensus thread must not wait behind many such requests.
    pub list_lock: Arc<Mutex<()>>,
}

impl LocalLeases {
    /// A time to live is 0 if the lease does not exist, and -1 if it has expired and is about to be revoked.
    pub async fn renew(&self, request: &peer::LeaseRenewRequest) -> peer::LeaseRenewResponse {
        // A lease must not expire while its renewal waits for the quorum.
        let response = match self.renew_now(request) {
            Some(early) if early.ttl > 0 && PlantedFault::RenewWithoutQuorum.is_planted() => {
                Some(early)
            }
            Some(_) if self.confirm().await => self.renew_now(request),
            _ => None,
        };
        response.unwrap_or_default()
    }

    /// Whether a renewal would probably succeed. A healthy leader knows that without a further round.
    pub(super) async fn could_renew(&self) -> bool {
        if !self.leadership.confirmed_within(RECENT) {
            return self.confirm().await;
        }
        self.can_answer()
            && self
                .wait_until_applied(committed_index(&self.raft).unwrap_or(0))
                .await
    }

    /// Returns the remaining seconds (-1 if there is no such lease) and the granted seconds.
    pub async fn ttl(&self, store: StoreId, id: i64) -> peer::LeaseTtlResponse {
        if !self.confirm().await {
            return peer::LeaseTtlResponse::default();
        }
        let times = self
            .leases(store)
            .and_then(|leases| leases.timers().times(id));
        let (ttl, granted_ttl) = times.unwrap_or((-1, 0));
        peer::LeaseTtlResponse {
            leading: true,
            ttl,
            granted_ttl,
        }
    }

    /// Returns the lease ids, ordered by remaining time.
    pub async fn list(&self, store: StoreId) -> peer::LeaseListResponse {
        if !self.confirm().await {
            return peer::LeaseListResponse::default();
        }
        // Sorting a million leases would block this thread for almost a second.
        let leases = self.leases(store);
        let guard = self.list_lock.clone().lock_owned().await;
        let sorted = Work::Compute.spawn(move || {
            let _guard = guard;
            leases.map_or_else(Vec::new, |leases| leases.timers().ids_by_remaining())
        });
        match sorted.await {
            Ok(ids) => peer::LeaseListResponse { leading: true, ids },
            Err(_) => peer::LeaseListResponse::default(),
        }
    }

    /// True if this member leads, and has applied all that any leader had committed before this call.
    async fn confirm(&self) -> bool {
        match self.read_index.index_as_leader().await {
            Some(index) => self.wait_until_applied(index).await && self.can_answer(),
            None => false,
        }
    }

    fn can_answer(&self) -> bool {
        self.answering_term().is_some()
    }

    /// The term in which this member leads, once it has applied an entry of that term, and therefore everything
    /// that was committed under earlier leaders.
    pub(super) fn answering_term(&self) -> Option<u64> {
        let term = self.leadership.leading_term()?;
        let state = &self.applied_state;
        let has_promoted = || state.default_tenant().leases.timers().is_leading();
        (state.applied_term() == term && has_promoted()).then_some(term)
    }

    /// `None` if the store does not exist. The leases of all stores begin to lead under the lock that this call takes.
    fn leases(&self, store: StoreId) -> Option<Leases> {
        Some(self.applied_state.tenants().get(store)?.leases.clone())
    }

    fn renew_now(&self, request: &peer::LeaseRenewRequest) -> Option<peer::LeaseRenewResponse> {
        self.answering_term()?;
        let tenant = self
            .applied_state
            .tenants()
            .get(StoreId(request.store))
            .cloned();
        // The member that asks ends the stream when it has applied the same.
        if tenant.as_ref().is_some_and(|tenant| tenant.is_standby()) {
            return None;
        }
        let renew = |id: &i64| match tenant
            .as_ref()
            .map(|tenant| tenant.leases.timers().renew(*id))
        {
            Some(Renewal::Renewed(ttl)) => Some(ttl),
            Some(Renewal::Unknown) | None => Some(0),
            // Expired but not revoked yet: the caller waits for the revocation, as in etcd.
            Some(Renewal::Expired) => Some(-1),
            Some(Renewal::NotLeader) => None,
        };
        Some(peer::LeaseRenewResponse {
            leading: true,
            ttl: renew(&request.id)?,
            more_ttls: request.more_ids.iter().map_while(renew).collect(),
        })
    }

    /// Returns false on a timeout.
    async fn wait_until_applied(&self, index: u64) -> bool {
        let applied = self.applied_state.wait_applied(index);
        timeout(self.pace.stretch(CATCH_UP_TIMEOUT), applied)
            .await
            .is_ok()
    }
}
