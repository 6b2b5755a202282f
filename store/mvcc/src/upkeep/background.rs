//! The background thread of a database. Its stores take turns, with one task of `compaction.rs` each. The thread also
//! closes the stores and the database, because that can take seconds and must not delay the last reader.

use std::{
    collections::{HashMap, VecDeque},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
};

use parking_lot::{Condvar, Mutex};

use crate::{
    db::{Db, directory},
    error::Error,
    options::Options,
    shared::parallel::Helpers,
    store::Inner,
    stores,
    upkeep::compaction,
};

/// What the stores of one database share.
pub(crate) struct Database {
    pub path: PathBuf,
    pub options: Options,
    pub helpers: Helpers,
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

#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Work(u64),
    Close(u64),
}

/// Dropping this value ends the thread. It waits until the database is closed, unless the database is retired.
pub(crate) struct Background {
    pub database: Arc<Database>,
    thread: Option<JoinHandle<()>>,
}

/// Keeps the thread running for a store. Drop it after the store's `Inner`, so that the thread has the last reference.
pub(crate) struct Registration {
    pub background: Arc<Background>,
    number: u64,
}

/// Tells the thread that a store has work.
pub(crate) struct Doorbell {
    pub database: Arc<Database>,
    number: u64,
}

impl Background {
    pub fn start(db: Db, path: PathBuf, options: Options) -> Result<Arc<Background>, Error> {
        let database = Arc::new(Database {
            path,
            options,
            helpers: Helpers::default(),
            retired: AtomicBool::new(false),
            next_number: AtomicU64::new(0),
            turns: Mutex::default(),
            changed: Condvar::new(),
        });
        let shared = database.clone();
        let builder = thread::Builder::new().name("mvcc-background".into());
        let thread = Some(builder.spawn(move || shared.run(db))?);
        Ok(Arc::new(Background { database, thread }))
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
        if !self.database.is_retired()
            && let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the store's background thread has panicked");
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
        self.database.add(Turn::Work(self.number));
    }
}

impl Database {
    pub fn stores(&self) -> Vec<Arc<Inner>> {
        self.turns.lock().stores.values().cloned().collect()
    }

    pub fn retire(&self) {
        self.retired.store(true, Ordering::Release);
        for store in self.stores() {
            store.compactor.stop();
        }
    }

    fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    fn add(&self, turn: Turn) {
        let mut turns = self.turns.lock();
        if !turns.waiting.contains(&turn) {
            turns.waiting.push_back(turn);
            self.changed.notify_one();
        }
    }

    /// `None` after the last turn of a closed database.
    fn next_turn(&self) -> Option<Turn> {
        let mut turns = self.turns.lock();
        while turns.waiting.is_empty() && !turns.closed {
            self.changed.wait(&mut turns);
        }
        turns.waiting.pop_front()
    }

    fn run(&self, db: Db) {
        while let Some(turn) = self.next_turn() {
            match turn {
                Turn::Work(number) => {
                    let store = self.turns.lock().stores.get(&number).cloned();
                    if store.is_some_and(|store| compaction::run_next(&store, &self.options)) {
                        self.add(turn);
                    }
                }
                Turn::Close(number) => {
                    let store = self.turns.lock().stores.remove(&number);
                    if let Some(store) = store.filter(|_| !self.is_retired()) {
                        stores::remove_if_deleted(&store);
                    }
                }
            }
        }
        drop(db);
        if self.is_retired() {
            directory::remove(&self.path);
        }
    }
}
