//! Records the requests, responses and faults of all tasks. All recorded times come from the same clock.

use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicI64, AtomicU32, Ordering},
    },
    time::Instant,
};

use mainstay_model::{Fault, History, Operation, Watcher};

/// Lower ids are for clients with a fixed id.
const FIRST_NEW_CLIENT: u32 = 1000;

/// The history of a run that is still in progress.
#[derive(Debug)]
pub struct Recorder {
    start: Instant,
    history: Mutex<History>,
    /// The highest revision that any client has seen.
    revision: AtomicI64,
    next_client: AtomicU32,
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder {
            start: Instant::now(),
            history: Mutex::new(History::default()),
            revision: AtomicI64::new(1),
            next_client: AtomicU32::new(FIRST_NEW_CLIENT),
        }
    }
}

impl Recorder {
    /// A recorder for another history, with the same clock.
    #[must_use]
    pub fn beside(&self) -> Recorder {
        Recorder {
            start: self.start,
            ..Recorder::default()
        }
    }

    /// Takes over the faults of a recorder with the same clock.
    pub fn set_faults(&self, faults: Vec<Fault>) {
        self.lock().faults = faults;
    }

    /// Monotonic nanoseconds since the start of the run.
    #[must_use]
    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// The highest revision that any client has seen. Clients use it to choose revisions to read or
    /// watch.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Relaxed)
    }

    /// A client id that nobody has used yet.
    pub fn new_client(&self) -> u32 {
        self.next_client.fetch_add(1, Ordering::Relaxed)
    }

    pub fn add_operation(&self, operation: Operation) {
        if let Some(response) = operation.response() {
            self.revision
                .fetch_max(response.revision, Ordering::Relaxed);
        }
        self.lock().operations.push(operation);
    }

    pub fn add_watcher(&self, watcher: Watcher) {
        if !watcher.replies.is_empty() {
            self.lock().watchers.push(watcher);
        }
    }

    /// Records a fault that began at `start` and ends now.
    pub fn add_fault(&self, kind: &str, start: u64) {
        let fault = Fault {
            kind: kind.to_owned(),
            start,
            end: self.now(),
        };
        self.lock().faults.push(fault);
    }

    /// Returns the recorded history and leaves an empty one.
    #[must_use]
    pub fn take(&self) -> History {
        std::mem::take(&mut *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, History> {
        // A panic while the lock was held cannot leave a partial record.
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
