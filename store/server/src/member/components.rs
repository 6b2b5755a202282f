//! Opens the components of a member (log, store, watches, leases, users, apply) and connects them. The member does
//! not take part in its cluster yet.

mod apply_observer;
mod planted;
mod stall;
mod wal_observer;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::{Context as _, Result};
use mainstay_admission::memory::Memory;
use mainstay_apply::{AppliedState, Applier, ApplyOptions, TenantOptions, Waiters};
use mainstay_mvcc::Store;
use mainstay_raft::{
    Dialler, Identity, InitialCluster, LogCompactionLimits, PeerListener, Removal,
};
use mainstay_wal::Wal;
use mainstay_watch::HeaderIds;

use self::apply_observer::ApplyObserver;
use self::stall::StallMonitor;
use self::wal_observer::WalObserver;
use super::bootstrap::local_member::ActiveMember;
use crate::data_dir::DataDir;
use crate::settings::Settings;

/// The number of entries between two flushes of the store is `--snapshot-count` multiplied by this factor. etcd writes a
/// snapshot record every `--snapshot-count` entries. Our interval is longer, because a flush of RocksDB costs more than
/// such a record. After a restart, the member applies the entries since the last flush again. That takes about a second.
const FLUSH_INTERVAL_FACTOR: u64 = 10;

/// Largest size of the log of a small store on disk: four segments, not counting the spare files. With entries of normal size, the
/// log reaches its limits on the number of entries long before it has this size.
const LOG_BYTES_MAX: u64 = 4 * mainstay_wal::SEGMENT_BYTES;
/// The log may have [`LOG_BYTES_MAX`] for this many of `--snapshot-catchup-entries`, which is the flag's default.
const ENTRIES_PER_LOG_BYTES_MAX: u64 = 5000;
/// RocksDB gets a thread for each two cores, within these bounds.
const STORE_THREADS: (usize, usize) = (2, 6);

/// The open components, and the parameters for starting raft.
pub struct Components {
    pub wal: Wal,
    pub applied_state: AppliedState,
    pub storage_metrics: Arc<mainstay_api::StorageMetrics>,
    pub raft_settings: mainstay_raft::Settings,
    pub raft_parts: mainstay_raft::Parts,
}

/// The identity of the member, and its connections to the others.
pub struct PeerWiring {
    pub local_member: ActiveMember,
    pub peer_listeners: Vec<PeerListener>,
    pub dialler: Dialler,
    pub removal: Removal,
}

/// Opens the components of the member in `dir`.
pub fn open(settings: &Settings, dir: &DataDir, wiring: PeerWiring) -> Result<Components> {
    // `dir` is locked, so the previous process of this member has ended.
    let faults = planted::Faults::from_env()?;
    let ActiveMember {
        identity,
        joined,
        initial_cluster,
    } = wiring.local_member;
    let slow_apply = settings.log.slow_apply;
    let storage_metrics = Arc::new(mainstay_api::StorageMetrics::new(slow_apply));
    let wal = open_wal(settings, dir, identity, &faults, storage_metrics.clone())?;
    let mut store_options = store_options(settings, dir);
    let metrics = storage_metrics.clone();
    let observe = move |is_running| metrics.compactions.observe(is_running);
    store_options.on_compaction = mainstay_mvcc::CompactionObserver(Arc::new(observe));
    faults.plant_store(&mut store_options);
    let (store, writer) = Store::open(store_options.clone()).context("store")?;
    let term = Arc::new(AtomicU64::new(0));
    let epoch = std::time::Instant::now();
    let clock = Arc::new(move || epoch.elapsed());
    let memory = Memory::new(settings.memory.usable_bytes());
    let tenants = TenantOptions {
        hub: hub_options(settings, identity, &term, &faults, memory.clone()),
        leases: mainstay_lease::Options::new(settings.election_timeout, clock.clone()),
        auth: mainstay_auth::Options {
            token_ttl: settings.token_ttl,
            now: clock,
        },
    };
    let waiters = Waiters::default();
    let apply_options = ApplyOptions {
        long_delete_keys: mainstay_apply::LONG_DELETE_KEYS,
        member_id: identity.member,
        quota_bytes: settings.quota_backend_bytes,
        tenants,
    };
    let mut applier = Applier::open(apply_options, store, writer, waiters.clone())?;
    faults.plant_apply(&mut applier);
    let applied_state = applier.applied_state();
    let raft_parts = mainstay_raft::Parts {
        observer: Arc::new(ApplyObserver {
            metrics: storage_metrics.clone(),
            slow_apply,
            stalls: StallMonitor::start()?,
        }),
        wal: wal.clone(),
        applier,
        applied_state: applied_state.clone(),
        waiters,
        memory,
        peer_listeners: wiring.peer_listeners,
        dialler: wiring.dialler,
        removal: wiring.removal,
        term,
    };
    let mut raft_settings = raft_settings(settings, dir, identity, initial_cluster, store_options);
    raft_settings.joined = joined;
    Ok(Components {
        wal,
        applied_state,
        storage_metrics,
        raft_settings,
        raft_parts,
    })
}

