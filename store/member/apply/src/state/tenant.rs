//! One store with all that belongs to it: keys, watches, leases, users, alarms and settings.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use mainstay_admission::memory::Memory;
use mainstay_admission::{StoreState, limit};
use mainstay_auth::Auth;
use mainstay_ids::{MemberId, StoreId};
use mainstay_lease::Leases;
use mainstay_mvcc::{DEFAULT_STORE, Store, Writer};
use mainstay_proto::{
    admin::{StandbyState, StoreSettings, standby_state::Phase},
    entry::StoreRow,
    etcdserverpb::AlarmMember,
};
use mainstay_watch::{CancelReasons, HeaderIds, Hub};
use parking_lot::RwLock;
use tokio::sync::watch;
use tracing::Span;

use super::alarm::Alarms;
use crate::Error;

/// The hub of each store but the default store keeps this much of the recent events, and of the history.
const RING_BYTES: usize = 512 << 10;
const HISTORY_CACHE_BYTES: usize = 2 << 20;
/// Each of its watch streams has a buffer of this size.
const FRAME_BUFFER_BYTES: usize = 2 << 10;

/// The options from which the parts of each store are created.
#[derive(Clone)]
pub struct TenantOptions {
    pub hub: mainstay_watch::Options,
    pub leases: mainstay_lease::Options,
    pub auth: mainstay_auth::Options,
}

/// For a program without clients, whose clock stands still.
impl Default for TenantOptions {
    fn default() -> TenantOptions {
        let now = Arc::new(|| Duration::ZERO);
        TenantOptions {
            hub: mainstay_watch::Options::new(
                Arc::new(HeaderIds::default),
                CancelReasons::default(),
                Memory::unlimited(),
            ),
            leases: mainstay_lease::Options::new(Duration::from_secs(1), now.clone()),
            auth: mainstay_auth::Options {
                token_ttl: Duration::MAX,
                now,
            },
        }
    }
}

impl fmt::Debug for TenantOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TenantOptions").finish_non_exhaustive()
    }
}

/// A store as its readers see it. It stays valid when a snapshot is installed. The rows of a deleted store stay on disk
/// until its last `Tenant` is dropped.
pub struct Tenant {
    pub id: StoreId,
    pub hub: Hub,
    pub leases: Leases,
    pub auth: Auth,
    state: RwLock<State>,
    is_deleted: AtomicBool,
    work: AtomicU64,
    /// Its receivers are woken only when the clients must connect again.
    standby: watch::Sender<StandbyState>,
    current_at: AtomicU64,
}

struct State {
    store: Store,
    alarms: Vec<AlarmMember>,
    /// 0 if the store serves.
    restored_by: MemberId,
    version: u64,
    settings: Arc<StoreSettings>,
    span: Span,
}

impl StoreState for Tenant {
    fn settings(&self) -> Arc<StoreSettings> {
        Tenant::settings(self)
    }

    fn applied_work(&self) -> u64 {
        self.work()
    }
}

impl Tenant {
    pub(crate) fn new(store: Store, options: &TenantOptions) -> Arc<Tenant> {
        let mut hub = options.hub.clone();
        if store.id() != DEFAULT_STORE {
            (hub.ring_bytes_max, hub.history_bytes_max) = (RING_BYTES, HISTORY_CACHE_BYTES);
            hub.ring_extra_bytes = 0;
            hub.buffer_bytes = FRAME_BUFFER_BYTES;
        }
        Arc::new(Tenant {
            id: store.id(),
            hub: Hub::new(store.clone(), hub),
            leases: Leases::new(options.leases.clone()),
            auth: Auth::new(options.auth.clone()),
            state: RwLock::new(State {
                store,
                alarms: Vec::new(),
                restored_by: MemberId::NONE,
                version: 0,
                settings: Arc::default(),
                span: Span::none(),
            }),
            is_deleted: AtomicBool::new(false),
            work: AtomicU64::new(0),
            standby: watch::Sender::default(),
            current_at: AtomicU64::new(0),
        })
    }

    pub fn is_default(&self) -> bool {
        self.id == DEFAULT_STORE
    }

    /// The keys. Do not keep the result for longer than one request: a snapshot from the leader replaces it.
    pub fn store(&self) -> Store {
        self.state.read().store.clone()
    }

    /// The active alarms of this store, sorted by type and member. Those of the default store apply to all stores.
    pub fn alarms(&self) -> Vec<AlarmMember> {
        self.state.read().alarms.clone()
    }

    /// Empty for the default store.
    pub fn settings(&self) -> Arc<StoreSettings> {
        self.state.read().settings.clone()
    }

