//! Linearizable reads: finds the index that a member must have applied before it may answer a read.
//!
//! Waiting reads are served in groups. A round is one attempt to get the index for a group. All rounds
//! of a group must start after its reads have arrived. So reads that arrive during a round form the
//! next group. The result of a failed round is never reused (in etcd, such a reuse caused a stale
//! read: issue 20418).
//!
//! If a round must cross a long distance, the next group begins beside it, so that a read takes one round trip.

mod pause;

use std::collections::VecDeque;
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
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::pause::Pause;
use crate::leadership::Leadership;
use crate::member_lists::Members;
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use crate::process::planted::PlantedFault;
use crate::replication::heartbeat;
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
/// From this round trip on, groups overlap. Below it, the further rounds would cost more time than they save.
const FAR: Duration = Duration::from_millis(3);
/// The distance is looked up again after this time.
const DISTANCE_INTERVAL: Duration = Duration::from_millis(100);
/// Overlapping groups begin at most so often, so a read waits for at most this fraction of a round trip.
const GROUPS_PER_ROUND_TRIP: u32 = 16;
/// The round of a follower takes two round trips.
const GROUPS_MAX: usize = 64;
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

#[derive(Clone, Copy, PartialEq, Eq)]
enum Distance {
    Near,
    Far,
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
        let (mut pause, mut overlapping) = (Pause::default(), JoinSet::new());
        let (mut distance, mut measured_at) = (Duration::ZERO, Instant::now());
        loop {
            let mut readers = self.waiting.receive_all().await;
            readers.retain(|reader| !reader.is_closed());
            if readers.is_empty() {
                continue;
            }
            if measured_at.elapsed() >= DISTANCE_INTERVAL {
                (distance, measured_at) = (self.leadership.distance(), Instant::now());
            }
            if distance < FAR {
                let served = self.serve(readers, Distance::Near).await;
                pause.after_group(served).await;
                continue;
            }
            let this = self.clone();
            overlapping.spawn(async move { this.serve(readers, Distance::Far).await });
            sleep(distance / GROUPS_PER_ROUND_TRIP).await;
            while overlapping.try_join_next().is_some() {}
            if overlapping.len() >= GROUPS_MAX {
                overlapping.join_next().await;
            }
        }
    }

    /// Returns how many reads have got their index. The others wait for the next group.
    async fn serve(
        &self,
        mut readers: VecDeque<oneshot::Sender<u64>>,
        distance: Distance,
    ) -> usize {
        let Some(index) = self.first_result(distance).await else {
            self.leadership.pause_before_retry().await;
            // These reads arrived before the next round starts, so they may join it.
            self.waiting.change(|waiting| waiting.append(&mut readers));
            return 0;
        };
        let reads = readers.len();
        wake_together(|| {
            for reader in readers {
                let _ = reader.send(index);
            }
        });
        reads
    }

    /// Returns the first result of one or more rounds. A slow round continues, and further rounds
    /// start in parallel. If slow rounds were cancelled, no round would ever finish on a slow disk.
    /// Returns `None` once all rounds have failed.
    async fn first_result(&self, distance: Distance) -> Option<u64> {
        let mut rounds = FuturesUnordered::new();
        rounds.push(self.round(distance));
        loop {
            match timeout(ROUND_RETRY_DELAY, rounds.next()).await {
                Ok(Some(Some(index))) => return Some(index),
                Ok(Some(None)) => {}
                Ok(None) => return None,
                Err(_) => {
                    self.slow_rounds.fetch_add(1, Ordering::Relaxed);
                    if rounds.len() < ROUNDS_MAX {
                        rounds.push(self.round(distance));
                    }
                }
            }
        }
    }

    async fn round(&self, distance: Distance) -> Option<u64> {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        timeout(self.peers.pace().stretch(ROUND_TIMEOUT), self.ask(distance))
            .await
            .ok()?
    }

    /// Asks the leader or, if this member leads, a quorum.
    async fn ask(&self, distance: Distance) -> Option<u64> {
        let leader = self.leadership.known_leader()?;
        if leader.id == self.members.own_id() {
            return self.ask_quorum(leader.term, distance).await;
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

    async fn ask_quorum(&self, term: u64, distance: Distance) -> Option<u64> {
        if PlantedFault::ReadWithoutQuorum.is_planted() {
            return self
                .raft
                .data_metrics()
                .borrow_watched()
                .cluster_committed
                .map(|id| id.index);
        }
        let begin = Instant::now();
        let index = match self.index_with_own_heartbeats(term, distance, begin).await {
            Some(index) => index,
            None => {
                let linearizer = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
                linearizer.ok()?.read_log_id().index()
            }
        };
        // openraft may accept a response from before this round (see `Leadership::confirmed`). So wait
        // for responses to appends sent since `begin`. They arrive within a round trip.
        let leads = || self.leadership.is_leader_of(term);
        let confirmed = || self.leadership.confirmed_since(begin);
        confirmed_while_leading(leads, confirmed)
            .await
            .then_some(index)
    }

    /// openraft sends a heartbeat only after the response to the last one. So over a long distance, the round sends its own.
    async fn index_with_own_heartbeats(
        &self,
        term: u64,
        distance: Distance,
        begin: Instant,
    ) -> Option<u64> {
        if distance == Distance::Near || self.leadership.leading_term() != Some(term) {
            return None;
        }
        // This policy only makes openraft return the index at once. The caller trusts no lease: it waits for the quorum.
        let linearizer = self.raft.get_read_linearizer(ReadPolicy::LeaseRead).await;
        let index = linearizer.ok()?.read_log_id().index();
        let voters = self.leadership.voters().into_iter().flatten();
        let clients = voters.filter_map(|id| self.peers.existing(id));
        let confirm = |client| heartbeat::confirm(client, &self.leadership.health, term);
        let mut responses = FuturesUnordered::from_iter(clients.map(confirm));
        while !self.leadership.confirmed_since(begin) && responses.next().await.is_some() {}
        Some(index)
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
