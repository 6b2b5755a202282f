//! The state of one store in memory, and how a commit becomes visible in it.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockWriteGuard};

use crate::{
    db::Db,
    error::Error,
    format::{revision::Revision, state::State},
    index::Index,
    shared::{compactor::Compactor, database::Database, pending::PendingWrite, stats::Counters},
};

/// Maximum number of records that are added to the index each time its lock is taken. Every read needs this
/// lock too, and must not wait for the whole of a large commit: adding 100,000 records takes 50 ms.
pub(crate) const PUBLISH_RECORDS: usize = 256;

/// State that readers and commits share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub index: Index,
    /// The visible revision. While a large commit is published, the index may already have later
    /// records; a reader skips them as in a read at any older revision.
    pub revision: i64,
    /// The newest record in the index.
    pub newest_indexed: Revision,
    pub compact: i64,
}

impl Shared {
    /// Whether the index has no record after `upto`. Then the newest state of every key is its state at `upto`.
    pub fn is_newest(&self, upto: Revision) -> bool {
        upto >= self.newest_indexed
    }
}

pub(crate) struct Inner {
    pub db: Db,
    pub shared: RwLock<Shared>,
    pub compactor: Compactor,
    pub counters: Counters,
    /// Number of keys and records that were read for hashes.
    pub hash_progress: AtomicU64,
    revision: AtomicI64,
    compact: AtomicI64,
    pub logical_bytes: AtomicI64,
    /// See [`crate::Store::delete`].
    pub deleted: AtomicBool,
    is_index_released: AtomicBool,
}

impl Inner {
    pub fn new(db: Db, shared: Shared, compactor: Compactor, logical_bytes: i64) -> Inner {
        Inner {
            revision: AtomicI64::new(shared.revision),
            compact: AtomicI64::new(shared.compact),
            logical_bytes: AtomicI64::new(logical_bytes),
            counters: Counters::default(),
            hash_progress: AtomicU64::new(0),
            deleted: AtomicBool::new(false),
            is_index_released: AtomicBool::new(false),
            compactor,
            db,
            shared: RwLock::new(shared),
        }
    }

    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    pub fn compact_revision(&self) -> i64 {
        self.compact.load(Ordering::Acquire)
    }

    pub fn logical_bytes(&self) -> u64 {
        u64::try_from(self.logical_bytes.load(Ordering::Acquire)).unwrap_or(0)
    }

    pub fn version_bytes(&self) -> u64 {
        self.shared.read().index.version_bytes()
    }

    /// See [`Index::size_in_keys`].
    pub fn index_size_in_keys(&self) -> u64 {
        self.shared.read().index.size_in_keys()
    }

    pub fn database(&self) -> &Database {
        &self.compactor.doorbell.database
    }

    pub fn release_index(&self) {
        self.is_index_released.store(true, Ordering::Release);
        // Readers need not wait until it is freed.
        let index = std::mem::take(&mut self.shared.write().index);
        drop(index);
    }

    /// Call this after a read of the index, because a released one looks empty.
    pub fn ensure_index(&self) -> Result<(), Error> {
        match self.is_index_released.load(Ordering::Acquire) {
            true => Err(Error::Replaced),
            false => Ok(()),
        }
    }

    /// Makes a whole commit visible: first the records go into the index, then the revision is raised.
    /// The records must already be in the database, because readers that find them in the index read them.
    pub fn publish(&self, state: &State, writes: &[PendingWrite]) {
        let mut shared = self.shared.write();
        for (number, chunk) in writes.chunks(PUBLISH_RECORDS).enumerate() {
            if number > 0 {
                RwLockWriteGuard::bump(&mut shared);
            }
            for write in chunk {
                shared.index.add(&write.record.key, write.latest);
                shared.newest_indexed = write.record.revision;
            }
        }
        shared.revision = state.revision;
        shared.compact = state.compact;
        if state.compact == state.revision {
            shared.index.mark_leftovers();
        }
        self.revision.store(state.revision, Ordering::Release);
        self.compact.store(state.compact, Ordering::Release);
        let logical_bytes = state.accounting.logical_bytes();
        self.logical_bytes.store(logical_bytes, Ordering::Release);
    }
}
