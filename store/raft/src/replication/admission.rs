//! A follower accepts no more entries while its disks are far behind. Otherwise they would fill its
//! memory or its log. For the leader it is then a slow follower.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay_wal::Wal;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use crate::health::Health;
use crate::replication::append_stream::RESPONSE_TIMEOUT;
use crate::storage::state_machine::Raft;

const CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub struct Admission {
    pub raft: Raft,
    pub wal: Wal,
    pub health: Arc<Health>,
    /// The size above which `log_compaction` purges.
    pub log_bytes_max: Arc<AtomicU64>,
}

impl Admission {
    /// Waits until raft may get the next append of a connection. Returns false if the leader has
    /// given up this connection by now.
    ///
    /// Each connection limits its own unanswered appends. But the leader opens one connection after
    /// the other, so the first append of each must wait for those of the earlier ones.
    pub async fn wait_for_room(&self, is_first: bool) -> bool {
        let mut deadline = None;
        while self.is_log_full() || is_first && self.is_log_stalled() {
            let now = Instant::now();
            if now > *deadline.get_or_insert(now + RESPONSE_TIMEOUT) {
                return false;
            }
            sleep(CHECK_INTERVAL).await;
        }
        true
    }

    fn is_log_stalled(&self) -> bool {
        self.health.log.current_delay(Instant::now()) > self.health.election_timeout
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
}
