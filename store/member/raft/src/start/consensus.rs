//! Creates raft and all parts around it: proposals, reads, membership changes, leases and peers.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use mainstay_apply::{AppliedState, Quota, Waiters};
use mainstay_wal::Wal;
use openraft::{Config, SnapshotPolicy};
use tokio::sync::Semaphore;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::codec::applied;
use crate::corruption::{CorruptionChecker, KeyHasher};
use crate::handler::Handler;
use crate::health::Health;
use crate::leadership::elections::Elections;
use crate::leadership::failover::Failover;
use crate::leadership::monitor::Monitor;
use crate::leadership::pauses::Pauses;
use crate::leadership::transfer::LeadershipTransfer;
use crate::leadership::{Leadership, heartbeat_timer, preference, track_leader};
use crate::member_lists::Members;
use crate::membership::change::MembershipChanger;
use crate::membership::connectivity::{self, Connectivity};
use crate::membership::identity::Identity;
use crate::membership::joining;
use crate::membership::newer_list::NewerList;
use crate::membership::own_urls::{confirm_place, warn_if_unlisted};
use crate::node::{Inner, Node};
use crate::peer::peers::Peers;
use crate::process::removal::Removal;
use crate::process::tasks::Tasks;
use crate::replication::admission::Admission;
use crate::replication::lost_entries::CommittedAtStart;
use crate::replication::network::NetworkFactory;
use crate::requests::lag::LagMeter;
use crate::requests::lease::local::LocalLeases;
use crate::requests::lease::{self, LeaseCalls};
use crate::requests::propose::{self, Proposer};
use crate::requests::read_index::ReadIndex;
use crate::start::bootstrap::BootstrapState;
use crate::start::{Parts, Settings, StartError};
use crate::storage::apply_thread::ApplyThread;
use crate::storage::log::Log;
use crate::storage::log_compaction::LogCompaction;
use crate::storage::snapshot::Source;
use crate::storage::snapshot::pins::LogPins;
use crate::storage::snapshot::transfers::Transfers;
use crate::storage::state_machine::{Raft, StateMachine};
use crate::storage::volume;

/// Maximum entries in one append. The module `log` limits the size of an append in bytes.
const APPEND_ENTRIES_MAX: u64 = 4096;
/// The size of openraft's queue for the state machine. When the queue is full, openraft's task blocks: it
/// sends no heartbeats and does not vote. Applying entries can take very long, so we choose a size that is
/// never reached. Instead, we limit the number of entries inside raft (`storage::raft_budget` on a leader).
const STATE_MACHINE_COMMANDS_MAX: u64 = u32::MAX as u64;
/// Long enough for a snapshot of any size. A lost connection ends the transfer sooner.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3600);

pub(crate) struct Consensus {
    pub raft: Raft,
    pub peers: Arc<Peers>,
    pub members: Arc<Members>,
    pub applied_state: AppliedState,
    apply_thread: Arc<ApplyThread>,
    pins: Arc<LogPins>,
    transfers: Arc<Transfers>,
    admission: Arc<Admission>,
    leadership: Arc<Leadership>,
    health: Arc<Health>,
    read_index: Arc<ReadIndex>,
    proposer: Arc<Proposer>,
    changer: Arc<MembershipChanger>,
    hasher: Arc<KeyHasher>,
    wal: Wal,
    local_leases: Arc<LocalLeases>,
    removal: Removal,
    committed_at_start: CommittedAtStart,
    term: Arc<AtomicU64>,
    pauses: Arc<Pauses>,
}

