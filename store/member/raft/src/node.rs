//! The handle by which the rest of the server uses raft.

mod ask_versions;
mod first_entries;
mod patrol;
mod reached;
mod recoveries;
pub mod status;
pub mod switch;

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mainstay_apply::{AppliedState, Outcome};
use mainstay_auth::Caller;
use mainstay_ids::{ClusterId, MemberId, StoreId};
use mainstay_lease::Leases;
use mainstay_mvcc::DEFAULT_STORE;
use mainstay_proto::entry::command::Body;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, timeout, timeout_at};

pub use self::patrol::OnDifference;
use self::status::{MemberReport, NodeMetrics, NodeStatus};
use crate::corruption::CorruptionChecker;
use crate::health::Health;
use crate::leadership::Leadership;
use crate::leadership::changes::ClusterChanges;
use crate::leadership::pauses::{HeartbeatGaps, LongestPauses, Pauses};
use crate::leadership::transfer::{LeadershipTransfer, TransferError};
use crate::member_lists::{Member, Role, list_members, role};
use crate::membership::change::MembershipChanger;
use crate::membership::rules::MembershipChange;
use crate::peer::peers::Peers;
use crate::peer::protocol::OlderMember;
use crate::process::planted::PlantedFault;
use crate::process::removal::Removal;
use crate::process::tasks::Tasks;
use crate::requests::lease::{LeaseCalls, LeaseError};
use crate::requests::propose::Proposer;
use crate::requests::read_index::{ReadError, ReadIndex};
use crate::requests::write_error::WriteError;
use crate::storage::apply_thread::ApplyThread;
use crate::storage::state_machine::Raft;

/// A background task may have ended only because raft is stopping. So after a task has failed, wait this
/// long for raft's error, and report that error instead if it comes.
const TASK_FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// A handle to this member, for any thread. Clones are cheap.
#[derive(Clone)]
pub struct Node(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub own_id: MemberId,
    pub cluster: ClusterId,
    pub term: Arc<AtomicU64>,
    pub raft: Raft,
    pub apply_thread: Arc<ApplyThread>,
    pub leadership: Arc<Leadership>,
    pub health: Arc<Health>,
    pub peers: Arc<Peers>,
    pub proposer: Arc<Proposer>,
    pub read_index: Arc<ReadIndex>,
    pub lease_calls: LeaseCalls,
    pub corruption: CorruptionChecker,
    pub changer: Arc<MembershipChanger>,
    pub transfer: Arc<LeadershipTransfer>,
    pub removal: Removal,
    pub applied_state: AppliedState,
    pub pauses: Arc<Pauses>,
    pub election_timeout: Duration,
    pub started: Instant,
    pub store_dir: PathBuf,
    pub tasks: Tasks,
    pub stop: tokio_util::sync::CancellationToken,
}

impl Node {
    pub fn member_id(&self) -> MemberId {
        self.0.own_id
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.0.cluster
    }

    pub fn term(&self) -> u64 {
        self.0.term.load(Ordering::Relaxed)
    }

    /// The leader; `None` if this member has not heard from one recently.
    pub fn leader(&self) -> Option<MemberId> {
        self.0.leadership.leader()
    }

    /// A member of this cluster that runs, but is too old to work with this one.
    pub fn older_member(&self) -> Option<OlderMember> {
        self.0.peers.dialler().older_members.running()
    }

    /// True if there is a leader, or one was lost only a moment ago. etcd's clients give up a watch when they hear "no leader".
    pub fn has_leader_soon(&self) -> bool {
        self.0.leadership.has_leader_soon()
    }

    /// How long the oldest change of the log has waited for the disk.
    pub fn disk_wait(&self) -> std::time::Duration {
        self.0.health.log.current_delay(tokio::time::Instant::now())
    }

    /// True while this member refuses writes to keep the reserve of its volume.
    pub fn is_volume_full(&self) -> bool {
        self.0.health.report().is_volume_full
    }

    pub fn is_leader(&self) -> bool {
        self.0.leadership.leading_term().is_some()
    }

    /// `None` while this member joins.
    pub fn role(&self) -> Option<Role> {
        role(&self.0.applied_state, self.0.own_id)
    }

    /// True for a replica too, as in etcd's member list.
    pub fn is_learner(&self) -> bool {
        self.role().is_some_and(Role::is_learner)
    }

    /// True for a learner that is no replica. It refuses most calls of clients, as in etcd.
    pub fn is_ordinary_learner(&self) -> bool {
        self.role() == Some(Role::Learner)
    }

