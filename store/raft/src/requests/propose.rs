//! Brings a request from any member into the leader's log.
//!
//! The member that received the request waits until it has applied the entry itself, even if another
//! member is the leader. A command is sent again only if it was certainly not appended, so that it is
//! never applied twice. If the result is unknown, the client may get a timeout. Clients of etcd know that
//! a request may have been executed in spite of a timeout.
//!
//! [`Proposer::propose`] runs on the thread of the request and puts the request into a queue. The consensus
//! thread takes it from there. A follower forwards commands to the leader in batches, one batch per frame.

mod proposal_state;
mod request_limits;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use mainstay_apply::{AppliedState, ApplyError, Outcome, Waiters};
use mainstay_auth::Caller;
use mainstay_proto::entry::command::Body;
use mainstay_proto::peer;
use mainstay_threads::{Queue, Work};
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::{WriteOption, WriteResult};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::proposal_state::ProposalState;
use self::request_limits::{RequestLimits, RequestPermit};
use crate::health::Health;
use crate::leadership::{KnownLeader, Leadership};
use crate::member_lists::Members;
use crate::peer::client::{LONG_WAIT, PeerClient};
use crate::peer::frame::{BATCH_BYTES_MAX, MessageKind};
use crate::peer::peers::Peers;
use crate::process::planted::PlantedFault;
use crate::process::random;
use crate::replication::admission::Admission;
use crate::storage::raft_budget::{BudgetPermit, RaftBudget};
use crate::storage::state_machine::{Raft, read_state};
use crate::types::{Command, TypeConfig};

type WriteResults = BoxStream<'static, Result<WriteResult<TypeConfig>, Fatal<TypeConfig>>>;

/// The request number of commands that have no waiter.
const NO_WAITER: u64 = 0;
/// Maximum proposals in one batch to raft, and in one frame to the leader.
const BATCH_ENTRIES_MAX: usize = 2048;
/// If the commands of a follower's frame have at most this size, the consensus thread checks them
/// itself, which takes at most about 1 ms. Larger frames are checked on a blocking thread.
const INLINE_CHECK_BYTES: usize = 128 << 10;
/// Maximum concurrent frames to the leader. With only one, the member would idle during each round trip.
const FORWARDS_MAX: usize = 4;
/// After a change of leader, wait this long for the old leader's response. If the old leader has
/// transferred its leadership, it refuses late frames, and their commands can go to the new leader. The
/// wait is short, because a crashed leader never responds.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);
/// If raft is busy, the leader keeps a follower's frame for this long, then refuses it. The follower
/// tries again.
const FORWARD_BUDGET_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause before the next attempt if there was no leader, or if the leader refused the commands.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often a waiting request checks whether it can still succeed.
const STATE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Size of the header that etcd adds to a request in its log. We add it too when we check the size of
/// a request, so that the limit is exactly that of etcd.
const ETCD_HEADER_BYTES: usize = 14;
/// The rows of a restore may be this much larger than a request: they come in groups, and each has more than its value.
const RESTORE_EXTRA_BYTES: usize = 512 << 10;

#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    #[error("there was no leader before the deadline")]
    NoLeader,
    #[error("the proposal was not applied before the deadline")]
    Timeout,
    #[error("the leader was lost before the proposal was committed")]
    TimeoutLeaderFail,
    #[error("too many requests are waiting")]
    TooManyRequests,
    #[error("the request is too large")]
    TooLarge,
    #[error("the member is stopping")]
    Stopped,
    #[error(transparent)]
    Apply(#[from] ApplyError),
}

struct QueuedRequest {
    bytes: Bytes,
    state: ProposalState,
    /// A cancelled request counts against the limits until it has left the queue. Otherwise many
    /// requests that are cancelled immediately could fill the memory.
    _permit: Arc<RequestPermit>,
}

pub use self::request_limits::WAITING_REQUESTS_MAX;

pub struct Proposer {
    own_id: u64,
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
    queue: Queue<QueuedRequest>,
    forwards: Arc<Semaphore>,
    budget: RaftBudget,
    next_request: AtomicU64,
    limits: Arc<RequestLimits>,
    /// Number of requests that failed or timed out.
    failed: AtomicU64,
}