impl Consensus {
    pub async fn open(settings: &Settings, parts: Parts) -> Result<Consensus, StartError> {
        let Identity { member, cluster } = settings.identity;
        let applied_state = parts.applied_state;
        let peers = Peers::new(parts.dialler, cluster, member, parts.removal.clone());
        let peers = Arc::new(peers);
        let pins = Arc::new(LogPins::default());
        let health = Arc::new(Health {
            priority: settings.leader_priority,
            ..Health::new(settings.election_timeout)
        });
        let factory = NetworkFactory {
            applied_state: applied_state.clone(),
            health: health.clone(),
            peers: peers.clone(),
            pins: pins.clone(),
        };
        let applied_log_id = parts.applier.applied().log.as_ref().map(applied::log_id);
        let apply_thread = ApplyThread::start(
            parts.applier,
            parts.observer.clone(),
            health.apply.clone(),
            parts.memory.clone(),
        );
        let apply_thread = Arc::new(apply_thread.map_err(StartError::Apply)?);
        let transfers = Arc::new(Transfers::default());
        let of_snapshots = applied_state.clone();
        let machine = StateMachine {
            apply_thread: apply_thread.clone(),
            source: Source {
                store: Arc::new(move || of_snapshots.store()),
                scratch: settings.scratch_dir.clone(),
                transfers: transfers.clone(),
            },
            observer: parts.observer,
        };
        let log = Log::new(parts.wal.clone(), health.log.clone()).map_err(StartError::Log)?;
        let committed_at_start = CommittedAtStart::read(&parts.wal, applied_log_id, log.vote());
        let committed_at_start = committed_at_start.map_err(StartError::Log)?;
        log.forget_leader();
        let raft = open_raft(settings, log, machine, factory).await?;
        let leadership = Leadership::new(member, &raft, peers.clone(), health.clone());
        let admission = Admission {
            raft: raft.clone(),
            wal: parts.wal.clone(),
            health: health.clone(),
            applied_state: applied_state.clone(),
            quota: Quota::new(settings.quota_bytes),
            memory: parts.memory.clone(),
            log_bytes_max: Arc::new(settings.log_compaction.log_bytes_max.into()),
        };
        let shared = Shared {
            admission: Arc::new(admission),
            leadership: Arc::new(leadership),
            members: Arc::new(Members::new(member, &raft)),
            raft,
            peers,
            health,
            applied_state,
        };
        let proposer = Arc::new(shared.proposer(settings, parts.waiters));
        let changer = shared.membership_changer(settings, proposer.clone(), parts.removal.clone());
        let read_index = Arc::new(shared.read_index());
        Ok(Consensus {
            proposer,
            local_leases: Arc::new(shared.local_leases(read_index.clone())),
            read_index,
            hasher: Arc::new(KeyHasher::new(shared.applied_state.clone())),
            changer: Arc::new(changer),
            wal: parts.wal,
            removal: parts.removal,
            committed_at_start,
            term: parts.term,
            pauses: Arc::default(),
            apply_thread,
            pins,
            transfers,
            admission: shared.admission,
            raft: shared.raft,
            peers: shared.peers,
            leadership: shared.leadership,
            health: shared.health,
            members: shared.members,
            applied_state: shared.applied_state,
        })
    }

    /// Creates the handler of requests from other members.
    pub fn handler(
        &self,
        probe_responder: Arc<BootstrapState>,
        is_raft_enabled: bool,
        tasks: &Tasks,
    ) -> Handler {
        Handler {
            committed_at_start: self.committed_at_start,
            tasks: tasks.clone(),
            pauses: self.pauses.clone(),
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
            health: self.health.clone(),
            peers: self.peers.clone(),
            admission: self.admission.clone(),
            read_index: self.read_index.clone(),
            proposer: self.proposer.clone(),
            leases: self.local_leases.clone(),
            applied_state: self.applied_state.clone(),
            probe_responder,
            hasher: self.hasher.clone(),
            changer: self.changer.clone(),
            raft_enabled: watch::Sender::new(is_raft_enabled),
        }
    }

