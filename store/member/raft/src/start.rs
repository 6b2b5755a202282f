//! Starts a member: creates its parts and waits until it takes part in its cluster.

pub mod bootstrap;
mod consensus;
pub mod join;
pub mod raise;
pub mod stored_data;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::future::BoxFuture;
use mainstay_apply::{AppliedState, Applier, RemovedBy, Waiters};
use mainstay_wal::Wal;
use tokio_util::sync::CancellationToken;

use self::bootstrap::{Bootstrap, BootstrapError, BootstrapState, FIRST_SILENCE};
use self::consensus::Consensus;
use crate::handler::listen::{PeerListener, accept, accept_simulated};
use crate::handler::serve::PeerServer;
use crate::handler::spares::keep_spares;
use crate::membership::change::MembershipPolicy;
use crate::membership::identity::{Identity, InitialCluster};
use crate::node::Node;
use crate::offline::force_new::{self, Force};
use crate::peer::handshake::Dialler;
use crate::process::observer::Observer;
use crate::process::random;
use crate::process::removal::Removal;
use crate::process::tasks::Tasks;
use crate::storage::snapshot::receive::Receiver;
use crate::storage::{log, log_compaction};

pub struct Settings {
    pub identity: Identity,
    /// The peer URLs of this member according to its flags.
    pub advertised_urls: Vec<String>,
    /// Used only while the log is empty.
    pub initial: InitialCluster,
    /// The member was added to a running cluster, so it waits for the leader and never forms a new
    /// cluster.
    pub joined: bool,
    /// `--accept-absent-founders`: a majority of the initial cluster may found it.
    pub accept_absent_founders: bool,
    /// The member continues alone, with its data.
    pub force: Option<Force>,
    /// A leader hands over to a voter with a higher one.
    pub leader_priority: u32,
    pub members: MembershipPolicy,
    pub heartbeat: Duration,
    pub election_timeout: Duration,
    pub pre_vote: bool,
    pub request_bytes_max: usize,
    /// See [`mainstay_apply::ApplyOptions`].
    pub quota_bytes: i64,
    pub log_compaction: log_compaction::Limits,
    /// Options of the store that replaces the current one after a snapshot from the leader.
    pub store: mainstay_mvcc::Options,
    /// Directory for snapshots that are being sent or received, on the same file system as the store.
    pub scratch_dir: PathBuf,
}

/// The parts that the server opens for the member.
pub struct Parts {
    pub wal: Wal,
    pub applier: Applier,
    pub applied_state: AppliedState,
    pub waiters: Waiters,
    /// The queues of entries follow its limit.
    pub memory: mainstay_admission::memory::Memory,
    pub peer_listeners: Vec<PeerListener>,
    /// Connects to the other members.
    pub dialler: Dialler,
    /// A flag that raft sets when it learns that this member was removed from the cluster.
    pub removal: Removal,
    pub observer: Arc<dyn Observer>,
    /// The current term, for response headers.
    pub term: Arc<AtomicU64>,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("raft log: {0}")]
    Log(std::io::Error),
    #[error("state machine: {0}")]
    Apply(std::io::Error),
    #[error("--force-new-cluster: {0}")]
    ForceNew(std::io::Error),
    #[error("{}: {}", .0.flag(), .1)]
    ForceRefused(Force, String),
    /// The same start may succeed when the other members do not answer.
    #[error("{}: {}", .0.flag(), .1)]
    ForceOpposed(Force, String),
    #[error(transparent)]
    FirstData(std::io::Error),
    #[error("raft settings: {0}")]
    Settings(String),
    #[error("cannot start raft: {0}")]
    Raft(String),
    #[error("{0}")]
    Task(String),
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
}

/// Starts the member. Returns once it takes part in its cluster, which may not have a leader yet.
/// Raft and all connections to other members run on the runtime of the caller.
pub fn start(settings: Settings, parts: Parts) -> BoxFuture<'static, Result<Node, StartError>> {
    // A future is compiled in each crate that polls it, with that crate's optimisation. This one contains all of openraft.
    Box::pin(start_node(settings, parts))
}

