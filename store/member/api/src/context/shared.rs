//! What the clients of all stores share: this member's node, limits, threads and metrics.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use mainstay_admission::limits::{
    LEASE_CALLS, STORE_LEASE_CALLS, STORE_WRITE_PERMITS, WRITE_PERMITS,
};
use mainstay_admission::memory::Observed;
use mainstay_admission::{FairPool, RefusalCounters, Share};
use mainstay_apply::{AppliedState, Tenant};
use mainstay_ids::StoreId;
use mainstay_logins::{LoginSettings, Logins};
use mainstay_raft::Node;
use mainstay_threads::{ConnectionSpawner, Pool, cores, names};
use mainstay_transport::Tls;
use mainstay_wire::budget::{Budget, EventBytes};
use mainstay_wire::grpc::CallMetrics;
use mainstay_wire::http::access::HttpAccess;
use mainstay_wire::http::page_cache::PageCache;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::STORAGE_VERSION;
use crate::audit::AuditLog;
use crate::limits::{CONCURRENT_BACKUPS, Limits, SCAN_THREADS_MAX, SCAN_THREADS_MIN};
use crate::member_feed::MemberFeed;
use crate::meter::{Meter, SAMPLES_MAX};
use crate::metrics::{ServiceMetrics, StorageMetrics};
use crate::rights;
use crate::spans::Spans;

/// The default quota, as in etcd.
const QUOTA_BYTES: i64 = 2 << 30;

/// How often a stopping member checks whether its large reads have ended.
const SCAN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A feature gate of etcd, and whether it is enabled here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    /// `ALPHA` or `BETA`.
    pub stage: &'static str,
    pub enabled: bool,
}

/// The arguments of [`super::Context::new`].
pub struct ContextParts {
    pub node: Node,
    pub applied_state: AppliedState,
    pub limits: Limits,
    pub client_threads: ConnectionSpawner,
    /// Writes are refused above this many bytes of logical data. 0 means the default. A negative
    /// value means no quota.
    pub quota_bytes: i64,
    /// A directory on the disk of the data directory.
    pub scratch_dir: PathBuf,
    /// Metrics of the log, of the store, and of applying entries.
    pub storage_metrics: Arc<StorageMetrics>,
    /// Lines of the server log that were dropped because the queue was full.
    pub log_dropped: Arc<AtomicU64>,
    pub audit: Option<Arc<AuditLog>>,
    /// Counts the refusals of each limit, including the limits of the listeners.
    pub refusals: RefusalCounters,
    /// TLS state of the listeners and of outgoing connections, for the metrics. Empty without TLS.
    pub tls: Vec<Tls>,
    /// `--metrics=extensive`: measure the duration of every call, by method.
    pub extensive_metrics: bool,
    pub features: Vec<Feature>,
    pub access: HttpAccess,
    pub logins: LoginSettings,
    /// `None` if calls are not traced.
    pub spans: Option<Spans>,
    /// The `incarnation` in the membership intent file of this member. `None` without such a file.
    pub incarnation: Option<u64>,
}

/// What the connections of one store share.
#[derive(Clone)]
pub(super) struct StoreParts {
    pub share: Arc<Share>,
    pub logins: Arc<Logins>,
    pub budget: Arc<Budget>,
}

/// What the stores take in their own name.
pub struct Pools {
    /// One permit for each scan thread.
    pub scans: FairPool,
    pub backups: FairPool,
    /// For the calls of `Top`.
    pub samples: FairPool,
    /// The default store needs none of the next three.
    pub writes: FairPool,
    pub compactions: FairPool,
    pub lease_calls: FairPool,
}

pub(super) fn event_bytes(tenant: &Arc<Tenant>) -> EventBytes {
    // The budget of a deleted store must not keep its data.
    let tenant = Arc::downgrade(tenant);
    Box::new(move || {
        tenant
            .upgrade()
            .map_or(0, |tenant| tenant.hub.unsent_bytes())
    })
}

