//! Waits for the background work of a store.

use super::CompactionCallback;
use crate::{error::Error, shared::inner::Inner};

/// Calls `callback` when everything that a compaction to `revision` frees is removed.
pub(crate) fn when_done(inner: &Inner, revision: i64, callback: CompactionCallback) {
    let mut work = inner.compactor.work.lock();
    if work.done >= revision {
        drop(work);
        callback(Ok(()));
    } else if work.failed || work.stop {
        drop(work);
        callback(Err(Error::Failed));
    } else {
        work.waiters.0.push((revision, callback));
    }
}

/// Blocks until everything that a compaction to `revision` frees is removed.
pub(crate) fn wait(inner: &Inner, revision: i64) -> Result<(), Error> {
    let mut work = inner.compactor.work.lock();
    loop {
        if work.done >= revision {
            return Ok(());
        }
        if work.failed || work.stop {
            return Err(Error::Failed);
        }
        inner.compactor.changed.wait(&mut work);
    }
}

/// Blocks until a checkpoint of the current index is on disk.
pub(crate) fn checkpoint_index(inner: &Inner) -> Result<(), Error> {
    if inner.compactor.database.is_none() {
        return Ok(());
    }
    let request_number = inner.compactor.request_checkpoint();
    let mut work = inner.compactor.work.lock();
    while work.checkpoints_written < request_number {
        if work.failed || work.stop {
            return Err(Error::Failed);
        }
        inner.compactor.changed.wait(&mut work);
    }
    Ok(())
}

pub(crate) fn prepare_to_close(inner: &Inner) -> Result<(), Error> {
    let mut stores = inner.database().stores();
    stores.retain(|store| !store.compactor.stopped());
    for store in &stores {
        store.compactor.work.lock().closing = true;
    }
    inner.db.flush()?;
    for store in &stores {
        let keys = store.index_size_in_keys();
        if store.compactor.checkpoint_schedule.is_useful_at_close(keys) {
            checkpoint_index(store)?;
        }
    }
    Ok(())
}