    pub fn name(&self) -> String {
        match self.is_default() {
            true => crate::DEFAULT_STORE_NAME.to_owned(),
            false => self.settings().name.clone(),
        }
    }

    pub fn row(&self) -> StoreRow {
        let state = self.state.read();
        StoreRow {
            id: self.id.0,
            settings: Some(StoreSettings::clone(&state.settings)),
            version: state.version,
            restored_by: state.restored_by.0,
        }
    }

    /// Whether a restore is filling this store.
    pub fn is_loading(&self) -> bool {
        self.state.read().restored_by != MemberId::NONE
    }

    /// Whether the store was deleted, or replaced by a restored one.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Acquire)
    }

    pub fn standby(&self) -> StandbyState {
        *self.standby.borrow()
    }

    pub fn is_standby(&self) -> bool {
        self.standby().is_standby()
    }

    /// Changes when the store stops serving, and again when its successor serves: a load balancer has moved by then.
    pub fn departures(&self) -> watch::Receiver<StandbyState> {
        self.standby.subscribe()
    }

    pub(crate) fn set_standby(&self, new: StandbyState) {
        if !new.follows() {
            self.current_at.store(0, Ordering::Relaxed);
        }
        self.standby.send_if_modified(|state| {
            let old = std::mem::replace(state, new);
            (!old.is_standby() && new.is_standby())
                || (old.phase() == Phase::Closed && new.follows())
        });
    }

    /// When the source of this standby last had no later revision, in milliseconds since 1970. It is not stored.
    pub fn current_at(&self) -> Option<u64> {
        Some(self.current_at.load(Ordering::Relaxed)).filter(|time| *time > 0)
    }

    pub(crate) fn note_current_at(&self, time: u64) {
        if time > 0 {
            self.current_at.store(time, Ordering::Relaxed);
        }
    }

    /// The estimated memory of the index, the leases and the users.
    pub fn memory_bytes(&self) -> u64 {
        self.needed_index_bytes() + self.auth.bytes()
    }

    /// What counts against the limit of the index. The leases have copies of their keys, so they are part of it.
    pub fn needed_index_bytes(&self) -> u64 {
        self.store().needed_index_bytes() + self.leases.memory_bytes()
    }

    /// Whether the index, the leases and the users exceed the memory of the store.
    pub fn is_over_memory(&self) -> bool {
        self.memory_bytes() > limit(self.settings().memory_bytes) as u64
    }

    /// The [work](mainstay_mvcc::work) of all entries that this process has applied to the store.
    pub fn work(&self) -> u64 {
        self.work.load(Ordering::Relaxed)
    }

    /// The host fills a standby, so the store must not open with a debt.
    pub(crate) fn count_work(&self, work: u64) {
        if !self.is_standby() {
            self.work.fetch_add(work, Ordering::Relaxed);
        }
    }

    /// Within this span, each line of the log names the store. The default store has none.
    pub fn span(&self) -> Span {
        self.state.read().span.clone()
    }

    pub(crate) fn set_row(&self, row: StoreRow) {
        let settings = row.settings.unwrap_or_default();
        self.hub
            .set_limits(limit(settings.watchers), limit(settings.memory_bytes));
        let mut state = self.state.write();
        (state.restored_by, state.version) = (MemberId(row.restored_by), row.version);
        state.span = tracing::error_span!(parent: None, "store", store = settings.name);
        state.settings = Arc::new(settings);
    }

    pub(crate) fn set_deleted(&self) {
        self.is_deleted.store(true, Ordering::Release);
        self.hub.close();
    }
}

impl fmt::Debug for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tenant")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// A store as the applier has it.
pub(crate) struct TenantWriter {
    pub tenant: Arc<Tenant>,
    pub writer: Writer,
    pub alarms: Alarms,
}

impl TenantWriter {
    /// Makes `tenant` continue with this store. Call [`TenantWriter::load`] next, unless the store is loading.
    pub fn new(tenant: Arc<Tenant>, store: Store, writer: Writer) -> TenantWriter {
        tenant.state.write().store = store;
        let alarms = Alarms::default();
        TenantWriter {
            tenant,
            writer,
            alarms,
        }
    }

    /// Reads leases, users and alarms from the store, and moves the watchers to it.
    pub fn load(&mut self) -> Result<(), Error> {
        let (tenant, store) = (&self.tenant, self.tenant.store());
        tenant.leases.load(&store).map_err(Error::Lease)?;
        tenant.auth.load(&store)?;
        self.alarms = Alarms::load(&store)?;
        tenant.state.write().alarms = self.alarms.list();
        tenant.hub.reset(store);
        Ok(())
    }

    pub fn publish_alarms(&mut self) {
        if self.alarms.take_changed() {
            self.tenant.state.write().alarms = self.alarms.list();
        }
    }
}
