//! Members that communicate over loopback, with stores in temporary directories.

#[path = "slow_disk.rs"]
mod slow_disk;

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mainstay_apply::{Applier, ApplyOptions, Outcome, TenantOptions, Waiters};
use mainstay_ids::ClusterId;
use mainstay_lease::Leases;
use mainstay_mvcc::Store;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::PutRequest;
use mainstay_raft::{
    Dialler, Identity, InitialCluster, LogCompactionLimits, MembershipPolicy, Node, Observer,
    Parts, Peer, PeerListener, Removal, Settings, WriteError,
};
use mainstay_transport::{ConnectionLimit, ConnectionLimiter, ListenSocket, Resolver};
use mainstay_wal::Wal;
use tempfile::TempDir;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use self::slow_disk::SlowDisk;

pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
pub const LOG_BYTES_MAX: u64 = 8 << 20;

/// Held by tests that keep the processors busy, and by tests that such a load would disturb.
pub static CPU: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

pub struct NoopObserver;

impl Observer for NoopObserver {}

pub struct Member {
    pub node: Node,
    pub leases: Leases,
    /// Runtime of the member's thread.
    pub runtime: Handle,
    /// Directory of the member's log and store.
    pub dir: TempDir,
    pub log_disk: SlowDisk,
    peer: Peer,
    initial: InitialCluster,
    /// The member's thread ends when this is dropped, so that it takes no CPU time from the next test.
    in_use: Option<(oneshot::Sender<()>, ThreadEnd)>,
}

/// Waits for the member's thread when it is dropped. A store that closes while the process exits locks a
/// static mutex of RocksDB that is already destroyed, and aborts.
struct ThreadEnd {
    ended: parking_lot::Mutex<mpsc::Receiver<()>>,
    log_disk: SlowDisk,
}

impl Drop for ThreadEnd {
    fn drop(&mut self) {
        self.log_disk.set_delay(Duration::ZERO);
        if !thread::panicking() {
            let ended = self.ended.lock().recv_timeout(Duration::from_secs(60));
            assert_eq!(ended, Err(mpsc::RecvTimeoutError::Disconnected));
        }
    }
}

/// A member that was stopped. It can start again at the same address.
pub struct StoppedMember {
    peer: Peer,
    initial: InitialCluster,
}

/// Keeps the thread of a member blocked until this value is dropped.
pub struct FrozenMember {
    _resume: mpsc::Sender<()>,
}

impl Member {
    pub fn put(&self, key: &str, limit: Duration) -> Result<Outcome, WriteError> {
        let receiver = self.propose(Member::put_command(key), limit);
        receiver.recv().expect("the member runs")
    }

    pub fn peer_url(&self) -> &str {
        &self.peer.peer_urls[0]
    }

    pub fn put_command(key: &str) -> Body {
        Body::Put(PutRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Bytes::from_static(b"value"),
            ..PutRequest::default()
        })
    }

    /// Proposes a command without waiting for the result.
    pub fn propose(
        &self,
        body: Body,
        limit: Duration,
    ) -> mpsc::Receiver<Result<Outcome, WriteError>> {
        let node = self.node.clone();
        let (sender, receiver) = mpsc::channel();
        self.runtime.spawn(async move {
            let deadline = tokio::time::Instant::now() + limit;
            let _ = sender.send(node.propose(body, deadline).await);
        });
        receiver
    }

    /// Blocks the member's thread. The connections stay open, so to the others the member looks
    /// like a machine without network.
    pub fn freeze(&self) -> FrozenMember {
        let (resume, wait) = mpsc::channel::<()>();
        let (blocked, until_blocked) = mpsc::channel();
        self.runtime.spawn(async move {
            blocked.send(()).expect("the test waits");
            // Returns when the sender is dropped.
            let _ = wait.recv();
        });
        until_blocked.recv().expect("the member runs");
        FrozenMember { _resume: resume }
    }

    /// Copies the member's log and store, as a backup tool does while the member runs.
    pub fn copy_data(&self) -> TempDir {
        let _frozen = self.freeze();
        let copy = tempfile::tempdir().expect("a directory");
        copy_files(self.dir.path(), copy.path()).expect("a copy");
        copy
    }

    pub fn log_bytes(&self) -> u64 {
        let files = std::fs::read_dir(self.dir.path().join("wal")).expect("a log");
        // A file may be removed in the meantime.
        let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        sizes.sum()
    }

    pub fn stop(self) -> StoppedMember {
        self.runtime.block_on(self.node.stop());
        StoppedMember {
            peer: self.peer,
            initial: self.initial,
        }
    }
}