    /// What a member has said in its last answer. `None` if it does not answer.
    pub fn report_of(&self, id: MemberId) -> Option<MemberReport> {
        let health = match id == self.0.own_id {
            true => self.0.health.report(),
            false => {
                self.0
                    .peers
                    .existing(id)?
                    .traffic()
                    .link
                    .contacts()
                    .probe?
                    .health
            }
        };
        Some(MemberReport {
            priority: health.priority,
            lag: health.lag_millis.map(Duration::from_millis),
        })
    }

    /// Notifies when the leader, the term or the members may have changed.
    pub fn changes(&self) -> ClusterChanges {
        ClusterChanges::new(&self.0.leadership, self.0.stop.clone())
    }

    pub fn leases(&self) -> &Leases {
        &self.0.applied_state.default_tenant().leases
    }

    /// Replicates one of this member's own commands, without permission checks, and waits until this
    /// member has applied it. For requests of clients use [`Node::propose_for`].
    pub async fn propose(&self, body: Body, deadline: Instant) -> Result<Outcome, WriteError> {
        self.propose_for(DEFAULT_STORE, Caller::Member, body, deadline)
            .await
    }

    /// Like [`Node::propose`], for a client of any store. Its permissions are checked when the entry is applied.
    pub async fn propose_for(
        &self,
        store: StoreId,
        caller: Caller,
        body: Body,
        deadline: Instant,
    ) -> Result<Outcome, WriteError> {
        self.propose_until(store, caller, body, deadline, pending())
            .await
    }

    /// Like [`Node::propose_for`]. Once `abandoned` is ready, the command is not sent any more. If it was sent before, the
    /// future still waits for its outcome. Dropping the future also ends the sending.
    pub fn propose_until(
        &self,
        store: StoreId,
        caller: Caller,
        body: Body,
        deadline: Instant,
        abandoned: impl Future<Output = ()>,
    ) -> impl Future<Output = Result<Outcome, WriteError>> {
        self.0
            .proposer
            .propose(store, caller, body, deadline, abandoned)
    }

