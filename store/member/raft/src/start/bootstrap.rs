//! Forms a new cluster, exactly once.
//!
//! A member without data sends a probe to all other members of its initial cluster. It initialises raft
//! only if all of them answer, and are in no cluster yet: an absent member may have the data of this cluster. They must also have the same
//! initial cluster and token. (The cluster id is a hash of both, and members compare ids when they connect.)
//!
//! If another member already belongs to a running cluster, there are two cases. If this member has never
//! started in that cluster, it joins. Otherwise its data was lost, and it refuses to start, as in etcd: a
//! member that has forgotten its votes and entries could undo decisions of a quorum.

mod restored;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use mainstay_transport::is_local_url;
use tokio::time::sleep;

pub use self::restored::FIRST_SILENCE;
use crate::handler::serve::PeerServer;
use crate::handler::{Handler, ProbeResponder};
use crate::membership::identity::{Identity, InitialCluster};
use crate::membership::versions::Versions;
use crate::peer::first_data::ADVICE;
use crate::peer::frame::MessageKind;
use crate::peer::peers::Peers;
use crate::storage::state_machine::Raft;
use crate::types::Peer;

/// Pause between two rounds. In each round, this member sends a probe to all other initial members.
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// Timeout of one request to one member.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of rounds between two log messages while this member waits for others.
const ROUNDS_PER_LOG: u32 = 25;
/// How long a founder listens for members that were added later, and so are not in its list. They call at least every two seconds.
const FOUNDER_SILENCE: Duration = Duration::from_secs(3);

const ABSENT_FOUNDERS: &str = "this member has no data, and waits for all members of the initial cluster, because an absent one may \
    have the data. If the cluster is new and they cannot start yet, --accept-absent-founders lets a majority form it";

/// The member keeps waiting, because the other cluster may be about to stop.
const OTHER_CLUSTER: &str = "this member has no data, and other members of --initial-cluster belong \
    to another cluster. Stop this member, and correct its flags. To form a new cluster, give all \
    members the same --initial-cluster and --initial-cluster-token. To join the running cluster, \
    remove this member from it, add it again, and start it with --initial-cluster-state=existing";

#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    #[error(
        "member {member} has already been bootstrapped, but its data directory is empty; \
         remove it from the cluster and add it again"
    )]
    AlreadyBootstrapped { member: MemberId },
    #[error(
        "the cluster has already been bootstrapped: member {member} has restored or imported data, but the data directory \
         of this member is empty. Check --data-dir. {ADVICE}"
    )]
    OtherData { member: MemberId },
    #[error("cannot initialise raft: {0}")]
    Raft(String),
}

/// What this member tells others about itself before a cluster exists.
pub struct BootstrapState {
    identity: Identity,
    applied_state: AppliedState,
    /// Whether this member belongs to a cluster.
    has_cluster: AtomicBool,
}

impl BootstrapState {
    pub fn new(
        identity: Identity,
        applied_state: AppliedState,
        has_cluster: bool,
    ) -> BootstrapState {
        BootstrapState {
            identity,
            applied_state,
            has_cluster: AtomicBool::new(has_cluster),
        }
    }
}

impl ProbeResponder for BootstrapState {
    fn probe(&self, from: MemberId) -> peer::ProbeResponse {
        peer::ProbeResponse {
            member: self.identity.member.0,
            cluster: self.identity.cluster.0,
            formed: self.has_cluster.load(Ordering::Acquire),
            bootstrapped: self.applied_state.attributes(from).is_some(),
            versions: Some(Versions::OWN.encode()),
            health: None,
            has_spare: None,
            durable_index: None,
            leads: false,
            unreached: Vec::new(),
        }
    }
}

pub struct Bootstrap {
    pub identity: Identity,
    pub initial: InitialCluster,
    /// A majority may found the cluster.
    pub accepts_absent: bool,
    pub peers: Arc<Peers>,
    pub raft: Raft,
    pub handler: Arc<Handler>,
    pub bootstrap_state: Arc<BootstrapState>,
}