impl StoppedMember {
    /// Starts the member with the data in `dir`.
    pub fn start(self, dir: TempDir) -> Member {
        let address = self.peer.peer_urls[0].trim_start_matches("http://");
        let wait_start = Instant::now();
        let listener = loop {
            // The stopped member closes its listener a moment later.
            match TcpListener::bind(address) {
                Ok(listener) => break listener,
                Err(error) => assert!(wait_start.elapsed() < Duration::from_secs(10), "{error}"),
            }
            thread::sleep(Duration::from_millis(10));
        };
        let (sender, receiver) = mpsc::channel();
        spawn(
            self.peer,
            self.initial,
            listener,
            dir,
            ELECTION_TIMEOUT,
            sender,
        );
        receiver.recv().expect("the member starts")
    }
}

pub fn wait_until(what: &str, mut is_true: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_true() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        thread::sleep(Duration::from_millis(10));
    }
}

fn copy_files(from: &Path, to: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            std::fs::create_dir(&copy)?;
            copy_files(&entry.path(), &copy)?;
        } else {
            std::fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}

/// Starts a cluster and waits until it has a leader. Returns the members, with the leader first.
pub fn cluster(size: usize) -> Vec<Member> {
    cluster_with_timeout(size, ELECTION_TIMEOUT)
}