/// What a proposer needs.
pub struct Parts {
    pub own_id: u64,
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
            admission: parts.admission,
            members: parts.members,
            peers: parts.peers,
            waiters: parts.waiters,
            applied_state: parts.applied_state,
            queue: Queue::default(),
            forwards: Arc::new(Semaphore::new(FORWARDS_MAX)),
            budget: RaftBudget::default(),
            // Random, because entries from before a restart may still be applied and must not match
            // a new waiter.
            next_request: AtomicU64::new(random::number()),
            limits: Arc::default(),
            failed: AtomicU64::new(0),
        }
    }

    pub fn waiting_requests(&self) -> usize {
        self.limits.requests.load(Ordering::Relaxed)
    }

    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Proposes a command and returns once this member has applied it. After `Timeout` and
    /// `TimeoutLeaderFail` the command may still be applied later. After any other error it will
    /// not be.
    pub async fn propose(
        &self,
        store: u64,
        caller: Caller,
        body: Body,
        deadline: Instant,
    ) -> Result<Outcome, ProposeError> {
        let extra = if matches!(body, Body::StoreChange(_)) {
            RESTORE_EXTRA_BYTES
        } else {
            0
        };
        if body.encoded_len() + ETCD_HEADER_BYTES > self.request_bytes_max.saturating_add(extra) {
            return Err(ProposeError::TooLarge);
        }
        if self.health.is_disk_hung() {
            self.failed.fetch_add(1, Ordering::Relaxed);
            return Err(ProposeError::NoLeader);
        }
        let request = self.next_request.fetch_add(1, Ordering::Relaxed);
        let bytes = self.encode(store, request, caller, body)?;
        let permit = self.limits.acquire(bytes.len())?;
        let mut reply = self.waiters.register(request);
        let state = ProposalState::default();
        let _cancel = CancelOnDrop {
            waiters: &self.waiters,
            request,
            state: &state,
        };
        self.queue.push(QueuedRequest {
            bytes,
            state: state.clone(),
            _permit: permit.clone(),
        });
        loop {
            let until = deadline.min(Instant::now() + STATE_CHECK_INTERVAL);
            let error = match timeout_at(until, &mut reply).await {
                Ok(Ok(reply)) => return reply.map_err(ProposeError::Apply),
                // A snapshot has replaced the store, and may contain the entry.
                Ok(Err(_)) => {
                    reply = self.waiters.register(request);
                    state.give_up_if_sent()
                }
                Err(_) => {
                    let is_late = Instant::now() >= deadline || self.health.is_disk_hung();
                    state.give_up(self.applied_state.applied_term(), is_late)
                }
            };
            if let Some(error) = error {
                self.failed.fetch_add(1, Ordering::Relaxed);
                return Err(error);
            }
        }
    }

    fn encode(
        &self,
        store: u64,
        request: u64,
        caller: Caller,
        body: Body,
    ) -> Result<Bytes, ApplyError> {
        mainstay_apply::encode_for(store, self.own_id, request, caller, self.quota_bytes, body)
    }

    /// Appends commands of this member, each with the id of its store. They have no waiter. Does so
    /// only if this member leads in `term`.
    /// Returns when the commands are applied. If this function returned earlier, the caller could propose to
    /// revoke the same lease twice. The second command could then revoke a new lease with the same id.
    pub async fn propose_as_leader(&self, term: u64, bodies: Vec<(u64, Body)>) {
        if self.leadership.leading_term() != Some(term) {
            return;
        }
        let commands = bodies
            .into_iter()
            .map(|(store, body)| {
                self.encode(store, NO_WAITER, Caller::Member, body)
                    .map(Command)
            })
            .collect::<Result<Vec<_>, _>>();
        let Ok(commands) = commands else {
            return;
        };
        let Some(_permit) = self.acquire_budget(sizes(&commands)).await else {
            return;
        };
        let Ok(mut results) = self.write(commands).await else {
            return;
        };
        while let Some(result) = results.next().await {
            if let Ok(Ok(written)) = result {
                self.applied_state.wait_applied(written.log_id.index).await;
            }
        }
    }

    /// Appends the commands of a follower's frame and returns the term. Returns `None` if this
    /// member does not lead, or raft refused the commands. The follower then sends them again.
    pub async fn accept_forward(&self, commands: Vec<Bytes>) -> Option<u64> {
        let term = self.leadership.leading_term()?;
        let commands = check_forwarded(commands).await?;
        let permit = timeout(
            FORWARD_BUDGET_TIMEOUT,
            self.acquire_budget(sizes(&commands)),
        )
        .await;
        let permit = permit.ok()??;
        // The leadership may have changed in the meantime.
        let term = self.leadership.leading_term().filter(|now| *now == term)?;
        let mut results = self.write(commands).await.ok()?;
        // openraft may refuse the commands although `leading_term` says that this member leads, for
        // example before it has counted the first responses to a new leader. openraft refuses either
        // the whole batch or nothing. It decides before it answers the next call. So after the empty call
        // below, the first result shows whether openraft has refused the batch.
        let empty_call = read_state(&self.raft, |_| ()).await;
        let first_result = results.next().now_or_never();
        if empty_call.is_some()
            && matches!(
                first_result,
                Some(Some(Ok(Err(ClientWriteError::ForwardToLeader(_)))))
            )
        {
            return None;
        }
        tokio::spawn(async move {
            results.for_each(|_| async {}).await;
            drop(permit);
        });
        Some(term)
    }

    async fn write(&self, commands: Vec<Command>) -> Result<WriteResults, Fatal<TypeConfig>> {
        let option = WriteOption::default();
        self.raft.client_write_many(commands, option).await
    }

    async fn acquire_budget(&self, sizes: impl Iterator<Item = usize>) -> Option<BudgetPermit> {
        self.admission.wait_for_room().await;
        self.budget.acquire(sizes).await
    }

    /// Sends requests from the queue to the leader, until the member stops.
    pub async fn run(self: Arc<Self>) {
        loop {
            let batch = self.queue.receive(take_batch).await;
            if !batch.is_empty() {
                self.send(batch).await;
            }
        }
    }

    /// Returns commands to the queue. Only for commands that were certainly not appended anywhere.
    fn return_to_queue(&self, batch: Vec<QueuedRequest>) {
        self.queue.change(|queue| {
            for request in batch.into_iter().rev() {
                if request.state.return_to_queue() {
                    queue.push_front(request);
                }
            }
        });
    }

    async fn send(self: &Arc<Self>, batch: Vec<QueuedRequest>) {
        let leader = self.leadership.known_leader();
        if let (Some(term), Some(leader)) = (self.leadership.leading_term(), leader) {
            return self.append(term, leader, batch).await;
        }
        let Some(leader) = leader.filter(|leader| leader.id != self.own_id) else {
            return self.requeue_then_back_off(batch).await;
        };
        let Some(peer) = self.members.peer(leader.id) else {
            return self.requeue_then_back_off(batch).await;
        };
        // All permits may be held by frames to a crashed leader. Stop waiting when the leader
        // changes: the next leader may be this member.
        let permit = tokio::select! {
            permit = self.forwards.clone().acquire_owned() => permit.ok(),
            () = self.leadership.wait_until_changed(leader) => None,
        };
        let Some(permit) = permit else {
            return self.return_to_queue(batch);
        };
        let client = self.peers.client(leader.id, &peer);
        let proposer = self.clone();
        tokio::spawn(async move {
            let mut forward = pin!(proposer.forward(client, leader, batch));
            tokio::select! {
                () = &mut forward => return,
                () = proposer.leadership.wait_until_changed(leader) => {}
            }
            // The leader has changed. Release the permit, so that frames to the new leader need not wait
            // for the response to this frame.
            drop(permit);
            forward.await;
        });
    }

    async fn requeue_then_back_off(&self, batch: Vec<QueuedRequest>) {
        self.return_to_queue(batch);
        sleep(RETRY_PAUSE).await;
    }

    async fn append(
        self: &Arc<Self>,
        term: u64,
        leader: KnownLeader,
        mut batch: Vec<QueuedRequest>,
    ) {
        let sizes = batch.iter().map(|request| request.bytes.len());
        let permit = tokio::select! {
            biased;
            permit = self.acquire_budget(sizes) => permit,
            () = self.leadership.wait_until_changed(leader) => None,
        };
        let Some(permit) = permit else {
            return self.return_to_queue(batch);
        };
        // Drop requests that were cancelled in the meantime.
        batch.retain(|request| request.state.start_sending());
        if batch.is_empty() {
            return;
        }
        for request in &batch {
            request.state.set_term(term);
        }
        let commands: Vec<Command> = batch
            .iter()
            .map(|request| Command(request.bytes.clone()))
            .collect();
        let Ok(mut results) = self.write(commands).await else {
            for request in batch {
                request.state.set_lost();
            }
            return;
        };
        let proposer = self.clone();
        tokio::spawn(async move {
            let mut refused = Vec::new();
            for request in batch {
                match results.next().await {
                    Some(Ok(Ok(_))) => {}
                    Some(Ok(Err(ClientWriteError::ForwardToLeader(_)))) => refused.push(request),
                    _ => request.state.set_lost(),
                }
            }
            drop(permit);
            if !refused.is_empty() {
                sleep(RETRY_PAUSE).await;
                proposer.return_to_queue(refused);
            }
        });
    }

    async fn forward(&self, client: PeerClient, leader: KnownLeader, batch: Vec<QueuedRequest>) {
        let message = peer::ForwardRequest {
            commands: batch.iter().map(|request| request.bytes.clone()).collect(),
        };
        let leader_lost = async {
            self.leadership.wait_until_changed(leader).await;
            sleep(LATE_RESPONSE_TIMEOUT).await;
        };
        let response: Result<peer::ForwardResponse, _> = client
            .call_until(MessageKind::Forward, &message, LONG_WAIT, leader_lost)
            .await;
        match response {
            Ok(response) if response.accepted => {
                for request in batch {
                    request.state.set_term(response.term);
                }
            }
            Ok(_) => self.requeue_after_delay(batch).await,
            Err(error) if error.never_sent() || PlantedFault::ResendForward.is_planted() => {
                self.requeue_after_delay(batch).await
            }
            Err(error) => {
                tracing::debug!(%error, "the result of forwarded requests is unknown");
                for request in batch {
                    request.state.set_term(leader.term);
                }
            }
        }
    }

    /// Call this on a separate task, so that the pause does not block the task that reads the queue.
    async fn requeue_after_delay(&self, batch: Vec<QueuedRequest>) {
        sleep(RETRY_PAUSE).await;
        self.return_to_queue(batch);
    }
}

