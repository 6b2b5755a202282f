//! A member takes no more entries while its disks are far behind, whether it leads or follows. Otherwise the entries would
//! fill its memory or its disks. `leadership/monitor` logs the reason, and counts the wait as a delay of this member.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay_apply::{AppliedState, Quota};
use mainstay_wal::Wal;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use crate::health::Health;
use crate::storage::state_machine::Raft;
use crate::types::LogId;

const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The followers can commit entries that the leader has not written yet. These may take the memory of this many queues.
const UNWRITTEN_QUEUES_MAX: usize = 4;

pub struct Admission {
    pub raft: Raft,
    pub wal: Wal,
    pub health: Arc<Health>,
    pub applied_state: AppliedState,
    pub quota: Quota,
    pub memory: mainstay_admission::memory::Memory,
    /// The size above which `log_compaction` purges.
    pub log_bytes_max: Arc<AtomicU64>,
}

/// Why a member takes no entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    #[error("too many entries wait for the disk of the log")]
    UnwrittenEntries,
    #[error("the log is above its limit, and the store has not flushed the entries that must go")]
    FullLog,
    #[error("the compacted records that are not removed yet exceed the quota")]
    UnremovedRecords,
}

impl Admission {
    /// Waits until raft may get more entries.
    pub async fn wait_for_room(&self) {
        while self.shortage().is_some() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// A follower that catches up can write entries faster than it applies them. That is no fault, so it is no [`Shortage`].
    pub async fn wait_for_apply(&self) {
        // openraft reads all committed entries that it has not passed to apply into memory at once.
        while self.wal.exceeds(
            self.unapplied(),
            self.memory.shares().log_queue() as u64 / 2,
        ) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn unapplied(&self) -> Range<u64> {
        let receiver = self.raft.data_metrics();
        let metrics = receiver.borrow_watched();
        let next = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        next(metrics.last_applied)..next(metrics.local_committed)
    }

    /// Each connection limits its own unanswered appends. But a leader may open one connection after the other, so the first
    /// append of each must call this to wait for those of the earlier ones.
    pub async fn wait_for_earlier_connections(&self) {
        while self.health.log.current_delay(Instant::now()) > self.health.election_timeout {
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub fn shortage(&self) -> Option<Shortage> {
        if self.health.log.bytes() > UNWRITTEN_QUEUES_MAX * self.memory.shares().log_queue() {
            Some(Shortage::UnwrittenEntries)
        } else if self.is_log_full() {
            Some(Shortage::FullLog)
        } else {
            self.is_removal_behind()
                .then_some(Shortage::UnremovedRecords)
        }
    }

    /// True if the log is far above its limit, because a disk is too slow to apply, flush or purge.
    /// Entries that are not committed do not count: only further appends can commit or replace them.
    fn is_log_full(&self) -> bool {
        // A healthy member purges long before it has written another quarter.
        let limit = self.log_bytes_max.load(Relaxed);
        let limit = limit.saturating_add(limit / 4);
        let Some(must_purge_upto) = self.wal.purge_point_for_size(limit) else {
            return false;
        };
        let committed = self.raft.data_metrics().borrow_watched().local_committed;
        committed.is_some_and(|id| id.index >= must_purge_upto)
    }

    /// One compaction alone never stops the writes. It can exceed a quota that was lowered.
    fn is_removal_behind(&self) -> bool {
        let backlog = self.applied_state.store().removal_backlog();
        backlog.compactions > 1
            && !self
                .quota
                .allows(i64::try_from(backlog.bytes).unwrap_or(i64::MAX))
    }
}