async fn start_node(settings: Settings, mut parts: Parts) -> Result<Node, StartError> {
    let identity = settings.identity;
    let state = parts.wal.state();
    let has_data = state.last.is_some() || parts.applied_state.applied_index() > 0;
    let has_cluster = settings.joined || has_data || state.vote.is_some();
    let applied = parts.applier.applied();
    let first_data = parts.dialler.first_data.clone();
    first_data
        .open_store(&parts.applied_state, identity.member, parts.removal.clone())
        .map_err(StartError::FirstData)?;
    let last_index = state.last.map_or(0, |last| last.index).max(applied.index());
    let is_just_restored = first_data.is_just_restored(last_index) && settings.force.is_none();
    if !has_cluster {
        first_data.begin_empty().map_err(StartError::FirstData)?;
    } else if settings.joined && !has_data {
        first_data.inherit();
    } else if !is_just_restored {
        first_data.take_part().map_err(StartError::FirstData)?;
    }
    if let Some(applied) = applied.log {
        let dropped = log::drop_stale_entries(&parts.wal, applied).await;
        dropped.map_err(StartError::Log)?;
    }
    let raise_index = match settings.force {
        Some(force) if has_data => force_new::continue_alone(force, &settings, &parts).await?,
        Some(force @ (Force::Rehearsal | Force::Failover)) => {
            let reason = "this member has not received any data of its cluster";
            return Err(StartError::ForceRefused(force, reason.to_owned()));
        }
        // Without data, `--force-new-cluster` has no effect and the member starts normally, as in etcd.
        _ => None,
    };
    if settings.force.is_none() && first_data.superseded_by().is_some() {
        parts.removal.record(RemovedBy::Force);
    }
    if applied.term() > 0 {
        let raised = stored_data::raise_vote(&parts.wal, applied.term(), identity.member).await;
        raised.map_err(StartError::Log)?;
    }
    let is_claimed = has_cluster && first_data.is_claimed();
    let listeners = std::mem::take(&mut parts.peer_listeners);
    let observer = parts.observer.clone();
    let simulated_network = parts.dialler.simulated.clone();
    let consensus = Consensus::open(&settings, parts).await?;
    let bootstrap_state = Arc::new(BootstrapState::new(
        identity,
        consensus.applied_state.clone(),
        has_cluster,
    ));
    let tasks = Tasks::default();
    let handler = consensus.handler(
        bootstrap_state.clone(),
        has_cluster && !is_just_restored && !is_claimed,
        &tasks,
    );
    let handler = Arc::new(handler);
    let stop = CancellationToken::new();
    let applied_state = consensus.applied_state.clone();
    let server = Arc::new(PeerServer {
        cluster: identity.cluster,
        own_id: identity.member,
        process: random::number(),
        advertised_urls: settings.advertised_urls.clone(),
        handler: handler.clone(),
        snapshots: Receiver::new(
            settings.scratch_dir.clone(),
            settings.store.clone(),
            move || Some(applied_state.store()),
            observer,
        ),
        founds_alone: !has_cluster && settings.initial.members.len() == 1,
        last_stranger: Default::default(),
        alone_since: force_new::alone_since(&consensus.raft, identity.member).await,
        stop: stop.clone(),
    });
    consensus.spawn(&settings, &tasks);
    for listener in listeners {
        tasks.spawn("accept peers", accept(listener, server.clone()));
    }
    tasks.spawn("keep spare connections", keep_spares(server.clone()));
    if let Some(network) = simulated_network {
        tasks.spawn("accept peers", accept_simulated(network, server.clone()));
    }
    let bootstrap = Bootstrap {
        identity,
        initial: settings.initial.clone(),
        accepts_absent: settings.accept_absent_founders,
        peers: consensus.peers.clone(),
        raft: consensus.raft.clone(),
        handler,
        bootstrap_state,
    };
    let take_part = async {
        if !has_cluster {
            bootstrap.run(&server).await?;
        } else if is_just_restored {
            bootstrap.confirm_restore(&server).await;
            first_data.take_part().map_err(StartError::FirstData)?;
            bootstrap.enable_raft();
        } else if is_claimed {
            bootstrap.wait_for_silence(&server, FIRST_SILENCE).await;
            first_data.note_claim(None).map_err(StartError::FirstData)?;
            bootstrap.enable_raft();
        }
        Ok::<(), StartError>(())
    };
    tokio::select! {
        result = take_part => result?,
        failure = tasks.wait_for_failure() => return Err(StartError::Task(failure)),
    }
    if has_cluster && consensus.members.is_only_voter() {
        // The only voter can start an election immediately.
        let elect = consensus.raft.trigger().elect(false).await;
        elect.map_err(|error| StartError::Raft(error.to_string()))?;
    }
    let node = consensus.into_node(&settings, tasks, stop);
    if let Some(index) = raise_index {
        let finished = force_new::finish(&node, index, &settings.store.dir).await;
        finished.map_err(StartError::ForceNew)?;
    }
    // Only now has a forced member applied its own recovery.
    let calls = node.clone().call_former_members();
    node.tasks().spawn_until_done("call former members", calls);
    Ok(node)
}