fn sizes(commands: &[Command]) -> impl Iterator<Item = usize> {
    commands.iter().map(|command| command.0.len())
}

fn take_batch(queue: &mut VecDeque<QueuedRequest>) -> Vec<QueuedRequest> {
    let mut batch = Vec::with_capacity(queue.len().min(BATCH_ENTRIES_MAX));
    let mut bytes = 0_usize;
    while batch.len() < BATCH_ENTRIES_MAX
        && bytes < BATCH_BYTES_MAX
        && let Some(request) = queue.pop_front()
    {
        if request.state.start_sending() {
            bytes = bytes.saturating_add(request.bytes.len());
            batch.push(request);
        }
    }
    batch
}

/// Returns the commands of a follower's frame, or `None` if this version cannot decode one of them.
async fn check_forwarded(commands: Vec<Bytes>) -> Option<Vec<Command>> {
    let bytes: usize = commands.iter().map(Bytes::len).sum();
    let check = move || {
        if !commands.iter().all(mainstay_apply::can_decode) {
            tracing::error!("refused commands of another member that this version cannot decode");
            return None;
        }
        Some(commands.into_iter().map(Command).collect())
    };
    match bytes <= INLINE_CHECK_BYTES {
        true => check(),
        false => Work::Compute.spawn(check).await.ok()?,
    }
}

/// When dropped, removes the waiter and cancels the request if it was not sent yet.
struct CancelOnDrop<'a> {
    waiters: &'a Waiters,
    request: u64,
    state: &'a ProposalState,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.waiters.forget(self.request);
        self.state.cancel();
    }
}
