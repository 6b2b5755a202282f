//! Bounds the work that the writes of a store have in the log.
//!
//! A store has [`STORE_WRITE_PERMITS`] on each member. A write takes more of them the more it costs, and keeps them until it
//! is applied. A write whose estimate exceeds the allowance of the store is refused.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use mainstay_admission::limits::{
    STORE_ALLOWANCE_MIN, STORE_WRITE_PERMIT_BYTES, STORE_WRITE_PERMITS,
};
use mainstay_admission::{Payer, Permit, Turns, limit};
use mainstay_apply::{Outcome, Shape, Tenant};
use mainstay_auth::{Caller, Registry};
use mainstay_mvcc::work;
use mainstay_proto::entry::command::Body;
use mainstay_raft::WriteError;
use mainstay_threads::client_task;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::Context;
use crate::error::Error;
use crate::outcome::CallWrites;

/// With more costly steps, a write is estimated only after the earlier writes are applied, because these could add keys.
const COSTLY_STEPS_BESIDE_OTHERS: usize = 16;
/// kube-apiserver puts this key before each compaction.
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// The bytes that apply needs for each unit of work of a write.
const MEMORY_PER_WORK: u64 = 3;
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// No real hash of a password is longer.
const PASSWORD_HASH_BYTES: usize = 256;

/// How a write takes its turn.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// Its length shows its work.
    Plain,
    /// Its response needs reads that its length does not show.
    Reading,
    /// Its work depends on the stored keys, and is estimated first.
    Costly,
    /// It changes users or roles, or is too costly to be estimated beside other writes.
    Exclusive,
}

impl Class {
    fn of(body: &Body, shape: Shape, tenant: &Tenant) -> Class {
        let reads_little = || matches!(body, Body::Txn(txn) if tenant.txn_reads_little(txn));
        match shape.costly_steps {
            _ if changes_users(body) => Class::Exclusive,
            0 if shape.has_hidden_reads && !reads_little() => Class::Reading,
            0 => Class::Plain,
            1..=COSTLY_STEPS_BESIDE_OTHERS => Class::Costly,
            _ => Class::Exclusive,
        }
    }
}

impl Context {
    /// The most work of one request.
    pub(super) fn allowance(&self) -> u64 {
        (limit(self.tenant.settings().memory_bytes) as u64 / 4).max(STORE_ALLOWANCE_MIN)
    }

    pub(super) async fn propose_in_turn(
        &self,
        turns: Turns<'_>,
        writes: &CallWrites,
        caller: Caller,
        body: Body,
    ) -> Result<Outcome, Status> {
        let (body, deadline) = (Arc::new(body), self.deadline());
        let permit = self.admit_write(turns, &caller, &body, deadline).await?;
        self.check_memory(&body)?;
        let (node, store, body) = (
            self.node.clone(),
            self.tenant.id,
            Arc::unwrap_or_clone(body),
        );
        let (waits, abandoned) = oneshot::channel();
        let outcome = Box::pin(async move {
            let _permit = permit;
            let abandoned = abandoned.map(drop);
            node.propose_until(store, caller, body, deadline, abandoned)
                .await
        });
        let proposal = Proposal(Some((waits, outcome)));
        Ok(writes.track(proposal).await.map_err(Error::from)?)
    }

    async fn admit_write(
        &self,
        turns: Turns<'_>,
        caller: &Caller,
        body: &Arc<Body>,
        deadline: Instant,
    ) -> Result<Permit, Status> {
        let owner = self.budget.owner;
        if matches!(**body, Body::Compact(_)) {
            // A compaction frees space, so it waits only for the previous one.
            let turn = self.pools.compactions.take(owner, 1);
            return Ok(turns.until(deadline, turn).await.map_err(Error::from)?);
        }
        if matches!(**body, Body::Put(_) | Body::Txn(_)) && self.is_removal_behind() {
            let _waiting = turns
                .count_waiting(body.encoded_len())
                .map_err(Error::from)?;
            turns
                .until(deadline, self.wait_for_removal())
                .await
                .map_err(Error::from)?;
        }
        let checks_leases = self.logins.registry().check_root(caller).is_err();
        let (shape, bytes) = (Shape::of(body, checks_leases), body.encoded_len());
        let of_text =
            1 + work::of_writes(shape.steps as u64, bytes as u64) / STORE_WRITE_PERMIT_BYTES;
        let class = Class::of(body, shape, &self.tenant);
        let is_in_debt = turns.is_in_debt();
        let mut count = match (class, is_in_debt) {
            (Class::Exclusive, _) | (_, true) => STORE_WRITE_PERMITS,
            _ => permits(of_text),
        };
        if let (Class::Plain, _) | (Class::Reading, false) = (class, is_in_debt)
            && let Some(permit) = self.pools.writes.take(owner, count).now_or_never()
        {
            return Ok(permit);
        }
        let _waiting = turns.count_waiting(bytes).map_err(Error::from)?;
        loop {
            let turn = self.take_writes(turns, count, class);
            let mut permit = turns.until(deadline, turn).await.map_err(Error::from)?;
            if shape.costly_steps == 0 {
                return Ok(permit);
            }
            self.barrier_before_write().await?;
            self.ensure_not_standby()?;
            let work = self.estimate(body.clone(), shape, checks_leases).await?;
            count = count.max(permits(
                of_text + work / (self.allowance() / STORE_WRITE_PERMITS as u64),
            ));
            if permit.try_resize(count) {
                return Ok(permit);
            }
        }
    }

    async fn take_writes(&self, turns: Turns<'_>, count: usize, class: Class) -> Permit {
        let take = || self.pools.writes.take(self.budget.owner, count);
        loop {
            if class != Class::Plain {
                self.wait_for_work(0).await;
            }
            if let Some(permit) = take().now_or_never() {
                return permit;
            }
            let permit = take().await;
            // The writes that were ahead in the queue may have caused a debt.
            if class == Class::Plain || !turns.is_in_debt() {
                return permit;
            }
        }
    }

