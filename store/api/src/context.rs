//! What all services share: this member's node, store, watch hub, limits and metrics.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use mainstay_apply::{AppliedState, Outcome, PermissionCheck};
use mainstay_auth::{Auth, Caller, Error as AuthError, Registry};
use mainstay_lease::Leases;
use mainstay_mvcc::Store;
use mainstay_proto::{entry::command::Body, etcdserverpb::ResponseHeader};
use mainstay_raft::{Node, ProposeError};
use mainstay_threads::{ConnectionSpawner, Pool, cores, names, run_in_own_task};
use mainstay_transport::Tls;
use mainstay_watch::Hub;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::error::Error;
use crate::http::member::feed::MemberFeed;
use crate::http::page_cache::PageCache;
use crate::http_access::HttpAccess;
use crate::limits::{CONCURRENT_BACKUPS, Limits, SCAN_THREADS_MAX, SCAN_THREADS_MIN};
use crate::logins::{LoginSettings, Logins};
use crate::metadata::RequestMetadata;
use crate::metrics::{RefusalCounters, ServiceMetrics, StorageMetrics};
use crate::spans::Spans;
use crate::wire::budget::Budget;
use crate::wire::grpc::CallMetrics;
use crate::{header, rights};

/// The etcd version that this server reports. Kubernetes uses it to decide which features to
/// enable.
pub const SERVER_VERSION: &str = "3.7.1";
/// The cluster version once it is decided.
pub const CLUSTER_VERSION: &str = "3.7.0";
/// The storage version before a cluster version is decided.
pub const STORAGE_VERSION: &str = "3.7.0";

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

/// The arguments of [`Context::new`].
pub struct ContextParts {
    pub node: Node,
    pub hub: Hub,
    pub leases: Leases,
    pub applied_state: AppliedState,
    pub limits: Limits,
    pub client_threads: ConnectionSpawner,
    /// Writes are refused above this many bytes of logical data. 0 means the default. A negative
    /// value means no quota.
    pub quota_bytes: i64,
    /// Above this memory of the index of keys, the member raises NOSPACE.
    pub index_bytes_max: Option<u64>,
    /// A directory on the disk of the data directory.
    pub scratch_dir: PathBuf,
    /// Metrics of the log, of the store, and of applying entries.
    pub storage_metrics: Arc<StorageMetrics>,
    /// Lines of the server log that were dropped because the queue was full.
    pub log_dropped: Arc<AtomicU64>,
    /// Counts the refusals of each limit, including the limits of the listeners.
    pub refusals: RefusalCounters,
    /// TLS state of the listeners and of outgoing connections, for the metrics. Empty without TLS.
    pub tls: Vec<Tls>,
    /// `--metrics=extensive`: measure the duration of every call, by method.
    pub extensive_metrics: bool,
    pub features: Vec<Feature>,
    pub access: HttpAccess,
    pub auth: Auth,
    pub logins: LoginSettings,
    /// `None` if calls are not traced.
    pub spans: Option<Spans>,
    /// The `incarnation` in the membership intent file of this member. `None` without such a file.
    pub incarnation: Option<u64>,
}

/// Shared by all requests.
pub struct Context {
    pub node: Node,
    pub hub: Hub,
    pub leases: Leases,
    pub applied_state: AppliedState,
    pub limits: Limits,
    pub client_threads: ConnectionSpawner,
    pub quota_bytes: i64,
    pub index_bytes_max: Option<u64>,
    pub scratch_dir: PathBuf,
    pub storage_metrics: Arc<StorageMetrics>,
    pub log_dropped: Arc<AtomicU64>,
    pub refusals: RefusalCounters,
    /// The data of `/member?watch=true`.
    pub member_feed: MemberFeed,
    /// Limits how many backups run at the same time.
    pub backup_permits: Arc<Semaphore>,
    pub tls: Vec<Tls>,
    pub features: Vec<Feature>,
    pub calls: Arc<CallMetrics>,
    pub metrics: ServiceMetrics,
    pub access: HttpAccess,
    pub logins: Logins,
    pub spans: Option<Spans>,
    pub incarnation: Option<u64>,
    /// Caches the metrics page.
    pub metrics_page: PageCache,
    pub variables_page: PageCache,
    /// Limits the memory of requests and responses.
    pub budget: Arc<Budget>,
    scan_pool: Arc<Pool>,
    scan_threads: usize,
    /// Has one permit for each thread of `scan_pool`.
    scans: Arc<Semaphore>,
}

/// Shows that a read was permitted. Contains the auth revision at which the permission was checked,
/// or `None` while authentication is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Permit(Option<u64>);

impl Permit {
    fn of(registry: &Registry) -> Permit {
        Permit(registry.is_enabled().then(|| registry.revision()))
    }
}