    /// Returns once a read of the local store is linearizable: it sees every write that any member
    /// acknowledged before the call.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), ReadError> {
        if PlantedFault::SkipReadIndex.is_planted() {
            return Ok(());
        }
        if self.0.health.is_disk_hung() {
            return Err(ReadError::Timeout);
        }
        let index = self.0.read_index.index(deadline).await?;
        if self.0.applied_state.applied_index() >= index {
            return Ok(());
        }
        timeout_at(deadline, self.0.applied_state.wait_applied(index))
            .await
            .map_err(|_| ReadError::Timeout)
    }

    pub fn status(&self) -> NodeStatus {
        let metrics = self.0.raft.data_metrics();
        let last_index = metrics.borrow_watched().last_log.map_or(0, |id| id.index);
        let applied_index = self.0.applied_state.applied_index();
        NodeStatus {
            leader: self.leader(),
            term: self.term(),
            // Raft's metrics can be behind the apply thread.
            last_index: last_index.max(applied_index),
            applied_index,
            learner: self.is_learner(),
        }
    }

    /// All members, sorted by id, with their published names and client URLs.
    pub fn members(&self) -> Vec<Member> {
        list_members(&self.0.applied_state)
    }

    /// Adds, removes, updates or promotes a member. Can be called on any member, not only on the
    /// leader. Returns once this member has applied the change.
    pub async fn change(
        &self,
        change: MembershipChange,
        deadline: Instant,
    ) -> Result<(), WriteError> {
        self.0.changer.change(change, None, deadline).await
    }

    /// Returns once this member takes part in its cluster. A voter takes part when it counts in the
    /// quorum. A learner takes part when it is in the applied membership.
    pub async fn wait_until_participating(&self) {
        let own_id = self.0.own_id;
        let participates =
            |member: &Member| member.id == own_id && (member.is_voter || member.learner);
        let is_participating =
            |applied_state: &AppliedState| list_members(applied_state).iter().any(participates);
        self.0.applied_state.wait_until(is_participating).await;
    }

    /// Returns once this member knows that it was removed from the cluster.
    pub async fn wait_until_removed(&self) -> mainstay_apply::RemovedBy {
        self.0.removal.wait().await
    }

    /// Transfers the leadership to the voter `target`, and waits at most one election timeout for
    /// `target` to become the leader. It then leads whatever the priorities are.
    pub async fn move_leader(&self, target: MemberId) -> Result<(), TransferError> {
        self.0.transfer.move_to_chosen(target).await
    }

    /// Renews leases with one round of the quorum. Returns the new time to live of each in seconds; 0 if it does not exist.
    /// Only the first lease is certain to have an answer: one that waited for the others would promise time that has passed.
    pub async fn lease_renew(
        &self,
        store: StoreId,
        ids: &[i64],
        deadline: Instant,
    ) -> Result<Vec<i64>, LeaseError> {
        self.0.lease_calls.renew(store, ids, deadline).await
    }

    /// Returns the remaining and the granted time to live of a lease, in seconds. The remaining time is -1
    /// if the lease does not exist.
    pub async fn lease_ttl(
        &self,
        store: StoreId,
        id: i64,
        deadline: Instant,
    ) -> Result<(i64, i64), LeaseError> {
        self.0.lease_calls.ttl(store, id, deadline).await
    }

    /// All lease ids, ordered by expiry.
    pub async fn lease_list(
        &self,
        store: StoreId,
        deadline: Instant,
    ) -> Result<Vec<i64>, LeaseError> {
        self.0.lease_calls.list(store, deadline).await
    }

    /// Compares the data of this member with the other members.
    pub fn corruption(&self) -> &CorruptionChecker {
        &self.0.corruption
    }

    /// Returns the reason once raft or a background task has stopped unexpectedly. The process must
    /// then stop.
    pub async fn wait_for_failure(&self) -> String {
        tokio::select! {
            // If apply or raft has stopped, other tasks end as a consequence. Report the cause.
            biased;
            reason = self.0.apply_thread.wait_for_failure() => reason,
            reason = self.wait_for_raft_failure() => format!("raft stopped: {reason}"),
            task_failure = self.0.tasks.wait_for_failure() => {
                let raft_failure = timeout(TASK_FAILURE_PAUSE, self.wait_for_raft_failure()).await;
                raft_failure.map_or(task_failure, |reason| format!("raft stopped: {reason}"))
            }
        }
    }

    /// The background tasks. Other parts of the server can add their own.
    pub fn tasks(&self) -> &Tasks {
        &self.0.tasks
    }

    async fn wait_for_raft_failure(&self) -> String {
        // `raft.metrics()` contains the reason for the failure. But these metrics change with every entry
        // and would wake the calling thread each time. So first wait until the channel of
        // `Leadership::watch` closes. That channel changes rarely, and closes when raft stops.
        let mut server_metrics = self.0.leadership.watch();
        while server_metrics.changed().await.is_ok() {}
        let mut metrics = self.0.raft.metrics();
        loop {
            if let Err(fatal) = &metrics.borrow_watched().running_state {
                return fatal.to_string();
            }
            if metrics.changed().await.is_err() {
                return "it was shut down".to_owned();
            }
        }
    }

    /// From now on, no leader hands over to this member.
    pub fn announce_stop(&self) {
        self.0.health.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Call this before the member stops. If it leads and another member can take over, it transfers
    /// the leadership.
    pub async fn resign(&self) {
        self.0.transfer.resign_before_stop().await;
    }

    /// Stops raft and all background tasks. Nothing is lost: acknowledged writes are on disk.
    pub async fn stop(&self) {
        self.0.stop.cancel();
        self.0.tasks.stop();
        if let Err(error) = self.0.raft.shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        // Ignore an error here: `wait_for_failure` reports it.
        drop(self.0.apply_thread.wait_until_applied().await);
    }

    /// The longest pauses since the last call.
    pub fn take_longest_pauses(&self) -> LongestPauses {
        self.0.pauses.take_longest()
    }

    pub fn heartbeat_gaps(&self) -> HeartbeatGaps {
        self.0.pauses.heartbeat_gaps()
    }

    pub fn metrics(&self) -> NodeMetrics {
        let data = self.0.raft.data_metrics();
        let committed = data
            .borrow_watched()
            .cluster_committed
            .map_or(0, |id| id.index);
        let applied_index = self.0.applied_state.applied_index();
        NodeMetrics {
            leader_changes: self.0.leadership.changes(),
            recent_elections: self.0.leadership.recent_elections(),
            committed_index: committed.max(applied_index),
            applied_index,
            pending: self.0.proposer.waiting_requests() as u64,
            failed: self.0.proposer.failed(),
            late_heartbeats: self.0.pauses.late_heartbeats(),
            read_indexes: self.0.read_index.rounds(),
            slow_read_indexes: self.0.read_index.slow_rounds(),
            is_volume_full: self.is_volume_full(),
            peers: self.0.peers.metrics(),
        }
    }
}
