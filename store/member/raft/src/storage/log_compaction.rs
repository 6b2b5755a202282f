//! Removes old entries from the raft log. An entry can be removed once RocksDB has flushed the entry's
//! effects to disk. The newest entries are kept longer, because slow followers may still need them.
//! But no follower keeps the log above its size limit: such a follower gets a snapshot.

mod intervals;
mod limits;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_mvcc::Store;
use mainstay_threads::Work;
use mainstay_wal::Wal;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use self::intervals::{Activity, BUSY};
pub use self::limits::Limits;
use self::limits::LogSize;
use crate::codec::applied;
use crate::health::{Health, Room};
use crate::peer::peers::Peers;
use crate::process::file_system::FileSystem;
use crate::storage::snapshot::pins::LogPins;
use crate::storage::snapshot::transfers::Transfers;
use crate::storage::state_machine::Raft;
use crate::types::LogId;

const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// Timeout of the first step in `request_purge`. After a timeout, the next check tries again.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The log keeps the entries for a follower that has answered within this time.
const FOLLOWER_SILENCE_MAX: Duration = Duration::from_secs(2);
/// If the log is lost, the store lacks only the writes of this time.
const FLUSH_INTERVAL: Duration = Duration::from_secs(60);

pub struct LogCompaction {
    pub raft: Raft,
    pub applied_state: AppliedState,
    pub wal: Wal,
    pub pins: Arc<LogPins>,
    pub transfers: Arc<Transfers>,
    pub peers: Arc<Peers>,
    pub limits: Limits,
    pub health: Arc<Health>,
    /// Tells `admission` the current limit of the log.
    pub log_bytes_max: Arc<AtomicU64>,
}

/// Raft has stopped.
struct Stopped;

impl LogCompaction {
    pub async fn run(self) {
        let (mut requested, mut logged) = (0, self.purged());
        let (mut checked_at, mut size) = (Instant::now(), self.size().await);
        let mut flush_at = Instant::now() + FLUSH_INTERVAL;
        let mut flush_upto = 0;
        let (mut activity, mut intervals) = (Activity::new(), BUSY);
        loop {
            mainstay_threads::tick(intervals.size).await;
            let (applied, room) = (self.applied_state.applied_index(), self.health.room());
            intervals = activity.intervals(applied, room, Instant::now() >= flush_at);
            // openraft postpones a purge while it is sending one of the entries.
            let purged = self.purged();
            if purged > logged {
                tracing::info!(upto = purged, "compacted the raft log");
                logged = purged;
            }
            let leads = self
                .raft
                .server_metrics()
                .borrow_watched()
                .state
                .is_leader();
            if !leads {
                // Only a leader sends snapshots.
                self.transfers.clear();
                self.pins.clear();
            }
            self.follow_receiver(size);
            let mut must_purge_upto = self.must_purge_upto(size);
            let mut limit = size.for_snapshot(self.pins.largest_snapshot_bytes());
            // openraft 0.10.2 forgets a postponed purge when the leadership ends, and ignores a second request for it. So
            // this member needs one more committed entry, even if its log is full, and must purge that one too.
            if !leads && purged < requested {
                let next = self.applied_state.applied_index().min(requested + 1);
                must_purge_upto = must_purge_upto.max(next);
                if index(&self.raft.data_metrics().borrow_watched().local_committed) <= requested {
                    limit = u64::MAX;
                }
            }
            // On a full volume, a log that cannot shrink must still take a delete.
            self.log_bytes_max
                .store(limit.max(self.limits.log_bytes_max), Relaxed);
            if must_purge_upto > requested || checked_at.elapsed() >= intervals.removal {
                checked_at = Instant::now();
                // After a few flushes RocksDB begins a merge, for which there may be no space.
                if checked_at >= flush_at && self.health.room() < Room::OnlyReserve {
                    flush_at = checked_at + FLUSH_INTERVAL;
                    flush_upto = self.applied_state.applied_index();
                }
                match self
                    .compact(must_purge_upto, flush_upto, requested, size)
                    .await
                {
                    Ok(upto) => requested = upto,
                    Err(Stopped) => return,
                }
                self.pins.give_up(requested);
                size = self.size().await;
            }
            // openraft does not purge a part of what was requested.
            let is_too_large = must_purge_upto > purged;
            self.pins
                .end_streams_before(if is_too_large { requested } else { 0 });
        }
    }

    async fn size(&self) -> LogSize {
        if self.health.room() != Room::Plenty {
            return LogSize::SMALLEST;
        }
        let (store, wal) = (self.applied_state.store(), self.wal.clone());
        let measure = move || (store.table_bytes(), FileSystem::of(wal.dir()).ok());
        let measured = Work::Compute.spawn(measure).await;
        let (store_bytes, disk) = measured.unwrap_or_default();
        self.limits.log_size(store_bytes, disk)
    }