    /// Starts the background tasks.
    pub fn spawn(&self, settings: &Settings, tasks: &Tasks) {
        let (leadership, proposer) = (self.leadership.clone(), self.proposer.clone());
        let state = &self.applied_state;
        let track_leader = track_leader(leadership, state.clone(), self.term.clone());
        let revoke_expired = lease::revoke_expired(self.local_leases.clone(), proposer.clone());
        let run_lease_time = lease::run_time(self.local_leases.clone(), settings.election_timeout);
        let log_compaction = LogCompaction {
            raft: self.raft.clone(),
            applied_state: self.applied_state.clone(),
            wal: self.wal.clone(),
            pins: self.pins.clone(),
            peers: self.peers.clone(),
            health: self.health.clone(),
            limits: settings.log_compaction,
            transfers: self.transfers.clone(),
            log_bytes_max: self.admission.log_bytes_max.clone(),
        };
        let monitor = Monitor {
            own_id: settings.identity.member,
            health: self.health.clone(),
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
            peers: self.peers.clone(),
            admission: self.admission.clone(),
            transfer: self.changer.transfer.clone(),
        };
        let initial = settings.initial.members.iter();
        let list = Arc::new(NewerList {
            identity: settings.identity,
            initial_urls: initial.flat_map(|peer| peer.peer_urls.clone()).collect(),
            members: self.members.clone(),
            applied_state: state.clone(),
            fetched: Default::default(),
        });
        let check_urls = warn_if_unlisted(
            settings.advertised_urls.clone(),
            self.members.clone(),
            self.leadership.clone(),
            self.peers.dialler().resolver.clone(),
        );
        let confirm_place = confirm_place(
            settings.identity,
            settings.advertised_urls.clone(),
            self.members.clone(),
            self.peers.dialler().clone(),
        );
        tasks.spawn_until_done("confirm the place of this process", confirm_place);
        tasks.spawn("compare the peer URLs", check_urls);
        let fetch_list = list
            .clone()
            .run(self.leadership.clone(), self.peers.clone());
        let check_connections = connectivity::run(
            self.changer.connectivity.clone(),
            list,
            self.peers.clone(),
            settings.election_timeout,
        );
        let own_id = settings.identity.member;
        let watch_removal = self
            .removal
            .clone()
            .watch_applied(self.applied_state.clone(), own_id);
        let promote = joining::promote_when_ready(self.changer.clone(), self.health.clone());
        let pauses = self.pauses.clone();
        let measure_pauses = pauses.measure(
            self.raft.clone(),
            self.leadership.clone(),
            settings.heartbeat,
        );
        let elections = Elections::new(
            self.raft.clone(),
            self.leadership.clone(),
            self.health.clone(),
            settings.pre_vote,
        );
        let failover = Failover {
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
        };
        if settings.log_compaction.free_percent_min > 0 {
            let volume = volume::watch(
                settings.store.dir.clone(),
                state.clone(),
                self.wal.clone(),
                self.leadership.clone(),
            );
            tasks.spawn("watch the free space", volume);
        }
        let heartbeats = heartbeat_timer::run(
            self.raft.clone(),
            self.leadership.clone(),
            settings.heartbeat,
        );
        tasks.spawn("send heartbeats", heartbeats);
        tasks.spawn("replace a lost leader", failover.run());
        tasks.spawn("start elections", elections.run());
        tasks.spawn("measure pauses", measure_pauses);
        tasks.spawn("confirm reads", self.read_index.clone().run());
        tasks.spawn("propose", proposer.run());
        tasks.spawn("follow the leader", track_leader);
        tasks.spawn("run the time of leases", run_lease_time);
        tasks.spawn("revoke expired leases", revoke_expired);
        tasks.spawn("compact the log", log_compaction.run());
        tasks.spawn("monitor health", monitor.run());
        tasks.spawn("fetch the member list", fetch_list);
        tasks.spawn("check connections", check_connections);
        tasks.spawn_until_done("wait for the removal of this member", watch_removal);
        tasks.spawn("promote joining members", promote);
        tasks.spawn(
            "follow the priorities",
            preference::run(self.changer.transfer.clone()),
        );
        let lag = LagMeter {
            own_id,
            applied_state: state.clone(),
            read_index: self.read_index.clone(),
            health: self.health.clone(),
            dir: self.peers.dialler().first_data.dir(),
        };
        tasks.spawn("measure the lag", lag.run());
    }

    /// Creates the handle for the rest of the server. [`Node::stop`] ends the `tasks`.
    pub fn into_node(self, settings: &Settings, tasks: Tasks, stop: CancellationToken) -> Node {
        Node(Arc::new(Inner {
            own_id: settings.identity.member,
            cluster: settings.identity.cluster,
            term: self.term,
            lease_calls: LeaseCalls {
                local: self.local_leases,
                members: self.members.clone(),
                peers: self.peers.clone(),
                forwards: Arc::new(Semaphore::new(lease::FORWARDS_MAX)),
                groups: Arc::default(),
            },
            corruption: CorruptionChecker {
                members: self.members,
                peers: self.peers.clone(),
                hasher: self.hasher,
                counts: Default::default(),
                checked_compaction: Default::default(),
                applied_state: self.applied_state.clone(),
            },
            raft: self.raft,
            apply_thread: self.apply_thread,
            leadership: self.leadership,
            health: self.health,
            peers: self.peers,
            proposer: self.proposer,
            read_index: self.read_index,
            transfer: self.changer.transfer.clone(),
            changer: self.changer,
            removal: self.removal,
            applied_state: self.applied_state,
            pauses: self.pauses,
            election_timeout: settings.election_timeout,
            started: tokio::time::Instant::now(),
            store_dir: settings.store.dir.clone(),
            tasks,
            stop,
        }))
    }
}