impl Bootstrap {
    /// Returns once this member may take part in its cluster.
    pub async fn run(&self, server: &PeerServer) -> Result<(), BootstrapError> {
        let members = self.initial.by_id();
        if !server.advertised_urls.iter().all(|url| is_local_url(url)) {
            tracing::info!("listening for members of an earlier cluster before forming a new one");
            self.wait_for_silence(server, FOUNDER_SILENCE).await;
        }
        let needed = match self.accepts_absent {
            true => members.len() / 2 + 1,
            false => members.len(),
        };
        let mut rounds = 0_u32;
        loop {
            let responses = self.probe(&members).await;
            let is_remembered = responses.iter().any(|it| it.formed && it.bootstrapped);
            if is_remembered || self.peers.dialler().first_data.is_remembered() {
                let member = self.identity.member;
                return Err(BootstrapError::AlreadyBootstrapped { member });
            }
            let cluster_exists = responses.iter().any(|it| it.formed);
            let members_without_cluster = 1 + responses.len();
            if cluster_exists {
                tracing::info!("the cluster exists already; waiting for its leader");
                self.enable_raft();
                return Ok(());
            }
            if let Some(member) = self.peers.dialler().first_data.stranger() {
                return Err(BootstrapError::OtherData { member });
            }
            if members_without_cluster >= needed && !self.has_older_member() {
                return self.initialise(members).await;
            }
            if rounds.is_multiple_of(ROUNDS_PER_LOG) {
                self.log_absent(&members, &responses);
                if self.peers.reaches_other_cluster() {
                    tracing::warn!("{OTHER_CLUSTER}");
                }
            }
            rounds = rounds.wrapping_add(1);
            sleep(ROUND_PAUSE).await;
        }
    }

    fn log_absent(&self, members: &[(MemberId, Peer)], responses: &[peer::ProbeResponse]) {
        let has_answered = |id: MemberId| {
            id == self.identity.member || responses.iter().any(|it| MemberId(it.member) == id)
        };
        let absent = members.iter().filter(|(id, _)| !has_answered(*id));
        let listed = absent.map(|(_, peer)| format!("{}={}", peer.name, peer.peer_urls.join(",")));
        let absent = Vec::from_iter(listed).join(",");
        match self.accepts_absent {
            true => tracing::info!(absent, "waiting for a majority of the initial cluster"),
            false => tracing::info!(absent, "{ABSENT_FOUNDERS}"),
        }
    }

    /// An older member does not answer probes, but may have the data of this cluster.
    fn has_older_member(&self) -> bool {
        self.peers.dialler().older_members.running().is_some()
    }

    /// The responses of the other members that answer.
    async fn probe(&self, members: &[(MemberId, Peer)]) -> Vec<peer::ProbeResponse> {
        let request = peer::ProbeRequest {
            member: self.identity.member.0,
            ..Default::default()
        };
        let others = members.iter().filter(|(id, _)| *id != self.identity.member);
        let responses = join_all(others.map(|(id, node)| {
            let client = self.peers.client(*id, node);
            async move {
                client
                    .call(MessageKind::Probe, &request, PROBE_TIMEOUT)
                    .await
                    .ok()
            }
        }));
        Vec::from_iter(responses.await.into_iter().flatten())
    }

    async fn initialise(&self, members: Vec<(MemberId, Peer)>) -> Result<(), BootstrapError> {
        let members: BTreeMap<MemberId, Peer> = members.into_iter().collect();
        self.enable_raft();
        match self.raft.initialize(members).await {
            Ok(()) => Ok(()),
            // Another member has initialised the cluster first, and its entries have already
            // arrived.
            Err(openraft::errors::RaftError::APIError(
                openraft::errors::InitializeError::NotAllowed(_),
            )) => Ok(()),
            Err(error) => Err(BootstrapError::Raft(error.to_string())),
        }
    }

    /// From now on this member votes and accepts entries.
    pub fn enable_raft(&self) {
        self.bootstrap_state
            .has_cluster
            .store(true, Ordering::Release);
        self.handler.raft_enabled.send_replace(true);
    }
}