pub fn cluster_with_timeout(size: usize, election_timeout: Duration) -> Vec<Member> {
    let listeners: Vec<_> = (0..size)
        .map(|_| TcpListener::bind("127.0.0.1:0").expect("a port"))
        .collect();
    let initial = InitialCluster {
        members: listeners
            .iter()
            .enumerate()
            .map(|(number, listener)| Peer {
                name: format!("m{number}"),
                peer_urls: vec![format!("http://{}", listener.local_addr().expect("bound"))],
                joining: false,
                lasting: false,
            })
            .collect(),
        token: "test".to_owned(),
    };
    let (sender, receiver) = mpsc::channel();
    for (peer, listener) in initial.members.iter().zip(listeners) {
        let dir = tempfile::tempdir().expect("a directory");
        spawn(
            peer.clone(),
            initial.clone(),
            listener,
            dir,
            election_timeout,
            sender.clone(),
        );
    }
    drop(sender);
    let mut members: Vec<Member> = receiver.iter().take(size).collect();
    assert_eq!(members.len(), size, "every member has started");
    let wait_start = Instant::now();
    loop {
        if let Some(leader) = members.iter().position(|member| member.node.is_leader()) {
            members.swap(0, leader);
            return members;
        }
        assert!(wait_start.elapsed() < Duration::from_secs(60), "no leader");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Starts a member on its own thread. Sends the member through `sender` when it has started.
fn spawn(
    peer: Peer,
    initial: InitialCluster,
    listener: TcpListener,
    dir: TempDir,
    election_timeout: Duration,
    sender: mpsc::Sender<Member>,
) {
    thread::spawn(move || {
        // Dropped after the runtime, whose tasks hold the store.
        let (_runs, ended) = mpsc::channel();
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        runtime.block_on(async {
            let mut member = start(peer, initial, listener, dir, election_timeout).await;
            let (in_use, dropped) = oneshot::channel();
            let end = ThreadEnd {
                ended: ended.into(),
                log_disk: member.log_disk.clone(),
            };
            member.in_use = Some((in_use, end));
            // Fails if the test has already ended.
            let _ = sender.send(member);
            let _ = dropped.await;
        });
    });
}

async fn start(
    peer: Peer,
    initial: InitialCluster,
    listener: TcpListener,
    dir: TempDir,
    election_timeout: Duration,
) -> Member {
    let path = dir.path();
    let identity = Identity {
        member: initial.member_id(&peer),
        cluster: ClusterId(7),
    };
    let log_disk = SlowDisk::default();
    let wal = Wal::open(mainstay_wal::Options {
        // There are no power cuts in these tests, and without syncs commits are faster.
        sync: false,
        storage: Arc::new(log_disk.clone()),
        segment_bytes: LOG_BYTES_MAX / 8,
        zero_next_segment: false,
        ..mainstay_wal::Options::new(path.join("wal"))
    })
    .expect("a log");
    let store_options = store_options(path);
    let (store, writer) = Store::open(store_options.clone()).expect("a store");
    let epoch = Instant::now();
    let clock = Arc::new(move || epoch.elapsed());
    let tenants = TenantOptions {
        leases: mainstay_lease::Options::new(ELECTION_TIMEOUT, clock),
        ..TenantOptions::default()
    };
    let waiters = Waiters::default();
    let options = ApplyOptions {
        long_delete_keys: mainstay_apply::LONG_DELETE_KEYS,
        member_id: identity.member,
        quota_bytes: 1 << 30,
        tenants,
    };
    let applier = Applier::open(options, store, writer, waiters.clone()).expect("an applier");
    let leases = applier.applied_state().default_tenant().leases.clone();
    listener.set_nonblocking(true).expect("a socket");
    let socket = tokio::net::TcpListener::from_std(listener).expect("a socket");
    let connections = ConnectionLimit {
        max: 100,
        refused: Arc::default(),
    };
    let parts = Parts {
        memory: mainstay_admission::memory::Memory::new(256 << 20),
        wal,
        applied_state: applier.applied_state(),
        applier,
        waiters,
        peer_listeners: vec![PeerListener {
            socket: ListenSocket::Tcp(socket),
            tls: None,
            limiter: ConnectionLimiter::new("peer", connections.clone(), connections),
        }],
        dialler: Dialler::new(
            Resolver::system().expect("a resolver"),
            None,
            ELECTION_TIMEOUT,
        ),
        removal: Removal::default(),
        observer: Arc::new(NoopObserver),
        term: Arc::new(AtomicU64::new(0)),
    };
    let settings = settings(
        identity,
        initial.clone(),
        store_options,
        path,
        election_timeout,
    );
    let node = mainstay_raft::start(settings, parts).await;
    Member {
        node: node.expect("the member starts"),
        leases,
        runtime: Handle::current(),
        dir,
        log_disk,
        peer,
        initial,
        in_use: None,
    }
}

fn settings(
    identity: Identity,
    initial: InitialCluster,
    store: mainstay_mvcc::Options,
    dir: &Path,
    election_timeout: Duration,
) -> Settings {
    let own = initial
        .by_id()
        .into_iter()
        .find(|(id, _)| *id == identity.member);
    Settings {
        advertised_urls: own.unwrap().1.peer_urls,
        identity,
        initial,
        joined: false,
        accept_absent_founders: false,
        force: None,
        leader_priority: 0,
        members: MembershipPolicy {
            strict: true,
            learners_max: 1,
        },
        heartbeat: Duration::from_millis(100),
        election_timeout,
        pre_vote: true,
        request_bytes_max: 64 << 20,
        quota_bytes: 1 << 30,
        log_compaction: LogCompactionLimits {
            unflushed_entries_max: 100_000,
            catchup_entries: 5000,
            catchup_bytes: 0,
            log_bytes_max: LOG_BYTES_MAX,
            // The tests must not depend on how full the disk of this machine is.
            free_percent_min: 0,
        },
        store,
        scratch_dir: dir.join("transfer"),
    }
}

pub fn store_options(dir: &Path) -> mainstay_mvcc::Options {
    mainstay_mvcc::Options {
        cache: mainstay_mvcc::BlockCache::new(1 << 20),
        write_buffer_bytes: 4 << 20,
        ..mainstay_mvcc::Options::new(dir.join("store"))
    }
}