/// The handles that most components around raft need, such as the proposer and the read index.
struct Shared {
    admission: Arc<Admission>,
    raft: Raft,
    leadership: Arc<Leadership>,
    health: Arc<Health>,
    members: Arc<Members>,
    peers: Arc<Peers>,
    applied_state: AppliedState,
}

impl Shared {
    fn proposer(&self, settings: &Settings, waiters: Waiters) -> Proposer {
        Proposer::new(propose::Parts {
            own_id: settings.identity.member,
            request_bytes_max: settings.request_bytes_max,
            quota_bytes: settings.quota_bytes,
            admission: self.admission.clone(),
            health: self.health.clone(),
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
            members: self.members.clone(),
            peers: self.peers.clone(),
            waiters,
            applied_state: self.applied_state.clone(),
        })
    }

    fn read_index(&self) -> ReadIndex {
        ReadIndex::new(
            self.raft.clone(),
            self.leadership.clone(),
            self.members.clone(),
            self.peers.clone(),
        )
    }

    fn local_leases(&self, read_index: Arc<ReadIndex>) -> LocalLeases {
        LocalLeases {
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
            read_index,
            pace: self.peers.pace(),
            list_lock: Arc::default(),
            applied_state: self.applied_state.clone(),
        }
    }

    fn membership_changer(
        &self,
        settings: &Settings,
        proposer: Arc<Proposer>,
        removal: Removal,
    ) -> MembershipChanger {
        let transfer = LeadershipTransfer {
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
            members: self.members.clone(),
            election_timeout: settings.election_timeout,
        };
        MembershipChanger {
            policy: settings.members,
            transfer: Arc::new(transfer),
            proposer,
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
            members: self.members.clone(),
            peers: self.peers.clone(),
            applied_state: self.applied_state.clone(),
            connectivity: Arc::new(Connectivity::default()),
            removal,
            change_lock: tokio::sync::Mutex::new(()),
        }
    }
}

async fn open_raft(
    settings: &Settings,
    log: Log,
    machine: StateMachine,
    factory: NetworkFactory,
) -> Result<Raft, StartError> {
    let config = Arc::new(raft_config(settings)?);
    let apply_thread = machine.apply_thread.clone();
    let raft = Raft::new(settings.identity.member, config, factory, log, machine).await;
    let raft = raft.map_err(|error| StartError::Raft(error.to_string()))?;
    // `Raft::new` has queued the committed entries that the store lacks. They may change the membership, so
    // wait until they are applied.
    let applied = apply_thread.wait_until_applied().await;
    applied.map_err(StartError::Apply)?;
    Ok(raft)
}

fn raft_config(settings: &Settings) -> Result<Config, StartError> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let election = millis(settings.election_timeout);
    let heartbeat = millis(settings.heartbeat);
    let config = Config {
        cluster_name: settings.identity.cluster.to_string(),
        heartbeat_interval: heartbeat,
        // `leadership/heartbeat_timer.rs` starts the heartbeats.
        enable_tick: false,
        // `leadership/elections.rs` starts the elections. So this range is only the time for which a member that has
        // heard from its leader votes for nobody else.
        enable_elect: false,
        election_timeout_min: election.saturating_sub(1),
        election_timeout_max: election,
        max_payload_entries: APPEND_ENTRIES_MAX,
        // Send entries from the log to a lagging member for as long as the log has them.
        replication_lag_threshold: u64::MAX / 2,
        state_machine_channel_size: Some(STATE_MACHINE_COMMANDS_MAX),
        snapshot_policy: SnapshotPolicy::Never,
        // Only `log_compaction` removes entries. openraft does not know about snapshots that are
        // being sent, so it could remove the entries that their receivers need next.
        max_in_snapshot_log_to_keep: u64::MAX,
        install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
        // A former leader must not start an election without a pre-vote: the others may have a leader.
        enable_leader_restore: Some(false),
        // A follower whose disk was restored from an older copy gets its entries again. Without this
        // setting, the leader would go on counting the entries that the follower has lost.
        allow_log_reversion: Some(true),
        ..Config::default()
    };
    config
        .validate()
        .map_err(|error| StartError::Settings(error.to_string()))
}
