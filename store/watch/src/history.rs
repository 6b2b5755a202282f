//! Reads revisions from the store when they are no longer in the hub's ring of recent revisions. Each read
//! returns a window of consecutive revisions, which all streams share.

use std::{collections::VecDeque, sync::Arc};

use mainstay_mvcc::Store;

use crate::{
    event::{self, Revision},
    sync::{parking_lot::Mutex, run_in_own_task, spawn_blocking},
};

/// A window ends before a revision that is a multiple of this number, so that streams at nearby
/// revisions can share the window.
pub(crate) const WINDOW_REVISIONS: i64 = 1000;

/// A window ends when its keys and values exceed this number of bytes. Its last revision is still complete.
/// Many gRPC clients accept at most 4 MiB. This limit keeps responses well below that size, even if
/// the events include `prev_kv`.
pub(crate) const WINDOW_BYTES_MAX: usize = 1 << 20;

/// Maximum size of all cached windows in bytes.
const CACHE_BYTES_MAX: usize = 32 << 20;

/// Consecutive encoded revisions.
#[derive(Debug)]
pub(crate) struct Window {
    pub from: i64,
    /// The last revision of the window, inclusive.
    pub to: i64,
    pub revisions: Vec<Arc<Revision>>,
    prev_known: bool,
    bytes: usize,
}

/// Why a window could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("history is compacted")]
    Compacted,
    #[error("history cannot be read: {0}")]
    Store(mainstay_mvcc::Error),
    /// The runtime is shutting down, or the read panicked.
    #[error("history was not read: {0}")]
    Aborted(#[from] tokio::task::JoinError),
}

/// Reads one window at a time on the blocking pool, and caches the latest ones. The cache helps when many
/// clients restart, because their watches begin at nearly the same revision.
#[derive(Debug, Default)]
pub(crate) struct History {
    cache: Mutex<VecDeque<Arc<Window>>>,
    read_lock: tokio::sync::Mutex<()>,
}

impl History {
    /// Returns a window that contains revision `from`. If no such window is cached, reads one that ends at
    /// revision `to` or earlier. `to` must already be published.
    pub(crate) async fn window(
        self: &Arc<Self>,
        store: Store,
        from: i64,
        to: i64,
        want_prev: bool,
    ) -> Result<Arc<Window>, Error> {
        if let Some(window) = self.cached(from, want_prev) {
            return Ok(window);
        }
        let history = self.clone();
        let read = run_in_own_task(async move {
            let _guard = history.read_lock.lock().await;
            // Another stream may have read this window while our stream waited for the lock.
            if let Some(window) = history.cached(from, want_prev) {
                return Ok(window);
            }
            let read = move || load(&store, from, to, want_prev);
            let window = Arc::new(spawn_blocking(read).await??);
            history.keep(window.clone());
            Ok(window)
        });
        read.await?
    }

    pub(crate) fn clear(&self) {
        self.cache.lock().clear();
    }

    fn cached(&self, from: i64, want_prev: bool) -> Option<Arc<Window>> {
        let holds = |window: &&Arc<Window>| {
            window.from <= from && from <= window.to && (window.prev_known || !want_prev)
        };
        self.cache.lock().iter().find(holds).cloned()
    }

    fn keep(&self, window: Arc<Window>) {
        let mut cache = self.cache.lock();
        cache.push_back(window);
        let mut bytes: usize = cache.iter().map(|window| window.bytes).sum();
        while bytes > CACHE_BYTES_MAX
            && let Some(oldest) = cache.pop_front()
        {
            bytes -= oldest.bytes;
        }
    }
}

/// The last revision of the window that contains `from`.
pub(crate) fn window_end(from: i64) -> i64 {
    from.saturating_add(WINDOW_REVISIONS - 1 - from.rem_euclid(WINDOW_REVISIONS))
}

fn load(store: &Store, from: i64, to: i64, want_prev: bool) -> Result<Window, Error> {
    let changes = store
        .history(from, to, WINDOW_BYTES_MAX, want_prev)
        .map_err(|error| match error {
            mainstay_mvcc::Error::Compacted => Error::Compacted,
            error => Error::Store(error),
        })?;
    let bytes_read: usize = changes
        .iter()
        .map(|c| c.kv.key.len() + c.kv.value.len())
        .sum();
    // The store stops after the revision that exceeds the limit.
    let to = match changes.last() {
        Some(last) if bytes_read > WINDOW_BYTES_MAX => last.revision,
        _ => to,
    };
    let revisions: Vec<_> = event::encode(changes, want_prev)
        .into_iter()
        .map(Arc::new)
        .collect();
    let bytes = revisions.iter().map(|revision| revision.bytes).sum();
    Ok(Window {
        from,
        to,
        revisions,
        prev_known: want_prev,
        bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_end_before_multiples_of_their_size() {
        assert_eq!(window_end(1), 999);
        assert_eq!(window_end(999), 999);
        assert_eq!(window_end(1000), 1999);
        assert_eq!(window_end(i64::MAX), i64::MAX);
    }
}