pub struct Shared {
    pub node: Node,
    pub applied_state: AppliedState,
    pub limits: Limits,
    pub client_threads: ConnectionSpawner,
    pub quota_bytes: i64,
    /// The argument of the last [`super::Context::divide_memory`].
    pub(super) observed: Mutex<Observed>,
    pub scratch_dir: PathBuf,
    pub storage_metrics: Arc<StorageMetrics>,
    pub log_dropped: Arc<AtomicU64>,
    pub audit: Option<Arc<AuditLog>>,
    pub refusals: RefusalCounters,
    /// The data of `/member?watch=true`.
    pub member_feed: MemberFeed,
    pub pools: Pools,
    pub(crate) meter: Meter,
    /// For each reader of the Archive service, the task that delays the removal of compacted records.
    pub(crate) archive_readers: Mutex<HashMap<u64, AbortHandle>>,
    pub tls: Vec<Tls>,
    pub features: Vec<Feature>,
    pub calls: Arc<CallMetrics>,
    pub metrics: ServiceMetrics,
    pub access: HttpAccess,
    pub spans: Option<Spans>,
    pub incarnation: Option<u64>,
    /// Caches the metrics page.
    pub metrics_page: PageCache,
    pub variables_page: PageCache,
    pub(super) stores: Mutex<HashMap<StoreId, StoreParts>>,
    pub(super) scan_threads: Arc<Pool>,
    pub(super) is_stopping: AtomicBool,
    pub(super) stop_begun: watch::Sender<bool>,
}

impl Shared {
    pub(super) fn new(parts: ContextParts) -> io::Result<Arc<Shared>> {
        let scan_threads = cores().clamp(SCAN_THREADS_MIN, SCAN_THREADS_MAX);
        let pools = Pools {
            scans: FairPool::new(scan_threads),
            backups: FairPool::with_store_max(CONCURRENT_BACKUPS, 1),
            samples: FairPool::with_store_max(SAMPLES_MAX, 1),
            writes: FairPool::with_store_max(WRITE_PERMITS, STORE_WRITE_PERMITS),
            compactions: FairPool::with_store_max(WRITE_PERMITS, 1),
            lease_calls: FairPool::with_store_max(LEASE_CALLS, STORE_LEASE_CALLS),
        };
        Ok(Arc::new(Shared {
            stores: Mutex::default(),
            node: parts.node,
            applied_state: parts.applied_state,
            limits: parts.limits,
            client_threads: parts.client_threads,
            quota_bytes: if parts.quota_bytes == 0 {
                QUOTA_BYTES
            } else {
                parts.quota_bytes
            },
            observed: Mutex::default(),
            scratch_dir: parts.scratch_dir,
            storage_metrics: parts.storage_metrics,
            log_dropped: parts.log_dropped,
            member_feed: MemberFeed::new(&parts.refusals),
            refusals: parts.refusals,
            tls: parts.tls,
            features: parts.features,
            calls: CallMetrics::new(rights::RPCS.len(), parts.extensive_metrics),
            metrics: ServiceMetrics::default(),
            pools,
            audit: parts.audit,
            meter: Meter::default(),
            archive_readers: Mutex::default(),
            access: parts.access,
            spans: parts.spans,
            incarnation: parts.incarnation,
            metrics_page: PageCache::default(),
            variables_page: PageCache::default(),
            scan_threads: Arc::new(Pool::new(names::SCAN, scan_threads)?),
            is_stopping: AtomicBool::new(false),
            stop_begun: watch::Sender::new(false),
        }))
    }

    /// The time limit of a request that starts now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.limits.request_timeout()
    }

    /// The storage version. As in etcd, it equals the cluster version once that is decided.
    pub fn storage_version(&self) -> String {
        let decided = self.applied_state.cluster_version();
        decided.unwrap_or_else(|| STORAGE_VERSION.to_owned())
    }

    /// The number of large reads that are running now.
    pub fn active_scans(&self) -> usize {
        self.pools.scans.used()
    }

    /// Refuses further large reads, and waits for those that are running. The process must not exit
    /// while a thread is inside RocksDB.
    pub async fn stop_scans(&self) {
        self.is_stopping.store(true, SeqCst);
        while self.active_scans() > 0 {
            sleep(SCAN_CHECK_INTERVAL).await;
        }
    }

    /// `None` for the default store, and if the store has had no client on this member.
    pub(crate) fn budget_of(&self, store: StoreId) -> Option<Arc<Budget>> {
        Some(self.stores.lock().get(&store)?.budget.clone())
    }

    /// `None` if the store has had no client on this member.
    pub fn share_of(&self, store: StoreId) -> Option<Arc<Share>> {
        Some(self.stores.lock().get(&store)?.share.clone())
    }
}