    /// Keeps the larger limit of a snapshot while its receiver needs entries that the usual limit would remove.
    fn follow_receiver(&self, size: LogSize) {
        if self.pins.largest_snapshot_bytes() > size.bytes_max
            && let Some(position) = self.slowest_follower(false)
            && Some(position) < self.wal.purge_point_for_size(size.bytes_max)
        {
            self.pins.follow(position, Instant::now());
        }
    }

    /// Entries up to this index must be removed, because the log is too large.
    fn must_purge_upto(&self, size: LogSize) -> u64 {
        let limit = size.bytes_max;
        let upto = |bytes| self.wal.purge_point_for_size(bytes).unwrap_or(0);
        let for_snapshots = self.pins.lowest(|bytes| upto(size.for_snapshot(bytes)));
        let upto = upto(limit).min(for_snapshots.unwrap_or(u64::MAX));
        upto.min(self.applied_state.applied_index())
    }

    /// Asks raft to remove what is no longer needed. `requested` and the result are the last index
    /// that raft was asked to remove.
    async fn compact(
        &self,
        must_purge_upto: u64,
        flush_upto: u64,
        requested: u64,
        size: LogSize,
    ) -> Result<u64, Stopped> {
        // A snapshot from the leader may have replaced the store.
        let store = self.applied_state.store();
        let applied = self.applied_state.applied_index();
        let Some(mut flushed) = flushed_index(&store).await else {
            sleep(FAILURE_PAUSE).await;
            return Ok(requested);
        };
        let is_due = applied.saturating_sub(flushed) > self.limits.unflushed_entries_max
            || must_purge_upto.max(flush_upto) > flushed;
        if is_due && self.health.room() < Room::NoneForFlush {
            let store_to_flush = store.clone();
            let result = Work::Write.spawn(move || store_to_flush.flush()).await;
            if let Ok(Err(error)) = result {
                tracing::error!(%error, "cannot flush the store");
                sleep(FAILURE_PAUSE).await;
                return Ok(requested);
            }
            flushed = flushed_index(&store).await.unwrap_or(flushed);
        }
        let needed = [
            self.pins.lowest(|_| 0),
            self.slowest_follower(size.waits_for_absent),
        ];
        let unneeded = applied.saturating_sub(self.limits.catchup_entries);
        let unneeded = needed.into_iter().flatten().fold(unneeded, u64::min);
        let upto = unneeded.max(must_purge_upto).min(flushed);
        // Each purge writes a record to the log. So purge only when enough entries can be removed, or
        // when the log is too large.
        let entries_min = if must_purge_upto > requested {
            0
        } else {
            self.limits.catchup_entries / 10
        };
        if upto > requested.saturating_add(entries_min) && self.request_purge(upto).await? {
            return Ok(upto);
        }
        Ok(requested)
    }

    /// The last entry of the slowest follower that can catch up from the log. A follower that does not answer counts
    /// only with `include_absent`.
    fn slowest_follower(&self, include_absent: bool) -> Option<u64> {
        let (now, metrics) = (Instant::now(), self.raft.data_metrics());
        let metrics = metrics.borrow_watched();
        let silence_max = self.peers.pace().stretch(FOLLOWER_SILENCE_MAX);
        let followers = metrics.replication.iter().flatten();
        let positions = followers.filter_map(|(id, matched)| {
            // A new leader does not know the position of a member that has stopped, such as the previous leader.
            if include_absent && matched.is_none() {
                return Some(index(&metrics.purged));
            }
            let contacts = self.peers.link(*id).contacts();
            let counts = include_absent || contacts.has_answered_within(silence_max, now);
            (counts && *matched >= metrics.purged).then(|| index(matched))
        });
        positions.min()
    }

    /// openraft removes entries only up to its last snapshot. In this crate, that snapshot is just a
    /// log position. openraft updates the position asynchronously, so this function first waits until
    /// the position is at or after `upto`. Returns false if that takes too long, because a snapshot
    /// is being installed or the disk is slow.
    async fn request_purge(&self, upto: u64) -> Result<bool, Stopped> {
        let trigger = self.raft.trigger();
        trigger.snapshot().await.map_err(|_| Stopped)?;
        let wait = self.raft.wait(Some(STEP_TIMEOUT));
        let wait = wait.metrics(|now| index(&now.snapshot) >= upto, "the snapshot position");
        if wait.await.is_err() {
            return Ok(false);
        }
        trigger.purge_log(upto).await.map_err(|_| Stopped)?;
        Ok(true)
    }

    fn purged(&self) -> u64 {
        index(&self.raft.data_metrics().borrow_watched().purged)
    }
}

fn index(id: &Option<LogId>) -> u64 {
    id.as_ref().map_or(0, |id| id.index)
}

async fn flushed_index(store: &Store) -> Option<u64> {
    let store = store.clone();
    let blob = Work::Read
        .spawn(move || store.flushed_applied())
        .await
        .ok()?;
    match blob {
        Ok(Some(blob)) => applied::decode_id_and_membership(&blob)
            .ok()?
            .0
            .map(|id| id.index),
        Ok(None) => Some(0),
        Err(error) => {
            tracing::error!(%error, "cannot read the flushed position");
            None
        }
    }
}
