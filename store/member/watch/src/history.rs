//! Reads revisions from the store when they are no longer in the hub's ring of recent revisions. Each read
//! returns a window of consecutive revisions, which all streams share. A window has no previous
//! records (`unread.rs`). Of a long value that its first reader does not watch, it has only the key. Otherwise each stream would
//! wait for memory for the values of other streams.

use std::{
    collections::VecDeque,
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use mainstay_admission::{
    Owner, Rank,
    memory::{Account, Grant, Loan, SHORT_BYTES},
};
use mainstay_mvcc::Store;

use crate::{
    Options,
    event::{self, Event, Revision},
    group::Scopes,
    large_revision::Outline,
    options::Shared,
    positions::Positions,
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

/// A window keeps a shorter value even if its first reader does not watch it, because the next stream may.
const SHARED_VALUE_BYTES_MAX: usize = 64 << 10;

/// A window ends after so many bytes of values that it leaves out, because other reads wait meanwhile.
const SKIPPED_BYTES_MAX: usize = 16 << 20;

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

impl Window {
    /// The revisions from this one on.
    pub(crate) fn since(&self, from: i64) -> &[Arc<Revision>] {
        let begin = self
            .revisions
            .partition_point(|revision| revision.main < from);
        self.revisions.get(begin..).unwrap_or(&[])
    }

    /// Whether these watches can pass the revision `from` with this window.
    fn serves(&self, from: i64, scopes: &Scopes) -> bool {
        let is_incomplete =
            |first: &Arc<Revision>| first.main == from && first.lacks_event_for(scopes);
        (self.from..=self.to).contains(&from)
            && !self.since(from).first().is_some_and(is_incomplete)
    }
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

/// The result of [`History::in_turn`].
pub(crate) enum Read<T> {
    Done(T, Grant),
    /// The result was dropped, because this much memory was not free.
    Needs(usize),
}

impl<T> Read<T> {
    /// The grant does not shrink.
    pub(crate) fn within(mut grant: Grant, value: T, bytes: usize) -> Read<T> {
        match bytes <= grant.bytes().max(SHORT_BYTES) || grant.try_resize(bytes) {
            true => Read::Done(value, grant),
            false => Read::Needs(bytes),
        }
    }
}

/// Reads one window at a time on the blocking pool, and caches the latest ones. The cache helps when many
/// clients restart, because their watches begin at nearly the same revision.
pub(crate) struct History {
    cache: Mutex<VecDeque<Arc<Window>>>,
    /// What the newest window needs beyond the size of the cache.
    oversize: Mutex<Grant>,
    read_lock: Arc<tokio::sync::Mutex<()>>,
    pub shared: Arc<Shared>,
    pub positions: Arc<Positions>,
    /// The events that clients have not received yet.
    pub events: Account,
    /// The bytes of all windows that were read.
    pub bytes_total: AtomicU64,
}

impl History {
    pub(crate) fn new(options: &Options, owner: Owner) -> History {
        options.shared.hubs.fetch_add(1, Relaxed);
        let events = Account::new(&options.memory, owner);
        History {
            cache: Mutex::default(),
            oversize: Mutex::new(events.grant()),
            read_lock: Arc::default(),
            shared: options.shared.clone(),
            positions: Arc::default(),
            events,
            bytes_total: AtomicU64::default(),
        }
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.cache.lock().iter().map(|window| window.bytes).sum()
    }

    /// Returns a window that contains revision `from`. If no such window is cached, reads one that ends at
    /// revision `to` or earlier. `to` must already be published. A read comes with a grant of at least `needed` bytes.
    pub(crate) async fn window(
        self: &Arc<Self>,
        store: Store,
        (from, to): (i64, i64),
        scopes: Scopes,
        (bytes_max, cache_bytes_max): (usize, usize),
        mut needed: usize,
    ) -> Result<(Arc<Window>, Grant), Error> {
        loop {
            let (history, store, scopes) = (self.clone(), store.clone(), scopes.clone());
            let read = move |grant| {
                // Another stream may have read this window while our stream waited for its turn.
                if let Some(window) = history.cached(from, &scopes) {
                    return Ok(Read::Done(window, grant));
                }
                let window = Arc::new(load(&store, from, to, bytes_max, &scopes)?);
                let bytes = window.bytes;
                history.bytes_total.fetch_add(bytes as u64, Relaxed);
                history.cache.lock().push_back(window.clone());
                history.trim(cache_bytes_max, bytes);
                history.positions.window_read.notify_waiters();
                Ok(Read::within(grant, window, bytes))
            };
            match self.in_turn(needed, read).await? {
                Read::Done(window, grant) => return Ok((window, grant)),
                Read::Needs(bytes) => needed = needed.max(bytes),
            }
        }
    }

    /// Waits for `needed` bytes, and only then for the reads of other streams. `read` runs on the blocking pool.
    pub(crate) async fn in_turn<T: Send + 'static>(
        self: &Arc<Self>,
        needed: usize,
        read: impl FnOnce(Grant) -> Result<Read<T>, Error> + Send + 'static,
    ) -> Result<Read<T>, Error> {
        let history = self.clone();
        self.with_grant(needed, async move |grant| {
            let lock = history.read_lock.clone().lock_owned().await;
            let permit = history.shared.readers.take(history.events.owner(), 1).await;
            // The read goes on if this task is cancelled, so it has the locks.
            let read_with_locks = move || {
                let _locks = (lock, permit);
                read(grant)
            };
            spawn_blocking(read_with_locks).await?
        })
        .await
    }

    /// The caller can stop running at any moment, because its client does not read. So another task waits and works, and leaves
    /// the result to the watchdog.
    pub(crate) async fn with_grant<T: Send + 'static, F>(
        &self,
        needed: usize,
        work: impl FnOnce(Grant) -> F + Send + 'static,
    ) -> Result<Read<T>, Error>
    where
        F: Future<Output = Result<Read<T>, Error>> + Send,
    {
        let events = self.events.clone();
        let loan = run_in_own_task(async move {
            let read = work(events.take(needed, Rank::After(needed)).await).await?;
            Ok::<_, Error>(Loan::new(&events, Some(read)))
        });
        Ok(loan.await??.take().flatten().unwrap_or(Read::Needs(needed)))
    }

    pub(crate) fn clear(&self) {
        self.cache.lock().clear();
    }

    pub(crate) fn cached(&self, from: i64, scopes: &Scopes) -> Option<Arc<Window>> {
        let serves = |window: &&Arc<Window>| window.serves(from, scopes);
        self.cache.lock().iter().find(serves).cloned()
    }

    /// Keeps `newest_bytes` too, if the budget has them. Otherwise each stream that waits for this window would read it again.
    pub(crate) fn trim(&self, cache_bytes_max: usize, newest_bytes: usize) {
        let mut cache = self.cache.lock();
        let mut oversize = self.oversize.lock();
        oversize.try_resize(newest_bytes.saturating_sub(cache_bytes_max));
        let cache_bytes_max = cache_bytes_max + oversize.bytes();
        let mut bytes: usize = cache.iter().map(|window| window.bytes).sum();
        while bytes > cache_bytes_max
            && let Some(oldest) = cache.pop_front()
        {
            bytes -= oldest.bytes;
        }
    }
}

impl Drop for History {
    fn drop(&mut self) {
        self.shared.hubs.fetch_sub(1, Relaxed);
    }
}

/// The last revision of the window that contains `from`.
pub(crate) fn window_end(from: i64) -> i64 {
    from.saturating_add(WINDOW_REVISIONS - 1 - from.rem_euclid(WINDOW_REVISIONS))
}

fn load(
    store: &Store,
    from: i64,
    mut to: i64,
    memory_max: usize,
    scopes: &Scopes,
) -> Result<Window, Error> {
    let mut revisions: Vec<Revision> = Vec::new();
    let (mut bytes_read, mut bytes_skipped) = (0, 0);
    let mut memory = 0;
    store.visit_history(from, to, |change| {
        if let Some(last) = revisions.last()
            && last.main != change.revision
        {
            memory += last.bytes;
            if bytes_read > WINDOW_BYTES_MAX
                || bytes_skipped > SKIPPED_BYTES_MAX
                || memory > memory_max
            {
                to = last.main;
                return ControlFlow::Break(());
            }
        }
        let (key, value) = (&change.kv.key, &change.kv.value);
        let event = if value.len() > SHARED_VALUE_BYTES_MAX && !scopes.contains(key) {
            bytes_skipped += value.len();
            Event::only_key(&change)
        } else {
            bytes_read += key.len() + value.len();
            Event::encode(&change)
        };
        event::push(&mut revisions, change.revision, event);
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

        let before =
            load(&store, main - 1, main, usize::MAX, &Scopes::default()).expect("a window");
        assert!(before.bytes < 10_000, "{} bytes", before.bytes);
        assert_eq!((before.revisions.len(), before.to), (1, main - 1));
        let window = load(&store, main, main, usize::MAX, &Scopes::default()).expect("a window");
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
