//! Reads revisions from the store when they are no longer in the hub's ring of recent revisions. Each read
//! returns a window of consecutive revisions, which all streams share. A window has no previous
//! records (`unread.rs`).

use std::{
    collections::VecDeque,
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use mainstay_mvcc::Store;
use mainstay_threads::{FairPool, Owner};

use crate::{
    Options,
    event::{self, Revision},
    large_revision::Outline,
    positions::Positions,
    room::{Room, SHORT_BYTES},
    sync::{parking_lot::Mutex, run_in_own_task, spawn_blocking},
};

/// A window ends before a revision that is a multiple of this number, so that streams at nearby
/// revisions can share the window.
pub(crate) const WINDOW_REVISIONS: i64 = 1000;

/// A window ends when its keys and values exceed this number of bytes. Its last revision is still complete.
/// Many gRPC clients accept at most 4 MiB. This limit keeps responses well below that size.
pub(crate) const WINDOW_BYTES_MAX: usize = 1 << 20;

/// A revision whose events need more memory than this is in no window (`large_revision.rs`).
pub(crate) const SHARED_REVISION_BYTES_MAX: usize = 2 << 20;

/// Estimated memory of a window without events.
const WINDOW_OVERHEAD: usize = 4 << 10;

/// Consecutive encoded revisions.
#[derive(Debug)]
pub(crate) struct Window {
    pub from: i64,
    /// The last revision of the window, inclusive.
    pub to: i64,
    pub revisions: Vec<Arc<Revision>>,
    /// Set if the only revision of the window is left out because of its size.
    pub too_large: Option<Arc<Outline>>,
    bytes: usize,
}

/// Why a window could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("history is compacted")]
    Compacted,
    #[error("history cannot be read: {0}")]
    Store(mainstay_mvcc::Error),
    #[error("the client has stopped reading")]
    Stalled,
    /// The runtime is shutting down, or the read panicked.
    #[error("history was not read: {0}")]
    Aborted(#[from] tokio::task::JoinError),
}

impl From<mainstay_mvcc::Error> for Error {
    fn from(error: mainstay_mvcc::Error) -> Error {
        match error {
            mainstay_mvcc::Error::Compacted => Error::Compacted,
            error => Error::Store(error),
        }
    }
}

/// Reads one window at a time on the blocking pool, and caches the latest ones. The cache helps when many
/// clients restart, because their watches begin at nearly the same revision.
pub(crate) struct History {
    cache: Mutex<VecDeque<Arc<Window>>>,
    read_lock: Arc<tokio::sync::Mutex<()>>,
    readers: FairPool,
    pub owner: Owner,
    pub positions: Arc<Positions>,
    pub room: Room,
    /// The bytes of all windows that were read.
    pub bytes_total: AtomicU64,
}

impl History {
    pub(crate) fn new(options: &Options, owner: Owner) -> History {
        History {
            cache: Mutex::default(),
            read_lock: Arc::default(),
            readers: options.shared.readers.clone(),
            owner,
            positions: Arc::default(),
            room: Room::new(options),
            bytes_total: AtomicU64::default(),
        }
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.cache.lock().iter().map(|window| window.bytes).sum()
    }

    /// Returns a window that contains revision `from`. If no such window is cached, reads one that ends at
    /// revision `to` or earlier. `to` must already be published.
    pub(crate) async fn window(
        self: &Arc<Self>,
        store: Store,
        from: i64,
        to: i64,
        cache_bytes_max: usize,
    ) -> Result<Arc<Window>, Error> {
        if let Some(window) = self.cached(from) {
            return Ok(window);
        }
        let history = self.clone();
        let read = move |bytes_max| {
            // Another stream may have read this window while our stream waited for its turn.
            if let Some(window) = history.cached(from) {
                return Ok((window, 0));
            }
            let window = Arc::new(load(&store, from, to, bytes_max)?);
            let bytes = window.bytes;
            history.bytes_total.fetch_add(bytes as u64, Relaxed);
            history.keep(window.clone(), cache_bytes_max);
            history.positions.window_read.notify_waiters();
            Ok((window, bytes))
        };
        self.in_turn(read).await
    }

    /// Runs a read on the blocking pool, after the reads of other streams. `read` gets the memory at which it should stop, and also
    /// returns its memory. A result that is too large for the room is read again later.
    ///
    /// The caller can stop running at any moment, because its client does not read. So another task holds the locks, and the
    /// room counts the result at once.
    pub(crate) async fn in_turn<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl Fn(usize) -> Result<(T, usize), Error> + Send + Sync + 'static,
    ) -> Result<T, Error> {
        let read = Arc::new(read);
        let mut needed = SHORT_BYTES;
        loop {
            let (history, read) = (self.clone(), read.clone());
            let attempt = run_in_own_task(async move {
                let lock = history.read_lock.clone().lock_owned().await;
                let (permit, spare) = loop {
                    history.room.wait_for_frame(needed).await;
                    let permit = history.readers.take(history.owner, 1).await;
                    let spare = history.room.spare_for_frames();
                    if needed <= spare {
                        break (permit, spare);
                    }
                };
                // The read goes on if this task is cancelled, so it has the locks.
                let read_and_park = move || {
                    let _locks = (lock, permit);
                    let (value, bytes) = read(spare / 2)?;
                    let room = &history.room;
                    let parked =
                        (bytes <= spare).then(|| room.park((value, room.frames.reserve(bytes))));
                    Ok::<_, Error>((parked, bytes))
                };
                spawn_blocking(read_and_park).await?
            });
            let (parked, bytes) = attempt.await??;
            match parked.and_then(|parked| parked.take()) {
                Some((result, _)) => return Ok(result),
                None => needed = bytes,
            }
        }
    }

    pub(crate) fn clear(&self) {
        self.cache.lock().clear();
    }

    pub(crate) fn cached(&self, from: i64) -> Option<Arc<Window>> {
        let holds = |window: &&Arc<Window>| window.from <= from && from <= window.to;
        self.cache.lock().iter().find(holds).cloned()
    }

    fn keep(&self, window: Arc<Window>, cache_bytes_max: usize) {
        let mut cache = self.cache.lock();
        cache.push_back(window);
        let mut bytes: usize = cache.iter().map(|window| window.bytes).sum();
        while bytes > cache_bytes_max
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

fn load(store: &Store, from: i64, mut to: i64, memory_max: usize) -> Result<Window, Error> {
    let mut revisions: Vec<Revision> = Vec::new();
    let mut bytes_read = 0;
    let mut memory = 0;
    store.visit_history(from, to, |change| {
        if let Some(last) = revisions.last()
            && last.main != change.revision
        {
            memory += last.bytes;
            if bytes_read > WINDOW_BYTES_MAX || memory > memory_max {
                to = last.main;
                return ControlFlow::Break(());
            }
        }
        bytes_read += change.kv.key.len() + change.kv.value.len();
        event::push(&mut revisions, &change);
        if let Some(last) = revisions.pop_if(|last| last.bytes > SHARED_REVISION_BYTES_MAX) {
            to = last.main - 1;
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    let bytes: usize = revisions.iter().map(|revision| revision.bytes).sum();
    let outline = (to < from)
        .then(|| Outline::read(&store.keep_records(), from))
        .transpose()?;
    Ok(Window {
        from,
        to: to.max(from),
        revisions: revisions.into_iter().map(Arc::new).collect(),
        bytes: WINDOW_OVERHEAD + bytes + outline.as_ref().map_or(0, Outline::bytes),
        too_large: outline.map(Arc::new),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_revision_is_in_no_window() {
        let dir = tempfile::tempdir().expect("a directory");
        let options = mainstay_mvcc::Options::new(dir.path());
        let (store, mut writer) = Store::open(options).expect("a store");
        let key = |number: usize| format!("{number:01000}");
        let mut batch = writer.begin();
        for number in 0..10_000 {
            let mut mutation = batch.mutate();
            let put = mutation.put(key(number).as_bytes(), "v".into(), 0, false);
            put.expect("a put");
            mutation.finish();
        }
        batch.commit(Default::default()).expect("a commit");
        let delete = writer.long_delete(b"0", b"1", 1).expect("keys");
        let main = delete.commit(b"").expect("a commit").revision;

        let before = load(&store, main - 1, main, usize::MAX).expect("a window");
        assert!(before.bytes < 10_000, "{} bytes", before.bytes);
        assert_eq!((before.revisions.len(), before.to), (1, main - 1));
        let window = load(&store, main, main, usize::MAX).expect("a window");
        assert!(window.bytes < 50_000, "{} bytes", window.bytes);
        assert!(window.too_large.is_some());
    }

    #[test]
    fn windows_end_before_multiples_of_their_size() {
        assert_eq!(window_end(1), 999);
        assert_eq!(window_end(999), 999);
        assert_eq!(window_end(1000), 1999);
        assert_eq!(window_end(i64::MAX), i64::MAX);
    }
}
