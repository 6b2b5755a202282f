//! Lets the removal of compacted records wait for readers that come back every second, such as an archiver. Without this, a
//! compaction at the newest revision would take revisions that they have not read.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use mainstay_ids::StoreId;
use parking_lot::Mutex;

use crate::shared::{
    database::{Database, Turn},
    removal_backlog::RemovalBacklog,
};

/// A backlog slows the writes down when it exceeds a quota. The delay ends well before that.
const SMALL_BACKLOG_BYTES: u64 = 1 << 20;
const DATABASE_BACKLOG_BYTES: u64 = 16 << 20;

/// A compaction of this age waits for no further call of a reader. A client that waits for it gives up after five seconds.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(10);
pub(crate) const AWAITED_DELAY_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct RemovalDelays(Mutex<Delays>);

#[derive(Default)]
struct Delays {
    next_number: u64,
    last_call: Option<Instant>,
    /// For each [`RemovalDelay`], the last revision that its reader has of each store, and the largest backlog of that.
    readers: HashMap<u64, HashMap<StoreId, (i64, u64)>>,
    /// The turns of the stores whose compactions wait.
    waiting: HashSet<Turn>,
}

/// While this exists, the records after the revisions of a reader stay, unless too many wait for their removal.
pub struct RemovalDelay {
    database: Arc<Database>,
    number: u64,
}

impl RemovalDelay {
    pub(crate) fn new(
        database: Arc<Database>,
        revisions: HashMap<StoreId, (i64, u64)>,
        now: Instant,
    ) -> RemovalDelay {
        let mut delays = database.removal_delays.0.lock();
        delays.next_number += 1;
        delays.last_call = delays.last_call.max(Some(now));
        let number = delays.next_number;
        delays.readers.insert(number, revisions);
        drop(delays);
        RemovalDelay { database, number }
    }
}

impl Drop for RemovalDelay {
    fn drop(&mut self) {
        let delays = &self.database.removal_delays;
        delays.0.lock().readers.remove(&self.number);
        self.database.retry_delayed_removals();
    }
}

impl Database {
    /// This crate reads no clock, so time passes with the calls of the readers. `None` without a reader.
    pub fn time_of_readers(&self) -> Option<Instant> {
        let delays = self.removal_delays.0.lock();
        delays.last_call.filter(|_| !delays.readers.is_empty())
    }

    /// Whether the compaction of this store to `revision` has to wait. If so, the store gets `turn` when that may have changed.
    pub fn delays_removal(
        &self,
        store: StoreId,
        revision: i64,
        own: RemovalBacklog,
        turn: Turn,
    ) -> bool {
        // A store with few records does not pay for the backlog of others.
        let all = self.removal_backlog.get();
        let is_urgent = own.bytes > SMALL_BACKLOG_BYTES
            && all.compactions > 1
            && all.bytes > DATABASE_BACKLOG_BYTES;
        let mut delays = self.removal_delays.0.lock();
        // The records of the compact revision itself stay.
        let is_needed = |read: &HashMap<StoreId, (i64, u64)>| {
            read.get(&store).is_none_or(|(read, bytes_max)| {
                *read < revision - 1 && (own.compactions <= 1 || own.bytes <= *bytes_max)
            })
        };
        let waits = delays.readers.values().any(is_needed) && !is_urgent;
        if waits {
            delays.waiting.insert(turn);
        }
        waits
    }

    pub fn retry_delayed_removals(&self) {
        let waiting = std::mem::take(&mut self.removal_delays.0.lock().waiting);
        for turn in waiting {
            self.add(turn);
        }
    }
}
