//! Keeps a reserve of free space, with which a delete and a compaction get a member out of a full volume.
//!
//! First the log gives up its spare segments and flushed entries. Then `requests/propose/room.rs` refuses writes. Another
//! program can still take the reserve, so nothing optional is written unless it fits, and a file holds the space for a start.

mod space;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_ids::MemberId;
use mainstay_mvcc::Store;
use mainstay_threads::{Work, tick};
use mainstay_wal::Wal;
use tokio::time::Instant;

pub use self::space::{RESERVE_MIN, START_FILE, free_bytes, release_start_space, room_for_writes};
use self::space::{SCARCE_BYTES, Space, hold_start_space, reserve};
use crate::health::Room;
use crate::leadership::{Leadership, quorum_of_each};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// For each multiple of these bytes beyond the reserve, the volume is left alone for one more interval. No member writes
/// that much in one interval.
const BYTES_PER_SKIPPED_CHECK: u64 = 256 << 20;
const SKIPPED_CHECKS_MAX: u64 = 9;
/// How often a member with much space looks at the room of the others. Their reports arrive no more often.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Call this before the store opens, because that writes files. Until the first check, the log leaves the largest reserve alone.
pub fn make_room_for_start(wal: &Wal) -> Result<(), mainstay_wal::Error> {
    let scarce_below = reserve(mainstay_mvcc::MERGE_BYTES_MAX) + SCARCE_BYTES;
    wal.save_space(free_bytes(wal.dir()).is_some_and(|free| free < scarce_below))
}

/// `None` if the member does not answer.
pub fn reported_room(leadership: &Leadership, id: MemberId) -> Option<Room> {
    if id == leadership.own_id {
        return Some(leadership.health.room());
    }
    let health = leadership.peers.link(id).contacts().probe?.health;
    Some(match (health.refuses_small_writes, health.is_volume_full) {
        (true, _) => Room::NoneForData,
        (false, true) => Room::OnlyReserve,
        (false, false) => Room::Plenty,
    })
}

/// The room of the best quorum that answers. Without one, space is not what stops the writes.
fn room_of_quorum(leadership: &Leadership) -> Room {
    let voters = leadership.voters();
    let has_quorum = |limit: &Room| {
        quorum_of_each(&voters, |id| {
            id == leadership.own_id
                || reported_room(leadership, id).is_some_and(|room| room <= *limit)
        })
    };
    [Room::Plenty, Room::OnlyReserve, Room::NoneForData]
        .into_iter()
        .find(has_quorum)
        .unwrap_or(Room::Plenty)
}

/// Runs until the member stops.
pub async fn watch(store_dir: PathBuf, state: AppliedState, wal: Wal, leadership: Arc<Leadership>) {
    let mut volume = Volume {
        store_dir,
        wal,
        room: Room::Plenty,
        smallest_store: u64::MAX,
        holds_start_space: false,
        spare_bytes: 0,
    };
    loop {
        let store = state.store();
        match Work::Compute.spawn(move || volume.check(&store)).await {
            Ok(checked) => volume = checked,
            Err(_) => return,
        }
        *leadership.health.room.lock() = volume.room;
        let skipped = SKIPPED_CHECKS_MAX.min(volume.spare_bytes / BYTES_PER_SKIPPED_CHECK);
        let due = Instant::now() + CHECK_INTERVAL * skipped as u32;
        let period = match skipped {
            SKIPPED_CHECKS_MAX => REPORT_INTERVAL,
            _ => CHECK_INTERVAL,
        };
        loop {
            *leadership.health.room_of_others.lock() = room_of_quorum(&leadership);
            tick(period).await;
            if Instant::now() > due {
                break;
            }
        }
    }
}

struct Volume {
    store_dir: PathBuf,
    wal: Wal,
    room: Room,
    /// In bytes, since only the reserve is left.
    smallest_store: u64,
    holds_start_space: bool,
    /// The free space beyond the reserve, on the fuller one of the volumes of store and log.
    spare_bytes: u64,
}

impl Volume {
    fn check(mut self, store: &Store) -> Volume {
        let Some(free) = free_bytes(&self.store_dir) else {
            return self;
        };
        if !self.holds_start_space {
            self.holds_start_space =
                hold_start_space(&self.store_dir, free).unwrap_or_else(|error| {
                    tracing::warn!(%error, "cannot reserve the space for the next start");
                    true
                });
        }
        let bytes = store.size().files_bytes.unsigned_abs();
        let was_full = self.room >= Room::OnlyReserve;
        self.smallest_store = if was_full {
            self.smallest_store.min(bytes)
        } else {
            bytes
        };
        let of_store = Space {
            free,
            unflushed: bytes.saturating_sub(store.table_bytes()),
            reserve: reserve(bytes),
            added: bytes - self.smallest_store,
        };
        let free_for_log = free_bytes(self.wal.dir());
        let least_free = of_store.after_flush().min(free_for_log.unwrap_or(u64::MAX));
        self.spare_bytes = least_free.saturating_sub(of_store.reserve);
        let of_log = free_for_log.map_or(Room::Plenty, |free| {
            let space = Space {
                free,
                reserve: RESERVE_MIN,
                ..Space::default()
            };
            // If the log has a volume of its own, a flush is what frees it.
            space.room(self.room).min(Room::NoneForData)
        });
        self.room = of_store.room(self.room).max(of_log);
        let is_scarce = self.room != Room::Plenty;
        if let Err(error) = store.save_space(is_scarce.then_some(of_store.after_flush())) {
            tracing::warn!(%error, "cannot count the garbage of the store");
        }
        if let Err(error) = self.wal.save_space(is_scarce) {
            tracing::warn!(%error, "cannot free the spare segments of the log");
        }
        match (was_full, self.room >= Room::OnlyReserve) {
            (false, true) => tracing::warn!(
                free_bytes = of_store.after_flush(),
                reserve_bytes = of_store.reserve,
                "the volume of this member has little space, so it refuses writes; delete keys and compact, or enlarge the volume"
            ),
            (true, false) => tracing::info!("the volume of this member has space for writes again"),
            _ => {}
        }
        self
    }
}
