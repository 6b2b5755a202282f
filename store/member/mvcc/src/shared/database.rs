//! What the stores of one database share, and the queue in which they wait for the background thread.

use std::{
    collections::{HashMap, VecDeque},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
};

use mainstay_ids::StoreId;
use parking_lot::{Condvar, Mutex};

use crate::{
    db::Db,
    error::Error,
    options::Options,
    shared::{
        inner::Inner, parallel::Helpers, record_cache::RecordCache, removal_backlog::SharedBacklog,
        removal_delays::RemovalDelays,
    },
};

/// What the stores of one database share.
pub(crate) struct Database {
    pub path: PathBuf,
    pub options: Options,
    pub helpers: Helpers,
    pub records: RecordCache,
    pub removal_backlog: SharedBacklog,
    pub removal_delays: RemovalDelays,
    /// Set while a backup keeps rows of a deleted store in the files.
    pub has_pinned_garbage: AtomicBool,
    /// See [`crate::Store::save_space`].
    pub scarce_bytes: Mutex<Option<u64>>,
    /// The space for a rewrite, in MiB, that was last reported as lacking.
    pub reported_need: AtomicU64,
    /// Set when another database has replaced this one. Its files are removed when the last reader is gone.
    retired: AtomicBool,
    next_number: AtomicU64,
    turns: Mutex<Turns>,
    changed: Condvar,
}

#[derive(Default)]
struct Turns {
    /// The open stores, by the number of their [`Registration`].
    stores: HashMap<u64, Arc<Inner>>,
    waiting: VecDeque<Turn>,
    closed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Turn {
    Work(u64),
    Close(u64),
    /// Rewrites the files that have rows of deleted stores.
    FreeDeleted,
}

/// Dropping this value ends the thread. It waits until the database is closed, unless the database is retired.
pub(crate) struct Background {
    pub database: Arc<Database>,
    worker: Option<Worker>,
}

enum Worker {
    Thread(JoinHandle<()>),
    /// See [`Options::manual_background`]. The last turns run when the database is closed.
    Manual(fn(&Database, Db), Db),
}

/// Keeps the thread running for a store. Drop it after the store's `Inner`, so that the thread has the last reference.
pub(crate) struct Registration {
    pub background: Arc<Background>,
    number: u64,
}

/// Tells the thread that a store has work.
pub(crate) struct Doorbell {
    pub database: Arc<Database>,
    pub number: u64,
}

impl Background {
    /// Starts the thread, which calls `run`.
    pub fn start(
        db: Db,
        path: PathBuf,
        options: Options,
        run: fn(&Database, Db),
    ) -> Result<Arc<Background>, Error> {
        let database = Arc::new(Database {
            path,
            records: RecordCache::new(options.record_cache_bytes)?,
            options,
            helpers: Helpers::default(),
            removal_backlog: SharedBacklog::default(),
            removal_delays: RemovalDelays::default(),
            has_pinned_garbage: AtomicBool::new(false),
            scarce_bytes: Mutex::new(None),
            reported_need: AtomicU64::new(u64::MAX),
            retired: AtomicBool::new(false),
            next_number: AtomicU64::new(0),
            turns: Mutex::default(),
            changed: Condvar::new(),
        });
        let worker = Some(if database.options.manual_background {
            Worker::Manual(run, db)
        } else {
            let shared = database.clone();
            let builder = thread::Builder::new().name("mvcc-background".into());
            Worker::Thread(builder.spawn(move || run(&shared, db))?)
        });
        Ok(Arc::new(Background { database, worker }))
    }

    /// Adds the store that `build` creates.
    pub fn register(
        self: &Arc<Self>,
        build: impl FnOnce(Doorbell) -> Inner,
    ) -> (Arc<Inner>, Registration) {
        let database = self.database.clone();
        let number = database.next_number.fetch_add(1, Ordering::Relaxed);
        let inner = Arc::new(build(Doorbell { database, number }));
        let mut turns = self.database.turns.lock();
        turns.stores.insert(number, inner.clone());
        let background = self.clone();
        (inner, Registration { background, number })
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.database.turns.lock().closed = true;
        self.database.changed.notify_one();
        match self.worker.take() {
            Some(Worker::Manual(run, db)) => run(&self.database, db),
            Some(Worker::Thread(thread)) if !self.database.is_retired() => {
                if thread.join().is_err() {
                    tracing::error!("the store's background thread has panicked");
                }
            }
            Some(Worker::Thread(_)) | None => {}
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.background.database.add(Turn::Close(self.number));
    }
}

impl Doorbell {
    pub fn ring(&self) {
        self.database.add(self.turn());
    }

    pub fn turn(&self) -> Turn {
        Turn::Work(self.number)
    }
}

impl Database {
    pub fn stores(&self) -> Vec<Arc<Inner>> {
        self.turns.lock().stores.values().cloned().collect()
    }

    /// The memory of the older versions in the indexes of all stores.
    pub fn version_bytes(&self) -> u64 {
        self.stores()
            .iter()
            .map(|store| store.version_bytes())
            .sum()
    }

    /// No record of this revision or a later one has been removed from the store. `None` if the store is not open.
    pub fn first_whole_revision(&self, store: StoreId) -> Option<i64> {
        let turns = self.turns.lock();
        let open = turns.stores.values();
        open.filter(|inner| inner.db.prefix.store() == store)
            .map(|inner| inner.compactor.removal_begun.load(Ordering::SeqCst))
            .max()
    }

    pub fn retire(&self) {
        self.retired.store(true, Ordering::Release);
        self.records.close();
        for store in self.stores() {
            store.compactor.stop();
        }
    }

    pub fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    pub fn add(&self, turn: Turn) {
        let mut turns = self.turns.lock();
        if !turns.waiting.contains(&turn) {
            turns.waiting.push_back(turn);
            self.changed.notify_one();
        }
    }

    /// `None` after the last turn of a closed database.
    pub fn next_turn(&self) -> Option<Turn> {
        let mut turns = self.turns.lock();
        while turns.waiting.is_empty() && !turns.closed {
            self.changed.wait(&mut turns);
        }
        turns.waiting.pop_front()
    }

    /// Like [`Database::next_turn`], but does not wait.
    pub fn waiting_turn(&self) -> Option<Turn> {
        self.turns.lock().waiting.pop_front()
    }

    /// The open store with the number of a turn.
    pub fn store(&self, number: u64) -> Option<Arc<Inner>> {
        self.turns.lock().stores.get(&number).cloned()
    }

    pub fn remove_store(&self, number: u64) -> Option<Arc<Inner>> {
        self.turns.lock().stores.remove(&number)
    }
}
