//! The leader, as far as this member can confirm it.
//!
//! openraft still reports a leader that no longer responds, and a leader that has lost its followers
//! still considers itself the leader. etcd's clients expect "no leader" in both cases. So a leader
//! counts only if this member has heard from it recently or, on the leader itself, if a quorum has
//! confirmed it.

pub mod changes;
pub mod elections;
pub mod failover;
pub mod heartbeat_timer;
pub mod loyalty;
pub mod monitor;
pub mod pauses;
pub mod preference;
mod rare_metrics;
mod recent;
pub mod successor;
pub mod transfer;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_threads::tick;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use self::loyalty::Loyalty;
use self::recent::RecentElections;
use self::successor::Other;
use crate::health::Health;
use crate::peer::client::PeerClient;
use crate::peer::links::Contacts;
use crate::peer::peers::Peers;
use crate::storage::state_machine::Raft;
use crate::types::{TypeConfig, Vote};

/// A leader no longer counts if nothing was heard from it for this many election timeouts. etcd's
/// followers start an election after one to two election timeouts.
const SILENCE_ELECTION_TIMEOUTS: u32 = 2;

/// A leader accepts no commands if no quorum has confirmed it for this many election timeouts.
/// openraft's own limit is one election timeout. Our limit is lower, so that openraft does
/// not refuse a command that this member has already accepted from a follower.
pub const WRITABLE_ELECTION_TIMEOUTS: f32 = 0.8;

/// A follower runs its frequent checks this many times less often. With the default timeouts they then share the wake-ups of the
/// probes (`membership/connectivity.rs`).
const FOLLOWER_PERIOD_FACTOR: f64 = 2.5;

/// The pause before a request for the leader is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// No event tells when a new leader accepts requests. So for this time after a change, the pause is a tenth as long.
const SETTLING_TIME: Duration = Duration::from_millis(100);

type Watch<T> = WatchReceiverOf<TypeConfig, T>;

/// Raft's metrics about leader, term, role and members.
pub type MetricsWatch = Watch<RaftServerMetrics<TypeConfig>>;

/// The leader and its term according to raft. The leader may no longer respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownLeader {
    pub id: MemberId,
    pub term: u64,
}

pub struct Leadership {
    pub own_id: MemberId,
    silence_max: Duration,
    unconfirmed_max: Duration,
    started: Instant,
    /// When the leader was last heard, in microseconds after `started`.
    heard_micros: AtomicU64,
    /// How often a new leader was elected.
    changes: AtomicU64,
    recent_elections: Mutex<RecentElections>,
    /// The last term in which this member has started to transfer its leadership; 0 if it never has.
    transferred_term: AtomicU64,
    /// When the leader, the term or the members have last changed.
    changed_at: Mutex<Instant>,
    pub loyalty: Loyalty,
    metrics: MetricsWatch,
    /// For waiting. It follows `metrics` a moment later.
    rare_metrics: MetricsWatch,
    pub peers: Arc<Peers>,
    pub health: Arc<Health>,
}

impl Leadership {
    pub fn new(
        own_id: MemberId,
        raft: &Raft,
        peers: Arc<Peers>,
        health: Arc<Health>,
    ) -> Leadership {
        let election_timeout = health.election_timeout;
        Leadership {
            own_id,
            silence_max: election_timeout.saturating_mul(SILENCE_ELECTION_TIMEOUTS),
            unconfirmed_max: election_timeout.mul_f32(WRITABLE_ELECTION_TIMEOUTS),
            started: Instant::now(),
            heard_micros: AtomicU64::new(0),
            changes: AtomicU64::new(0),
            recent_elections: Mutex::default(),
            transferred_term: AtomicU64::new(0),
            changed_at: Mutex::new(Instant::now()),
            loyalty: Loyalty::new(election_timeout),
            metrics: raft.server_metrics(),
            rare_metrics: rare_metrics::follow(raft.server_metrics()),
            peers,
            health,
        }
    }

