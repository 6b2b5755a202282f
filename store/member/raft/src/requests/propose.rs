//! Brings a request from any member into the leader's log.
//!
//! The member that received the request waits until it has applied the entry itself, even if another
//! member is the leader. A command is sent again only if it was not appended, or its term has ended without it. So it is
//! never applied twice. A command whose caller has its answer, or has left, is not sent any more.
//!
//! [`Proposer::propose`] runs on the thread of the request and puts the request into a queue. The consensus
//! thread takes it from there. A follower forwards commands to the leader in batches, one batch per frame.

mod leading;
pub mod leaving;
mod lone_forward;
mod proposal_state;
mod room;
mod sending;
#[cfg(test)]
mod tests;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::FusedFuture;
use mainstay_apply::{AppliedState, ApplyError, Outcome, Reply, Waiters};
use mainstay_auth::Caller;
use mainstay_ids::{MemberId, StoreId};
use mainstay_proto::admin::ReplayRequest;
use mainstay_proto::entry::command::Body;
use mainstay_threads::Queue;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, sleep_until};

use self::proposal_state::{End, ProposalState, Stage};
use super::write_error::{Doubt, Refusal, WriteError};
use crate::health::Health;
use crate::leadership::Leadership;
use crate::member_lists::Members;
use crate::peer::peers::Peers;
use crate::process::planted::PlantedFault;
use crate::process::random;
use crate::replication::admission::Admission;
use crate::storage::raft_budget::RaftBudget;
use crate::storage::state_machine::Raft;

/// Maximum concurrent frames to the leader. With only one, the member would idle during each round trip.
const FORWARDS_MAX: usize = 4;
/// How often a waiting request checks whether it can still succeed.
const STATE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Size of the header that etcd adds to a request in its log. We add it too when we check the size of
/// a request, so that the limit is exactly that of etcd.
const ETCD_HEADER_BYTES: usize = 14;
/// The rows of a restore may be this much larger than a request: they come in groups, and each has more than its value.
const RESTORE_EXTRA_BYTES: usize = 512 << 10;

/// Maximum requests whose entry this member has not applied yet. More are refused ("too many requests"). etcd allows 5,000
/// entries between commit and apply. The API counts their memory.
pub const WAITING_REQUESTS_MAX: usize = 20_000;

pub struct Proposer {
    own_id: MemberId,
    request_bytes_max: usize,
    quota_bytes: i64,
    raft: Raft,
    leadership: Arc<Leadership>,
    health: Arc<Health>,
    admission: Arc<Admission>,
    members: Arc<Members>,
    peers: Arc<Peers>,
    waiters: Waiters,
    applied_state: AppliedState,
    queue: Queue<ProposalState>,
    forwards: Arc<Semaphore>,
    budget: RaftBudget,
    next_request: AtomicU64,
    waiting: Semaphore,
    /// Number of requests that failed or timed out.
    failed: AtomicU64,
    removal_announced: Mutex<Option<Instant>>,
}

/// What a proposer needs.
pub struct Parts {
    pub own_id: MemberId,
    pub request_bytes_max: usize,
    pub quota_bytes: i64,
    pub raft: Raft,
    pub leadership: Arc<Leadership>,
    pub health: Arc<Health>,
    pub admission: Arc<Admission>,
    pub members: Arc<Members>,
    pub peers: Arc<Peers>,
    pub waiters: Waiters,
    pub applied_state: AppliedState,
}

impl Proposer {
    pub fn new(parts: Parts) -> Proposer {
        Proposer {
            own_id: parts.own_id,
            request_bytes_max: parts.request_bytes_max,
            quota_bytes: parts.quota_bytes,
            raft: parts.raft,
            leadership: parts.leadership,
            health: parts.health,
            budget: RaftBudget::new(parts.admission.memory.clone()),
            admission: parts.admission,
            members: parts.members,
            peers: parts.peers,
            waiters: parts.waiters,
            applied_state: parts.applied_state,
            queue: Queue::default(),
            forwards: Arc::new(Semaphore::new(FORWARDS_MAX)),
            // Random, because entries from before a restart may still be applied and must not match
            // a new waiter.
            next_request: AtomicU64::new(random::number()),
            waiting: Semaphore::new(WAITING_REQUESTS_MAX),
            failed: AtomicU64::new(0),
            removal_announced: Mutex::default(),
        }
    }

