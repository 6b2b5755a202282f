//! Keeps a reserve of free space, with which a delete and a compaction get a member out of a full volume.
//!
//! First the log gives up its spare segments and flushed entries. Then `requests/propose/room.rs` refuses writes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_mvcc::Store;
use mainstay_threads::Work;
use mainstay_wal::{SEGMENT_BYTES, Wal};
use tokio::time::sleep;

use crate::health::{Health, Room};
use crate::process::file_system::FileSystem;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// For the log, and for the writes between two checks.
const RESERVE_MIN: u64 = 32 << 20;
/// RocksDB writes merged files before it deletes the old ones.
const MERGE_BYTES_MAX: u64 = 384 << 20;
/// With less than this beyond the reserve, the log saves space.
const SCARCE_BYTES: u64 = 2 * SEGMENT_BYTES;
/// With this much, it may grow again.
const PLENTY_BYTES: u64 = 5 * SEGMENT_BYTES;

#[derive(Clone, Copy)]
struct Space {
    free: u64,
    reserve: u64,
}

impl Space {
    fn room(self, previous: Room) -> Room {
        let wanted = if previous == Room::Plenty {
            SCARCE_BYTES
        } else {
            PLENTY_BYTES
        };
        match self.free {
            free if free < self.reserve / 2 => Room::HalfOfReserve,
            free if free < self.reserve => Room::OnlyReserve,
            free if free < self.reserve + wanted => Room::Scarce,
            _ => Room::Plenty,
        }
    }
}

/// `None` if the file system does not tell. Some report a size of 0.
fn free_bytes(dir: &Path) -> Option<u64> {
    FileSystem::of(dir)
        .ok()
        .filter(|disk| disk.size > 0)
        .map(|disk| disk.free)
}

/// Call this before the store opens, because that writes files.
pub fn make_room_for_start(wal: &Wal) -> Result<(), mainstay_wal::Error> {
    wal.save_space(free_bytes(wal.dir()).is_some_and(|free| free < SCARCE_BYTES))
}

/// Runs until the member stops.
pub async fn watch(store_dir: PathBuf, state: AppliedState, wal: Wal, health: Arc<Health>) {
    loop {
        let (dir, store, wal) = (store_dir.clone(), state.store(), wal.clone());
        let previous = health.room();
        match Work::Compute
            .spawn(move || check(&dir, &store, &wal, previous))
            .await
        {
            Ok(room) => *health.room.lock() = room,
            Err(_) => return,
        }
        sleep(CHECK_INTERVAL).await;
    }
}

fn check(store_dir: &Path, store: &Store, wal: &Wal, previous: Room) -> Room {
    let bytes = store.size().files_bytes.unsigned_abs();
    let unflushed = bytes.saturating_sub(store.table_bytes());
    let of_store = free_bytes(store_dir).map(|free| Space {
        free: free.saturating_sub(unflushed),
        reserve: RESERVE_MIN + bytes.min(MERGE_BYTES_MAX),
    });
    let of_log = free_bytes(wal.dir()).map(|free| Space {
        free,
        reserve: RESERVE_MIN,
    });
    let Some(space) = of_log
        .into_iter()
        .chain(of_store)
        .max_by_key(|space| space.room(previous))
    else {
        return previous;
    };
    let room = space.room(previous);
    store.save_space(room != Room::Plenty);
    if let Err(error) = wal.save_space(room != Room::Plenty) {
        tracing::warn!(%error, "cannot free the spare segments of the log");
    }
    match (previous >= Room::OnlyReserve, room >= Room::OnlyReserve) {
        (false, true) => tracing::warn!(
            free_bytes = space.free,
            reserve_bytes = space.reserve,
            "the volume of this member has little space, so it refuses writes; delete keys and compact, or enlarge the volume"
        ),
        (true, false) => tracing::info!("the volume of this member has space for writes again"),
        _ => {}
    }
    room
}