    /// The leader, if this member has heard from it recently and can follow it.
    pub fn leader(&self) -> Option<MemberId> {
        let metrics = self.metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let is_confirmed = if leader == self.own_id {
            drop(metrics);
            self.confirmed_within(self.silence_max)
        } else {
            self.silence() < self.silence_max
        };
        (is_confirmed && !self.health.is_disk_hung()).then_some(leader)
    }

    /// Like `leader().is_some()`, but also true during a quick election.
    pub fn has_leader_soon(&self) -> bool {
        let has_heard =
            self.heard_micros.load(Ordering::Relaxed) > 0 && self.silence() < self.silence_max;
        self.leader().is_some()
            || (!self.health.is_disk_hung()
                && (has_heard || self.confirmed_within(self.silence_max)))
    }

    /// Once `failover.rs` has given up a leader, openraft votes for others until the term ends. So we refuse in its place.
    pub fn is_loyal_again(&self, vote: Vote) -> bool {
        self.loyalty.has_returned(vote) && self.silence() < self.health.election_timeout
    }

    /// Waits until another attempt to reach the leader may succeed.
    pub async fn pause_before_retry(&self) {
        let mut changes = self.watch();
        changes.borrow_and_update();
        let is_settling = self.changed_at.lock().elapsed() < SETTLING_TIME;
        tokio::select! {
            () = sleep(if is_settling { RETRY_PAUSE / 10 } else { RETRY_PAUSE }) => {}
            Ok(()) = changes.changed() => {}
        }
    }

    /// The leader according to raft, even if it no longer responds. Requests for the leader are sent to
    /// this id.
    pub fn known_leader_id(&self) -> Option<MemberId> {
        self.known_leader().map(|leader| leader.id)
    }

    /// Like [`Leadership::known_leader_id`], with the term.
    pub fn known_leader(&self) -> Option<KnownLeader> {
        known_leader_in(&self.metrics.borrow_watched())
    }

