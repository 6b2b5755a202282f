//! Opens the parts of a member and runs it, as `store/server` does.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Result, bail};
use mainstay_apply::{
    AppliedState, Applier, ApplyOptions, LONG_DELETE_KEYS, TenantOptions, Waiters,
};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_mvcc::Store;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::DeleteRangeRequest;
use mainstay_raft::{
    Dialler, Identity, InitialCluster, MembershipPolicy, Node, Observer, Parts, Peer,
    REMOVAL_SHUTDOWN_DELAY, Settings,
};
use mainstay_transport::Resolver;
use mainstay_wal::{ManualWriter, Wal};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::climate::{Climate, LOG_BYTES_MAX, QUOTA_BYTES};
use crate::network::socket::{Interface, peer_url};

const CLUSTER_ID: ClusterId = ClusterId(7);
/// So large that RocksDB never flushes by itself, which it would do on a thread of its own.
const WRITE_BUFFER_BYTES: usize = 1 << 30;

struct NoObserver;

impl Observer for NoObserver {}

/// Where one start of a member finds its files.
pub struct Files {
    pub log: PathBuf,
    pub store: PathBuf,
    pub scratch: PathBuf,
}

pub struct Member {
    pub state: AppliedState,
    pub wal: Wal,
    pub writer: ManualWriter,
    /// Set when the member takes part in its cluster.
    pub node: Arc<OnceLock<Node>>,
    /// Ends without an error if the member was removed.
    pub task: JoinHandle<Result<()>>,
}

pub fn member_id(climate: &Climate, host: usize) -> MemberId {
    initial_cluster(climate).member_id(&peer(host))
}

fn peer(host: usize) -> Peer {
    Peer {
        name: format!("m{host}"),
        peer_urls: vec![peer_url(host)],
        joining: false,
        lasting: false,
    }
}

fn initial_cluster(climate: &Climate) -> InitialCluster {
    InitialCluster {
        members: (0..climate.initial_members).map(peer).collect(),
        token: "simulation".to_owned(),
    }
}

impl Member {
    /// Must be called in the runtime of the member. `name` must be different for each start.
    pub fn start(
        climate: &Climate,
        host: usize,
        files: Files,
        interface: Interface,
        name: String,
    ) -> Result<Member> {
        let settings = settings(climate, host, &files);
        let log_options = mainstay_wal::Options {
            segment_bytes: LOG_BYTES_MAX / 8,
            zero_next_segment: false,
            ..mainstay_wal::Options::new(files.log)
        };
        let (wal, writer) =
            Wal::open_without_thread(mainstay_raft::check_data(log_options, &files.store)?)?;
        let (store, store_writer) = Store::open(settings.store.clone())?;
        let (started, waiters) = (Instant::now(), Waiters::default());
        let clock = Arc::new(move || started.elapsed());
        let options = ApplyOptions {
            member_id: settings.identity.member,
            quota_bytes: QUOTA_BYTES,
            long_delete_keys: LONG_DELETE_KEYS,
            tenants: TenantOptions {
                leases: mainstay_lease::Options::new(settings.election_timeout, clock),
                ..TenantOptions::default()
            },
        };
        let applier = Applier::open(options, store, store_writer, waiters.clone())?;
        let state = applier.applied_state();
        let mut dialler = Dialler::new(Resolver::system()?, None, settings.election_timeout);
        dialler.simulated = Some(Arc::new(interface));
        let parts = Parts {
            memory: mainstay_admission::memory::Memory::unlimited(),
            wal: wal.clone(),
            applier,
            applied_state: state.clone(),
            waiters,
            peer_listeners: Vec::new(),
            dialler,
            removal: Default::default(),
            observer: Arc::new(NoObserver),
            term: Arc::default(),
        };
        let node = Arc::new(OnceLock::new());
        let task = tokio::spawn(run(settings, parts, node.clone(), name));
        Ok(Member {
            state,
            wal,
            writer,
            node,
            task,
        })
    }
}

fn settings(climate: &Climate, host: usize, files: &Files) -> Settings {
    let election_timeout = climate.timeouts[host];
    Settings {
        identity: Identity {
            member: member_id(climate, host),
            cluster: CLUSTER_ID,
        },
        advertised_urls: peer(host).peer_urls,
        initial: initial_cluster(climate),
        joined: host >= climate.initial_members,
        accept_absent_founders: false,
        force: None,
        leader_priority: climate.priorities[host],
        members: MembershipPolicy {
            strict: true,
            learners_max: 1,
        },
        heartbeat: climate.timeout / 10,
        election_timeout,
        pre_vote: climate.pre_vote,
        request_bytes_max: 3 << 19,
        quota_bytes: QUOTA_BYTES,
        log_compaction: climate.log_limits,
        store: mainstay_mvcc::Options {
            cache: mainstay_mvcc::BlockCache::new(1 << 20),
            write_buffer_bytes: WRITE_BUFFER_BYTES,
            manual_background: true,
            ..mainstay_mvcc::Options::new(&files.store)
        },
        scratch_dir: files.scratch.clone(),
    }
}

async fn run(
    settings: Settings,
    parts: Parts,
    started: Arc<OnceLock<Node>>,
    name: String,
) -> Result<()> {
    let (state, timeout) = (parts.applied_state.clone(), settings.election_timeout);
    let node = mainstay_raft::start(settings, parts).await?;
    let node = started.get_or_init(|| node);
    let serve = async {
        publish(node, &state, name, timeout).await?;
        node.spawn_patrol(mainstay_raft::OnDifference::Stop);
        std::future::pending().await
    };
    tokio::select! {
        result = serve => return result,
        failure = node.wait_for_failure() => bail!("{failure}"),
        _ = node.wait_until_removed() => {}
    }
    sleep(REMOVAL_SHUTDOWN_DELAY).await;
    Ok(())
}

/// The server is ready only after this step. So it must end soon after the member has applied its entry.
async fn publish(node: &Node, state: &AppliedState, name: String, timeout: Duration) -> Result<()> {
    let is_published = |state: &AppliedState| {
        state
            .attributes(node.member_id())
            .is_some_and(|it| it.name == name)
    };
    let too_late = async {
        // A later attempt may be lost on its way, and then waits for its time limit.
        if tokio::time::timeout(timeout * 5, state.wait_until(is_published))
            .await
            .is_err()
        {
            std::future::pending::<()>().await;
        }
        // A further attempt may begin after a pause. It takes no longer than two later writes that both succeed.
        let write = || {
            let nothing = Body::DeleteRange(DeleteRangeRequest {
                key: "nothing".into(),
                ..Default::default()
            });
            node.propose(nothing, Instant::now() + timeout * 20)
        };
        let two_writes = async || loop {
            sleep(Duration::from_secs(1)).await;
            if write().await.is_ok() && write().await.is_ok() {
                break;
            }
        };
        let grace = timeout + Duration::from_secs(1);
        let began = Instant::now();
        two_writes().await;
        if began.elapsed() > grace {
            // The connection has stalled, and may have lost that attempt. The next one begins after five timeouts.
            sleep(timeout * 5).await;
            two_writes().await;
        }
        sleep(grace).await;
    };
    tokio::select! {
        () = node.publish(name.clone(), Vec::new()) => Ok(()),
        () = too_late => bail!("the member still waits for its own entry, which it has applied"),
    }
}