    /// At the quota of the cluster, the compacted records of one store would stop the writes of all.
    fn is_removal_behind(&self) -> bool {
        let backlog = self.store().own_removal_backlog();
        backlog.compactions > 1 && backlog.bytes > limit(self.tenant.settings().quota_bytes) as u64
    }

    async fn wait_for_removal(&self) {
        while self.is_removal_behind() {
            sleep(REMOVAL_CHECK_INTERVAL).await;
        }
    }

    /// Fails if the work is above the allowance. Plain deletes and revokes are never refused, because they free space, and a
    /// key dies only once.
    async fn estimate(
        &self,
        body: Arc<Body>,
        shape: Shape,
        checks_leases: bool,
    ) -> Result<u64, Status> {
        let (tenant, allowance) = (self.tenant.clone(), self.allowance());
        let is_exempt = matches!(*body, Body::DeleteRange(_) | Body::LeaseRevoke(_));
        // Other members can add keys after the estimate, and each costly step would multiply them.
        let steps_max =
            (2 * self.limits.txn_ops).saturating_mul((allowance / STORE_ALLOWANCE_MIN) as usize);
        if shape.costly_steps > steps_max {
            return Err(Error::TooMuchWork.into());
        }
        let estimate = move |_: &_| Ok(tenant.estimate(&body, checks_leases, allowance));
        match self.scan_for(Payer::Work, estimate).await? {
            work if work > allowance && !is_exempt => Err(Error::TooMuchWork.into()),
            work => Ok(work),
        }
    }

    /// The most work of the writes of one revision.
    pub fn write_work_max(&self) -> u64 {
        self.response_limits.bytes_max() as u64 / MEMORY_PER_WORK
    }

    /// The default store has no allowance. But apply keeps all writes of a txn in memory, on every member and at every replay.
    pub(super) async fn check_txn_fits(&self, body: Body) -> Result<Body, Status> {
        let (tenant, work_max) = (self.tenant.clone(), self.write_work_max());
        let check = move |_: &_| match tenant.estimate_writes(&body, work_max) > work_max {
            true => Err(Error::TxnTooLarge.into()),
            false => Ok(body),
        };
        self.scan_for(Payer::Work, check).await
    }

    /// Applies the allowance to the compares of a txn that only reads.
    pub async fn check_allowance(&self, body: impl FnOnce() -> Body) -> Result<(), Status> {
        let Some(body) = self.share.as_ref().map(|_| body()) else {
            return Ok(());
        };
        let shape = Shape::of(&body, false);
        if shape.costly_steps > 0 {
            self.wait_for_work(0).await;
            self.estimate(Arc::new(body), shape, false).await?;
        }
        Ok(())
    }

    /// A store above its memory can still write its existing keys, delete and compact.
    fn check_memory(&self, body: &Body) -> Result<(), Error> {
        let (tenant, registry) = (&self.tenant, self.logins.registry());
        let grows = || match body {
            Body::LeaseGrant(_)
            | Body::UserAdd(_)
            | Body::RoleAdd(_)
            | Body::UserGrantRole(_)
            | Body::RoleGrantPermission(_) => true,
            Body::UserChangePassword(change) => change.password_hash.len() > PASSWORD_HASH_BYTES,
            _ => tenant.may_create(body, |key| key != COMPACTION_KEY),
        };
        let exceeds = |added: u64| {
            added + registry.key_set_bytes() > limit(tenant.settings().memory_bytes) as u64
        };
        match (tenant.is_over_memory() && grows())
            || added_key_set_bytes(&registry, body).is_some_and(exceeds)
        {
            true => Err(Error::StoreMemoryExceeded),
            false => Ok(()),
        }
    }
}

fn permits(wanted: u64) -> usize {
    wanted.min(STORE_WRITE_PERMITS as u64) as usize
}

fn changes_users(body: &Body) -> bool {
    !matches!(
        body,
        Body::Put(_)
            | Body::DeleteRange(_)
            | Body::Txn(_)
            | Body::LeaseGrant(_)
            | Body::LeaseRevoke(_)
            | Body::Alarm(_)
    )
}

fn added_key_set_bytes(registry: &Registry, body: &Body) -> Option<u64> {
    match body {
        Body::UserGrantRole(grant) => Some(registry.bytes_of_holder(&grant.role)),
        Body::RoleGrantPermission(grant) => {
            Some(registry.bytes_of_permission(&grant.name, grant.perm.as_ref()?))
        }
        _ => None,
    }
}

type PendingOutcome = BoxFuture<'static, Result<Outcome, WriteError>>;

/// If it is dropped, its command is not sent any more. One that was sent keeps its permit until it is applied. Otherwise a
/// client that cancels its writes would have any number of them in the log.
struct Proposal(Option<(oneshot::Sender<()>, PendingOutcome)>);

impl Future for Proposal {
    type Output = Result<Outcome, WriteError>;

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        let polled = self
            .0
            .as_mut()
            .map_or(std::task::Poll::Pending, |(_, outcome)| {
                outcome.poll_unpin(cx)
            });
        self.0.take_if(|_| polled.is_ready());
        polled
    }
}

impl Drop for Proposal {
    fn drop(&mut self) {
        if let Some(((waits, mut outcome), runtime)) = self
            .0
            .take()
            .zip(tokio::runtime::Handle::try_current().ok())
        {
            drop(waits);
            if outcome.as_mut().now_or_never().is_none() {
                runtime.spawn(async move { drop(client_task(pin!(outcome)).await) });
            }
        }
    }
}