    pub fn waiting_requests(&self) -> usize {
        WAITING_REQUESTS_MAX - self.waiting.available_permits()
    }

    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// See [`crate::Node::propose_until`].
    pub async fn propose(
        &self,
        store: StoreId,
        caller: Caller,
        body: Body,
        deadline: Instant,
        abandoned: impl Future<Output = ()>,
    ) -> Result<Outcome, WriteError> {
        let bytes_max = match body {
            Body::StoreChange(_) => self.request_bytes_max.saturating_add(RESTORE_EXTRA_BYTES),
            Body::Replay(_) => ReplayRequest::BYTES_MAX,
            _ => self.request_bytes_max,
        };
        if body.encoded_len() + ETCD_HEADER_BYTES > bytes_max {
            return Err(Refusal::TooLarge.into());
        }
        if self.health.is_disk_hung() {
            self.failed.fetch_add(1, Ordering::Relaxed);
            return Err(Refusal::NoLeader.into());
        }
        self.ensure_room(&body)?;
        let request = self.next_request.fetch_add(1, Ordering::Relaxed);
        let bytes = self.encode(store, request, caller, body)?;
        let _permit = self
            .waiting
            .try_acquire()
            .map_err(|_| Refusal::TooManyRequests)?;
        let mut abandoned = pin!(abandoned.fuse());
        loop {
            if self.is_stranded() || self.expects_removal() {
                return Err(Refusal::TryAnotherMember.into());
            }
            let state = ProposalState::new(bytes.clone());
            match self
                .attempt(request, state, deadline, abandoned.as_mut())
                .await
            {
                Ok(Some(reply)) => return Ok(reply?),
                Ok(None) if abandoned.is_terminated() => return Err(Refusal::NoLeader.into()),
                Ok(None) => {}
                Err(error) => {
                    self.failed.fetch_add(1, Ordering::Relaxed);
                    return Err(error);
                }
            }
        }
    }

    /// True if this member stops, and will apply nothing more.
    fn is_stranded(&self) -> bool {
        self.health.is_stopping()
            && !(self.leadership.has_leader_soon() && self.members.peer(self.own_id).is_some())
    }

    /// `None` proves that no member will ever apply this attempt.
    async fn attempt(
        &self,
        request: u64,
        state: ProposalState,
        deadline: Instant,
        mut abandoned: Pin<&mut impl FusedFuture<Output = ()>>,
    ) -> Result<Option<Reply>, WriteError> {
        let mut reply = self.waiters.register(request);
        let mut answered_term = self.waiters.answered_term();
        let withdrawal = WithdrawOnDrop {
            waiters: &self.waiters,
            request,
            state: &state,
        };
        self.enqueue(state.clone());
        loop {
            tokio::select! {
                biased;
                reply = &mut reply => return match reply {
                    Ok(reply) => {
                        state.record_applied();
                        Ok(Some(reply))
                    }
                    // A snapshot has replaced the store, and may contain the entry.
                    Err(_) if state.withdraw() != Stage::Queued => Err(Doubt::Timeout.into()),
                    Err(_) => Ok(None),
                },
                () = &mut abandoned => { state.withdraw(); }
                Ok(()) = answered_term.changed() => {}
                () = sleep_until(deadline.min(Instant::now() + STATE_CHECK_INTERVAL)) => {}
            }
            let is_stranded = self.is_stranded();
            let is_late = is_stranded || Instant::now() >= deadline;
            if PlantedFault::UnknownAsNotApplied.is_planted()
                && is_late
                && self.leadership.leader().is_none()
            {
                std::mem::forget(withdrawal);
                return Err(Refusal::NoLeader.into());
            }
            let term = match PlantedFault::RepeatUnproved.is_planted() {
                true => self.leadership.term(),
                false => *answered_term.borrow(),
            };
            let Some(end) = state.give_up(term, is_late || self.health.is_disk_hung()) else {
                continue;
            };
            // The reply or the snapshot may have come just before the term.
            return match (reply.try_recv(), end) {
                (Ok(reply), _) => Ok(Some(reply)),
                (_, End::Unknown(doubt)) => Err(doubt.into()),
                (Err(TryRecvError::Closed), End::TermIsOver) => Err(Doubt::LeaderLost.into()),
                (_, End::TermIsOver) if !is_late => Ok(None),
                _ if is_stranded => Err(Refusal::TryAnotherMember.into()),
                _ => Err(Refusal::NoLeader.into()),
            };
        }
    }

    fn enqueue(&self, state: ProposalState) {
        self.queue.change(|queue| {
            // Withdrawn commands count against no limit, and nobody empties the queue while the leader is busy.
            if queue.len() >= 2 * WAITING_REQUESTS_MAX {
                queue.retain(|queued| queued.bytes().is_some());
            }
            queue.push_back(state);
        });
    }

    fn encode(
        &self,
        store: StoreId,
        request: u64,
        caller: Caller,
        body: Body,
    ) -> Result<Bytes, ApplyError> {
        mainstay_apply::encode_for(store, self.own_id, request, caller, self.quota_bytes, body)
    }
}

/// When dropped, removes the waiter and withdraws the command.
struct WithdrawOnDrop<'a> {
    waiters: &'a Waiters,
    request: u64,
    state: &'a ProposalState,
}

impl Drop for WithdrawOnDrop<'_> {
    fn drop(&mut self) {
        self.waiters.forget(self.request);
        self.state.withdraw();
    }
}
