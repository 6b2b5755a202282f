//! A member that cannot do its job gives it up, and says why.
//!
//! Raft replaces a leader only when its heartbeats stop. But a leader with a hung disk, or with too
//! few working links, still sends heartbeats. So each member measures its disks (`backlog`) and its
//! links (`peer/links`), and tells the others in its responses to their probes. `leadership/monitor`
//! compares these reports and acts on the result. None of this affects safety: the worst effect of a
//! wrong decision is an election.

pub mod backlog;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use mainstay_proto::peer;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use self::backlog::Backlog;
use crate::process::planted::PlantedFault;

/// See [`Health::election_delay`]. Both count the longest election timeout of the members. After two, every other member
/// has started an election.
const STALLED_DELAY_TIMEOUTS: u32 = 3;
const STALLED_MEMORY_TIMEOUTS: u32 = 60;

/// A time at which this member led, but its entries reached no quorum.
#[derive(Clone, Copy)]
pub struct Stall {
    pub at: Instant,
    pub longest_timeout: Duration,
}

/// How old the data of this member `was` at some time. An `Instant` alone cannot name a time before the machine has started.
#[derive(Clone, Copy)]
pub struct Age {
    pub was: Duration,
    pub at: Instant,
}

/// The free space of this member, from much to little.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    Plenty,
    /// The log keeps as little as it can.
    Scarce,
    /// Only small writes may add data.
    OnlyReserve,
    /// No write may add data.
    NoneForData,
    /// A flush would fail, and RocksDB would then refuse deletes too.
    NoneForFlush,
}

/// What this member knows about its own condition.
pub struct Health {
    pub election_timeout: Duration,
    /// `--leader-priority`.
    pub priority: u32,
    /// The term in which a member leads, or is about to lead, because an administrator has chosen it.
    pub chosen_term: AtomicU64,
    /// Only of a learner or a replica (`requests/lag.rs`).
    pub lag: Mutex<Option<Age>>,
    /// Changes of the log that are not on disk yet.
    pub log: Arc<Backlog>,
    /// Committed entries that are not applied yet.
    pub apply: Arc<Backlog>,
    /// Since when this member takes no entries (`replication/admission.rs`).
    pub refuses_since: Mutex<Option<Instant>>,
    /// See [`peer::Health::has_quorum`].
    pub has_quorum: AtomicBool,
    pub is_disk_hung: AtomicBool,
    pub is_stopping: AtomicBool,
    /// Set by `storage/volume.rs`.
    pub room: Mutex<Room>,
    /// Of the other members without which there is no quorum.
    pub room_of_others: Mutex<Room>,
    /// See [`peer::TransferRequest::hand_overs`].
    pub hand_overs: AtomicU32,
    /// The term in which this member leads but must send nothing.
    pub silent_term: watch::Sender<Option<u64>>,
    pub last_stall: Mutex<Option<Stall>>,
}

impl Health {
    pub fn new(election_timeout: Duration) -> Health {
        Health {
            election_timeout,
            priority: 0,
            chosen_term: AtomicU64::new(0),
            lag: Mutex::new(None),
            log: Arc::new(Backlog::new(election_timeout)),
            apply: Arc::new(Backlog::new(election_timeout)),
            refuses_since: Mutex::new(None),
            hand_overs: AtomicU32::new(0),
            has_quorum: AtomicBool::new(false),
            is_disk_hung: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            room: Mutex::new(Room::Plenty),
            room_of_others: Mutex::new(Room::Plenty),
            silent_term: watch::Sender::new(None),
            last_stall: Mutex::new(None),
        }
    }

    /// What this member tells the others.
    pub fn report(&self) -> peer::Health {
        let delay = self.recent_delay(Instant::now());
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        peer::Health {
            delay_millis: millis(delay),
            election_timeout_millis: millis(self.election_timeout),
            has_quorum: self.has_quorum.load(Ordering::Relaxed) && !self.is_stopping(),
            is_stopping: self.is_stopping(),
            is_volume_full: self.room() >= Room::OnlyReserve,
            refuses_small_writes: self.room() >= Room::NoneForData,
            priority: self.priority,
            lag_millis: self
                .lag
                .lock()
                .map(|age| millis(age.was + age.at.elapsed())),
        }
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    pub fn room(&self) -> Room {
        *self.room.lock()
    }

    /// True while this member waits for its disk and other members do not wait for theirs. Requests
    /// then fail at once, so that clients try another member.
    pub fn is_disk_hung(&self) -> bool {
        self.is_disk_hung.load(Ordering::Relaxed)
    }

    /// True while this member leads in `term` but it or its entries reach no quorum. It must then send neither
    /// heartbeats nor entries: a follower that hears from a leader votes for nobody else, and the
    /// others may need that vote.
    pub fn is_silent_in(&self, term: u64) -> bool {
        *self.silent_term.borrow() == Some(term) && !PlantedFault::NeverSilent.is_planted()
    }

    /// Waits while [`Health::is_silent_in`] is true.
    pub async fn wait_while_silent_in(&self, term: u64) {
        if self.is_silent_in(term) {
            let mut silent_term = self.silent_term.subscribe();
            // Cannot fail: `self` owns the sender.
            let _ = silent_term.wait_for(|silent| *silent != Some(term)).await;
        }
    }

    /// The least time without a contact before this member starts an election. After a stall it lets all others try first.
    /// Otherwise two members that cannot send entries could take turns for ever, while a healthy one with a longer
    /// timeout still waits.
    pub fn election_delay(&self) -> Duration {
        let Some(stall) = *self.last_stall.lock() else {
            return Duration::ZERO;
        };
        let timeouts = |count: u32| stall.longest_timeout.saturating_mul(count);
        match stall.at.elapsed() < timeouts(STALLED_MEMORY_TIMEOUTS) {
            true => timeouts(STALLED_DELAY_TIMEOUTS),
            false => Duration::ZERO,
        }
    }

    /// How long the oldest unfinished work has waited.
    pub fn current_delay(&self, now: Instant) -> Duration {
        let refusal = self
            .refuses_since
            .lock()
            .map_or(Duration::ZERO, |since| now - since);
        self.log
            .current_delay(now)
            .max(self.apply.current_delay(now))
            .max(refusal)
    }

    pub fn recent_delay(&self, now: Instant) -> Duration {
        self.log
            .recent_delay(now)
            .max(self.apply.recent_delay(now))
            .max(self.current_delay(now))
    }
}