    /// Returns once raft has another leader, another term, or no leader. Callers use this to end a request
    /// to a leader that is gone. Otherwise the request would wait for its timeout although a new leader exists.
    pub async fn wait_until_changed(&self, leader: KnownLeader) {
        let mut metrics = self.watch();
        while self.known_leader() == Some(leader) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// The period of a check that has this period on a leader, and is less urgent on a follower.
    pub fn period_for_role(&self, of_leader: Duration) -> Duration {
        match self.metrics.borrow_watched().state {
            ServerState::Leader => of_leader,
            _ => of_leader.mul_f64(FOLLOWER_PERIOD_FACTOR),
        }
    }

    /// Like [`tick`], but then also waits until raft says that this member leads. So a follower has no such timer.
    pub async fn tick_while_leading(&self, period: Duration) {
        tick(period).await;
        let mut metrics = self.watch();
        while metrics.borrow_and_update().state != ServerState::Leader {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Stops accepting commands in this term, before a leadership transfer. openraft refuses
    /// commands once the transfer has started. Without this call, this member would still accept a command
    /// from a follower. The command would then be reported as lost, although the follower could have sent
    /// it to the next leader.
    pub fn stop_accepting_commands(&self) {
        self.transferred_term.store(self.term(), Ordering::Release);
    }

    /// The term in which this member leads. `None` if no quorum has confirmed it recently, or if it
    /// is transferring its leadership.
    pub fn leading_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        if metrics.state != ServerState::Leader || !metrics.vote.is_committed() {
            return None;
        }
        let term = metrics.vote.leader_id.term;
        drop(metrics);
        let transferring = self.has_started_transfer(term);
        (!transferring && self.confirmed_within(self.unconfirmed_max)).then_some(term)
    }

    pub fn has_started_transfer(&self, term: u64) -> bool {
        self.transferred_term.load(Ordering::Acquire) == term
    }

    /// The voters: one list, or two during a joint consensus.
    pub fn voters(&self) -> Vec<BTreeSet<MemberId>> {
        let metrics = self.metrics.borrow_watched();
        metrics.membership_config.get_joint_config().clone()
    }

    /// The other voters. One is up to date if it has the entry `needed`.
    pub fn other_voters(&self, raft: &Raft, needed: Option<u64>) -> Vec<Other> {
        let (voters, metrics) = (self.voters(), raft.data_metrics());
        let metrics = metrics.borrow_watched();
        let matched = |id: &MemberId| Some(metrics.replication.as_ref()?.get(id)?.as_ref()?.index);
        let others = voters.iter().flatten().filter(|id| **id != self.own_id);
        let others = others.map(|id| Other {
            id: *id,
            contacts: self.peers.link(*id).contacts(),
            matched: matched(id),
            is_up_to_date: matched(id) >= needed,
            has_all_entries: matched(id) >= metrics.last_log.map(|last| last.index),
        });
        others.collect()
    }

    /// Opens the connections on which this member would send its entries to the voters that answer.
    pub async fn prepare_to_lead(&self) {
        let voters = BTreeSet::from_iter(self.voters().into_iter().flatten());
        let clients = voters.into_iter().filter_map(|id| self.peers.existing(id));
        let answers = |client: &PeerClient| client.traffic().link.contacts().probe.is_some();
        let open = async |client: PeerClient| {
            client.idle().open(client.target());
            client.idle().wait_until_opened().await;
        };
        join_all(clients.filter(answers).map(open)).await;
    }

    /// The round trip to the leader, or to the nearest quorum if that is longer. Members that do not answer do not count.
    pub fn distance(&self) -> Duration {
        let to = |id: MemberId| match id == self.own_id {
            true => Some(Duration::ZERO),
            false => Some(self.peers.link(id).contacts().probe?.distance),
        };
        let to_quorum = |voters: &BTreeSet<MemberId>| {
            let mut distances = Vec::from_iter(voters.iter().copied().filter_map(to));
            distances.sort();
            distances.get(voters.len() / 2).copied()
        };
        let to_quorum = self.voters().iter().filter_map(to_quorum).max();
        let to_leader = self.known_leader_id().and_then(to);
        to_quorum.max(to_leader).unwrap_or_default()
    }

    /// True if this member still leads in `term`, according to raft.
    pub fn is_leader_of(&self, term: u64) -> bool {
        let metrics = self.metrics.borrow_watched();
        metrics.state == ServerState::Leader && metrics.vote.leader_id.term == term
    }

    pub fn term(&self) -> u64 {
        self.metrics.borrow_watched().vote.leader_id.term
    }

    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// The elections that this member has seen in the last ten minutes.
    pub fn recent_elections(&self) -> u64 {
        self.recent_elections.lock().count(Instant::now())
    }

    pub fn count_change(&self) {
        self.changes.fetch_add(1, Ordering::Relaxed);
    }

    /// Call for every append or heartbeat that this member has accepted from the leader.
    pub fn record_leader_contact(&self) {
        let micros = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.heard_micros.store(micros, Ordering::Relaxed);
    }

    /// Notifies when the leader, the term or this member's role may have changed.
    pub fn watch(&self) -> MetricsWatch {
        self.rare_metrics.clone()
    }

    fn silence(&self) -> Duration {
        let heard = Duration::from_micros(self.heard_micros.load(Ordering::Relaxed));
        self.started.elapsed().saturating_sub(heard)
    }

    pub fn confirmed_within(&self, limit: Duration) -> bool {
        self.confirmed(|sent| sent.elapsed() < limit)
    }

    /// True if this member and those that have answered within `limit` are a quorum.
    pub fn quorum_has_answered_within(&self, limit: Duration) -> bool {
        let now = Instant::now();
        self.is_quorum(|contacts| contacts.has_answered_within(limit, now))
    }

    /// True if a quorum has accepted an append that this member sent at `begin` or later. Then
    /// nobody else led at `begin`.
    pub fn confirmed_since(&self, begin: Instant) -> bool {
        self.confirmed(|sent| sent >= begin)
    }

    /// True if a quorum has accepted a recent append. `is_recent` gets the time when the append was sent.
    ///
    /// openraft's `last_quorum_acked` can be too late, because `replication/heartbeat.rs` passes late responses on.
    fn confirmed(&self, is_recent: impl Fn(Instant) -> bool) -> bool {
        self.is_quorum(|contacts| contacts.ack.is_some_and(&is_recent))
    }

    /// True if this member and those that pass the test are a quorum.
    pub fn is_quorum(&self, test: impl Fn(Contacts) -> bool) -> bool {
        let metrics = self.metrics.borrow_watched();
        let lists = metrics.membership_config.get_joint_config();
        quorum_of_each(lists, |id| {
            id == self.own_id || test(self.peers.link(id).contacts())
        })
    }
}

pub fn committed_index(raft: &Raft) -> Option<u64> {
    let committed = raft.data_metrics().borrow_watched().cluster_committed;
    committed.map(|id| id.index)
}

fn known_leader_in(metrics: &RaftServerMetrics<TypeConfig>) -> Option<KnownLeader> {
    let leader = metrics.current_leader?;
    let term = metrics.vote.leader_id.term;
    Some(KnownLeader { id: leader, term })
}

/// True if more than half of each list of voters confirms. During a joint consensus there are two lists,
/// and both must agree (section 6 of the Raft paper).
pub fn quorum_of_each(lists: &[BTreeSet<MemberId>], confirms: impl Fn(MemberId) -> bool) -> bool {
    let agrees = |voters: &BTreeSet<MemberId>| {
        let confirming = voters.iter().filter(|id| confirms(**id)).count();
        confirming > voters.len() / 2
    };
    lists.iter().all(agrees)
}

/// Watches which member raft reports as the leader: publishes the term, starts and stops the expiry of
/// leases, and counts leader changes.
pub async fn track_leader(
    leadership: Arc<Leadership>,
    applied_state: AppliedState,
    term: Arc<AtomicU64>,
) {
    let mut metrics = leadership.watch();
    let mut leading_term = None;
    let mut last_leader = None;
    loop {
        let (state, vote, leader) = {
            let latest = metrics.borrow_watched();
            (latest.state, latest.vote, latest.current_leader)
        };
        *leadership.changed_at.lock() = Instant::now();
        let current_term = vote.leader_id.term;
        term.store(current_term, Ordering::Relaxed);
        let leads = state == ServerState::Leader && vote.committed;
        if leads && leading_term != Some(current_term) {
            applied_state.set_leading(true);
            // Until this member can renew leases (`requests/lease.rs`).
            applied_state.run_leases_for(Duration::ZERO);
            leading_term = Some(current_term);
        } else if !leads && leading_term.take().is_some() {
            applied_state.set_leading(false);
        }
        if leader.is_some() {
            let mut elections = leadership.recent_elections.lock();
            elections.record(current_term, Instant::now());
        }
        if leader.is_some() && leader != last_leader {
            leadership.count_change();
            tracing::info!(
                leader = leader.map(|id| id.to_string()),
                term = current_term,
                "leader elected"
            );
            last_leader = leader;
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confirmed(lists: &[&[u64]], by: &[u64]) -> bool {
        let lists: Vec<_> = lists
            .iter()
            .map(|ids| ids.iter().copied().map(MemberId).collect())
            .collect();
        quorum_of_each(&lists, |id| by.contains(&id.0))
    }

    #[test]
    fn a_quorum_is_more_than_half() {
        assert!(confirmed(&[&[1]], &[1]));
        assert!(!confirmed(&[&[1, 2]], &[1]));
        assert!(confirmed(&[&[1, 2, 3]], &[1, 3]));
        assert!(!confirmed(&[&[1, 2, 3, 4]], &[1, 2]));
        assert!(confirmed(&[&[1, 2, 3, 4, 5]], &[1, 4, 5]));
    }

    #[test]
    fn only_voters_count() {
        assert!(!confirmed(&[&[1, 2, 3]], &[1, 4, 5]));
        // A leader that is not a voter needs a quorum of the others.
        assert!(!confirmed(&[&[2, 3, 4]], &[1, 2]));
        assert!(confirmed(&[&[2, 3, 4]], &[1, 2, 4]));
    }

    #[test]
    fn both_lists_must_agree_while_voters_change() {
        let change: &[&[u64]] = &[&[1, 2, 3], &[1, 4, 5]];
        assert!(!confirmed(change, &[1, 2, 3]));
        assert!(!confirmed(change, &[1, 4, 5]));
        assert!(confirmed(change, &[1, 2, 4]));
    }
}