fn store_options(settings: &Settings, dir: &DataDir) -> mainstay_mvcc::Options {
    let (limit, sizes) = (settings.memory.limit(), settings.memory.sizes());
    tracing::info!(limit, ?sizes, "divided the memory");
    mainstay_mvcc::Options {
        // Blocks serve the history, and the neighbours of a record that was read.
        cache: mainstay_mvcc::BlockCache::new(sizes.blocks),
        record_cache_bytes: sizes.records,
        doubled_index_bytes_max: settings.memory.shares().second_index() as u64,
        version_bytes_max: settings.memory.shares().versions() as u64,
        write_buffer_bytes: sizes.write_buffer,
        background_threads: (mainstay_threads::cores() / 2).clamp(STORE_THREADS.0, STORE_THREADS.1),
        open_files_max: crate::process::open_files::OpenFiles::of_this_process().store,
        hash_large_compactions: settings.corruption.compaction_hashes_interval.is_some(),
        ..mainstay_mvcc::Options::new(&dir.store)
    }
}

fn raft_settings(
    settings: &Settings,
    dir: &DataDir,
    identity: Identity,
    initial_cluster: InitialCluster,
    store: mainstay_mvcc::Options,
) -> mainstay_raft::Settings {
    mainstay_raft::Settings {
        identity,
        advertised_urls: settings
            .advertised_peer_urls
            .iter()
            .map(ToString::to_string)
            .collect(),
        initial: initial_cluster,
        joined: false,
        accept_absent_founders: settings.accept_absent_founders,
        force: settings.force,
        leader_priority: settings.leader_priority,
        members: settings.membership_policy,
        heartbeat: settings.heartbeat,
        election_timeout: settings.election_timeout,
        pre_vote: settings.pre_vote,
        request_bytes_max: settings.max_request_bytes,
        quota_bytes: settings.quota_backend_bytes,
        log_compaction: LogCompactionLimits {
            unflushed_entries_max: settings
                .snapshot_count
                .saturating_mul(FLUSH_INTERVAL_FACTOR),
            catchup_entries: settings.catchup_entries,
            catchup_bytes: settings
                .catchup_entries
                .saturating_mul(LOG_BYTES_MAX / ENTRIES_PER_LOG_BYTES_MAX),
            log_bytes_max: LOG_BYTES_MAX,
            free_percent_min: LogCompactionLimits::FREE_PERCENT_MIN,
        },
        store,
        scratch_dir: dir.transfer.clone(),
    }
}

/// Checks the log and the store before anything is written, then opens the log.
fn open_wal(
    settings: &Settings,
    dir: &DataDir,
    identity: Identity,
    faults: &planted::Faults,
    storage_metrics: Arc<mainstay_api::StorageMetrics>,
) -> Result<Wal> {
    let mut options = mainstay_wal::Options::new(&dir.wal);
    options.sync = !settings.unsafe_no_fsync;
    options.observer = Arc::new(WalObserver {
        metrics: storage_metrics,
        stalls: StallMonitor::start()?,
    });
    options.mark = Some(mainstay_wal::MarkOptions {
        path: dir.log_mark.clone(),
        owner: identity.member.0,
        accept_loss: settings.force.is_some(),
    });
    faults.plant_wal(&mut options);
    mainstay_raft::release_start_space(&dir.store).context("the reserve of the volume")?;
    let checked = mainstay_raft::check_data(options, &dir.store)?;
    dir.prepare()?;
    let wal = Wal::open_checked(checked).context("raft log")?;
    mainstay_raft::make_room_for_start(&wal).context("raft log")?;
    let recovered = wal.state().recovered;
    tracing::info!(?recovered, "raft log opened");
    Ok(wal)
}

fn hub_options(
    settings: &Settings,
    identity: mainstay_raft::Identity,
    term: &Arc<AtomicU64>,
    faults: &planted::Faults,
    memory: Memory,
) -> mainstay_watch::Options {
    let term = term.clone();
    let header = Arc::new(move || HeaderIds {
        cluster_id: identity.cluster,
        member_id: identity.member,
        raft_term: term.load(std::sync::atomic::Ordering::Relaxed),
    });
    let mut options = mainstay_watch::Options::new(header, mainstay_api::watch_reasons(), memory);
    options.ring_extra_bytes = 3 * options.ring_bytes_max;
    options.progress_interval = settings.watch_progress_interval;
    options.fragment_bytes_max = settings.max_request_bytes + (512 << 10);
    faults.plant_hub(&mut options);
    options
}
