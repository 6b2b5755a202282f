//! Removes old entries from the raft log. An entry can be removed once RocksDB has flushed the entry's
//! effects to disk. The newest entries are kept longer, because slow followers may still need them.

use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_mvcc::Store;
use mainstay_wal::Wal;
use tokio::time::{MissedTickBehavior, interval};

use crate::applied;
use crate::snapshot::pins::LogPins;
use crate::types::{LogId, Raft};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of each of the two steps in `purge`. After a timeout, the next check tries again.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of applied entries that are not in RocksDB's files yet. Above it, a flush is forced.
    /// This limits how many entries a restart must apply again.
    pub unflushed_entries_max: u64,
    /// Entries to keep before the applied index for slow followers (etcd's
    /// `--snapshot-catchup-entries`). Followers that are further behind get a snapshot.
    pub catchup_entries: u64,
    /// Maximum size of the log. A limit on the number of entries is not enough, because a few large
    /// entries could fill the disk.
    pub log_bytes_max: u64,
}

pub async fn run(
    raft: Raft,
    applied_state: AppliedState,
    wal: Wal,
    pins: Arc<LogPins>,
    limits: Limits,
) {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut purged = 0_u64;
    loop {
        ticks.tick().await;
        // A snapshot from the leader may have replaced the store.
        let store = applied_state.store();
        let applied = applied_state.applied_index();
        let Some(mut flushed) = flushed_index(&store).await else {
            continue;
        };
        // Entries up to this index must be removed, because the log is too large.
        let must_purge_upto = wal
            .purge_point_for_size(limits.log_bytes_max)
            .unwrap_or(0)
            .min(applied);
        if applied.saturating_sub(flushed) > limits.unflushed_entries_max
            || must_purge_upto > flushed
        {
            let store_to_flush = store.clone();
            let result = tokio::task::spawn_blocking(move || store_to_flush.flush()).await;
            if let Ok(Err(error)) = result {
                tracing::error!(%error, "cannot flush the store");
                continue;
            }
            flushed = flushed_index(&store).await.unwrap_or(flushed);
        }
        let upto = applied
            .saturating_sub(limits.catchup_entries)
            .max(must_purge_upto);
        let upto = upto.min(flushed);
        let upto = upto.min(pins.lowest().unwrap_or(upto));
        // Each purge writes a record to the log. So purge only when enough entries can be removed, or
        // when the log is too large.
        let entries_min = match must_purge_upto > purged {
            true => 0,
            false => limits.catchup_entries / 10,
        };
        if upto <= purged.saturating_add(entries_min) {
            continue;
        }
        match purge(&raft, upto).await {
            Ok(index) => {
                tracing::info!(upto = index, flushed, applied, "compacted the raft log");
                purged = index;
            }
            Err(PurgeError::Stopped) => return,
            // A snapshot is being installed, or the disk is slow. The next check tries again.
            Err(PurgeError::Timeout) => {}
        }
    }
}

/// Why the removal of entries was not confirmed.
enum PurgeError {
    Stopped,
    Timeout,
}

/// Removes the entries up to `upto` and returns the last removed index. openraft removes entries
/// only up to its last snapshot. In this crate, that snapshot is just a log position. openraft updates the
/// position asynchronously, so this function first waits until the position is at or after `upto`.
async fn purge(raft: &Raft, upto: u64) -> Result<u64, PurgeError> {
    let stopped = |_| PurgeError::Stopped;
    raft.trigger().snapshot().await.map_err(stopped)?;
    raft.wait(Some(STEP_TIMEOUT))
        .metrics(|now| index(&now.snapshot) >= upto, "the snapshot position")
        .await
        .map_err(|_| PurgeError::Timeout)?;
    raft.trigger().purge_log(upto).await.map_err(stopped)?;
    let metrics = raft
        .wait(Some(STEP_TIMEOUT))
        .metrics(|now| index(&now.purged) >= upto, "the purge of the log")
        .await
        .map_err(|_| PurgeError::Timeout)?;
    Ok(index(&metrics.purged))
}

fn index(id: &Option<LogId>) -> u64 {
    id.as_ref().map_or(0, |id| id.index)
}

async fn flushed_index(store: &Store) -> Option<u64> {
    let store = store.clone();
    let blob = tokio::task::spawn_blocking(move || store.flushed_applied())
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