impl Context {
    /// # Errors
    /// If the threads for large reads cannot be created.
    pub fn new(parts: ContextParts) -> io::Result<Arc<Context>> {
        let scan_threads = cores().clamp(SCAN_THREADS_MIN, SCAN_THREADS_MAX);
        let budget = Budget::new(parts.refusals.clone());
        let logins = Logins::new(parts.auth, parts.applied_state.clone(), parts.logins);
        Ok(Arc::new(Context {
            logins,
            node: parts.node,
            hub: parts.hub,
            leases: parts.leases,
            applied_state: parts.applied_state,
            limits: parts.limits,
            client_threads: parts.client_threads,
            quota_bytes: if parts.quota_bytes == 0 {
                QUOTA_BYTES
            } else {
                parts.quota_bytes
            },
            index_bytes_max: parts.index_bytes_max,
            scratch_dir: parts.scratch_dir,
            storage_metrics: parts.storage_metrics,
            log_dropped: parts.log_dropped,
            member_feed: MemberFeed::new(&parts.refusals),
            refusals: parts.refusals,
            tls: parts.tls,
            features: parts.features,
            calls: CallMetrics::new(rights::RPCS.len(), parts.extensive_metrics),
            metrics: ServiceMetrics::default(),
            backup_permits: Arc::new(Semaphore::new(CONCURRENT_BACKUPS)),
            access: parts.access,
            spans: parts.spans,
            incarnation: parts.incarnation,
            metrics_page: PageCache::default(),
            variables_page: PageCache::default(),
            budget,
            scan_pool: Arc::new(Pool::new(names::SCAN, scan_threads)?),
            scan_threads,
            scans: Arc::new(Semaphore::new(scan_threads)),
        }))
    }

    /// The time limit of a request that starts now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.limits.request_timeout()
    }

    /// The current store. Do not keep it: a snapshot from the leader replaces it.
    pub fn store(&self) -> Store {
        self.applied_state.store()
    }

    /// The storage version. As in etcd, it equals the cluster version once that is decided.
    pub fn storage_version(&self) -> String {
        let decided = self.applied_state.cluster_version();
        decided.unwrap_or_else(|| STORAGE_VERSION.to_owned())
    }

    /// A response header with the current revision of the store.
    pub fn header(&self) -> ResponseHeader {
        header::at(&self.node, self.store().revision())
    }

    /// Verifies the credentials of a request and returns its user.
    pub async fn identify(&self, metadata: &RequestMetadata) -> Result<Caller, Error> {
        let deadline = self.deadline();
        self.logins.identify(&metadata.credentials, deadline).await
    }

    /// Checks whether the user of a request can read. After reading, call
    /// [`Context::ensure_auth_unchanged`] before you return the data.
    pub async fn permit(
        &self,
        metadata: &RequestMetadata,
        require: impl FnOnce(&PermissionCheck<'_>) -> Result<(), AuthError>,
    ) -> Result<Permit, Status> {
        if !self.logins.registry().is_enabled() {
            return Ok(Permit(None));
        }
        let credentials = &metadata.credentials;
        let identified = self
            .logins
            .identify_with_registry(credentials, self.deadline());
        let (caller, registry) = identified.await?;
        let check = PermissionCheck {
            registry: &registry,
            caller: &caller,
            leases: &self.leases,
        };
        require(&check).map_err(Error::from)?;
        Ok(Permit::of(&registry))
    }

    /// Fails if users or roles have changed since the permission was checked, or if authentication was
    /// enabled or disabled. Otherwise a user could read data that was written after the user had lost the
    /// permission.
    pub fn ensure_auth_unchanged(&self, permit: Permit) -> Result<(), Error> {
        match Permit::of(&self.logins.registry()) == permit {
            true => Ok(()),
            false => Err(Error::AuthOldRevision),
        }
    }

    /// Proposes a command and waits until it is applied on this member. The permissions are checked
    /// when the command is applied. `encoded_bytes` is the size of the request of the client.
    pub async fn propose(
        &self,
        metadata: &RequestMetadata,
        body: Body,
        encoded_bytes: usize,
    ) -> Result<Outcome, Status> {
        let caller = self.identify(metadata).await?;
        if self.limits.exceeds_request_bytes(encoded_bytes) {
            return Err(Error::RequestTooLarge.into());
        }
        metadata.add_event("Send raft proposal");
        let outcome = self.node.propose_for(caller, body, self.deadline());
        let outcome = outcome.await;
        if matches!(outcome, Ok(_) | Err(ProposeError::Apply(_))) {
            metadata.add_event("Receive raft result");
        }
        Ok(outcome.map_err(Error::from)?)
    }

    /// Waits until a read of the local store sees every write that was confirmed before this call.
    pub async fn read_barrier(&self) -> Result<(), Status> {
        let result = self.node.read_barrier(self.deadline()).await;
        Ok(result.map_err(|error| {
            self.metrics.read_indexes_failed.inc();
            Error::from(error)
        })?)
    }

    /// The number of large reads that are running now.
    pub fn active_scans(&self) -> usize {
        let idle = self.scans.available_permits();
        self.scan_threads.saturating_sub(idle)
    }

    /// Refuses further large reads, and waits for those that are running. The process must not exit
    /// while a thread is inside RocksDB.
    pub async fn stop_scans(&self) {
        self.scans.close();
        while self.active_scans() > 0 {
            sleep(SCAN_CHECK_INTERVAL).await;
        }
    }

    /// Runs a large read on a scan thread. Waits if all scan threads are busy.
    pub async fn scan<T, F>(&self, read: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Store) -> Result<T, Status> + Send + 'static,
    {
        let (scans, budget) = (self.scans.clone(), self.budget.clone());
        let (pool, applied_state) = (self.scan_pool.clone(), self.applied_state.clone());
        let scan = run_in_own_task(async move {
            let Ok(permit) = scans.acquire_owned().await else {
                return Ok(Err(Error::Stopped.into()));
            };
            budget.wait_for_unread_responses().await;
            let store = applied_state.store();
            let read = move || {
                let _permit = permit;
                read(&store)
            };
            pool.run(read).await
        });
        match scan.await.flatten() {
            Ok(result) => result,
            Err(error) => {
                tracing::error!(%error, "a read of the store panicked");
                Err(Error::Internal.into())
            }
        }
    }
}
