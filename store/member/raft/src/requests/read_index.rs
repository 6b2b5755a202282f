//! Linearizable reads: finds the index that a member must have applied before it may answer a read.
//!
//! Waiting reads are served in groups. A round is one attempt to get the index for a group. All rounds
//! of a group must start after its reads have arrived. So reads that arrive during a round form the
//! next group. The result of a failed round is never reused (in etcd, such a reuse caused a stale
//! read: issue 20418).

mod pause;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use mainstay_threads::{Queue, wake_together};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use self::pause::Pause;
use crate::leadership::Leadership;
use crate::member_lists::Members;
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use crate::process::planted::PlantedFault;
use crate::storage::state_machine::Raft;

/// After this time without a result, another round starts in parallel. etcd retries in the same
/// way.
const ROUND_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Timeout of one round.
const ROUND_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum parallel rounds.
const ROUNDS_MAX: usize = 8;
/// How often the leader checks whether a quorum has confirmed it for the current round.
const ACK_CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum waiting reads. More are refused immediately.
pub const WAITING_READS_MAX: usize = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("the read was not confirmed before the deadline")]
    Timeout,
    #[error("too many reads are waiting")]
    TooManyRequests,
    #[error("the member is stopping")]
    Stopped,
}

pub struct ReadIndex {
    raft: Raft,
    leadership: Arc<Leadership>,
    members: Arc<Members>,
    peers: Arc<Peers>,
    waiting: Queue<oneshot::Sender<u64>>,
    rounds: AtomicU64,
    slow_rounds: AtomicU64,
}

impl ReadIndex {
    pub fn new(
        raft: Raft,
        leadership: Arc<Leadership>,
        members: Arc<Members>,
        peers: Arc<Peers>,
    ) -> ReadIndex {
        ReadIndex {
            raft,
            leadership,
            members,
            peers,
            waiting: Queue::default(),
            rounds: AtomicU64::new(0),
            slow_rounds: AtomicU64::new(0),
        }
    }

    /// Returns the index that this member must have applied before it answers a read that arrives now.
    pub async fn index(&self, deadline: Instant) -> Result<u64, ReadError> {
        let (sender, receiver) = oneshot::channel();
        self.waiting.change(|waiting| {
            if waiting.len() >= WAITING_READS_MAX {
                return Err(ReadError::TooManyRequests);
            }
            waiting.push_back(sender);
            Ok(())
        })?;
        match tokio::time::timeout_at(deadline, receiver).await {
            Ok(Ok(index)) => Ok(index),
            Ok(Err(_)) => Err(ReadError::Stopped),
            Err(_) => Err(ReadError::Timeout),
        }
    }

    pub fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }

    /// How often a round took longer than [`ROUND_RETRY_DELAY`].
    pub fn slow_rounds(&self) -> u64 {
        self.slow_rounds.load(Ordering::Relaxed)
    }

    /// Serves the waiting reads, group by group, until the member stops.
    pub async fn run(self: Arc<Self>) {
        let mut pause = Pause::default();
        loop {
            let mut readers = self.waiting.receive_all().await;
            readers.retain(|reader| !reader.is_closed());
            if readers.is_empty() {
                continue;
            }
            match self.first_result().await {
                Some(index) => {
                    let reads = readers.len();
                    wake_together(|| {
                        for reader in readers {
                            let _ = reader.send(index);
                        }
                    });
                    pause.after_group(reads).await;
                }
                None => {
                    // These reads arrived before the next round starts, so they may join it.
                    self.waiting.change(|waiting| waiting.append(&mut readers));
                    self.leadership.pause_before_retry().await;
                }
            }
        }
    }

    /// Returns the first result of one or more rounds. A slow round continues, and further rounds
    /// start in parallel. If slow rounds were cancelled, no round would ever finish on a slow disk.
    /// Returns `None` once all rounds have failed.
    async fn first_result(&self) -> Option<u64> {
        let mut rounds = FuturesUnordered::new();
        rounds.push(self.round());
        loop {
            match timeout(ROUND_RETRY_DELAY, rounds.next()).await {
                Ok(Some(Some(index))) => return Some(index),
                Ok(Some(None)) => {}
                Ok(None) => return None,
                Err(_) => {
                    self.slow_rounds.fetch_add(1, Ordering::Relaxed);
                    if rounds.len() < ROUNDS_MAX {
                        rounds.push(self.round());
                    }
                }
            }
        }
    }

    async fn round(&self) -> Option<u64> {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        timeout(self.peers.pace().stretch(ROUND_TIMEOUT), self.ask())
            .await
            .ok()?
    }

    /// Asks the leader or, if this member leads, a quorum.
    async fn ask(&self) -> Option<u64> {
        let leader = self.leadership.known_leader()?;
        if leader.id == self.members.own_id() {
            return self.ask_quorum(leader.term).await;
        }
        tokio::select! {
            index = self.ask_member(leader.id) => index,
            () = self.leadership.wait_until_changed(leader) => None,
        }
    }

    /// Asks another member for its read index. Returns `None` unless that member leads and a quorum
    /// has confirmed its leadership.
    async fn ask_member(&self, id: MemberId) -> Option<u64> {
        let node = self.members.peer(id)?;
        let client = self.peers.client(id, &node);
        let request = peer::ReadIndexRequest {};
        let response = client.call(MessageKind::ReadIndex, &request, ROUND_TIMEOUT);
        let response: peer::ReadIndexResponse = response.await.ok()?;
        response.confirmed.then_some(response.index)
    }

    async fn ask_quorum(&self, term: u64) -> Option<u64> {
        if PlantedFault::ReadWithoutQuorum.is_planted() {
            return self
                .raft
                .data_metrics()
                .borrow_watched()
                .cluster_committed
                .map(|id| id.index);
        }
        let begin = Instant::now();
        let linearizer = self
            .raft
            .get_read_linearizer(ReadPolicy::ReadIndex)
            .await
            .ok()?;
        // openraft may accept a response from before this round (see `Leadership::confirmed`). So wait
        // for responses to appends sent since `begin`. They arrive within a round trip.
        let leads = || self.leadership.is_leader_of(term);
        let confirmed = || self.leadership.confirmed_since(begin);
        confirmed_while_leading(leads, confirmed)
            .await
            .then(|| linearizer.read_log_id().index())
    }

    /// Returns the read index for another member, or `None` if this member does not lead. The
    /// request joins the same rounds as local reads, so one round can serve the requests of several members.
    pub async fn index_as_leader(&self) -> Option<u64> {
        self.leadership.leading_term()?;
        self.index(Instant::now() + self.peers.pace().stretch(ROUND_TIMEOUT))
            .await
            .ok()
    }
}

/// Waits until a quorum confirms this member. Returns false if the member stops leading in the term in
/// which the index was read. A later term does not count, because the index may then be too old.
async fn confirmed_while_leading(leads: impl Fn() -> bool, confirmed: impl Fn() -> bool) -> bool {
    while leads() {
        if confirmed() {
            return true;
        }
        sleep(ACK_CHECK_INTERVAL).await;
    }
    false
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_confirmation_in_a_later_term_does_not_count() {
        assert!(!confirmed_while_leading(|| false, || true).await);
        let checks = Cell::new(0);
        let is_confirmed = || checks.replace(checks.get() + 1) > 2;
        assert!(confirmed_while_leading(|| true, is_confirmed).await);
    }
}
