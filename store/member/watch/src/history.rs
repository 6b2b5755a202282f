//! Reads revisions from the store when they are no longer in the hub's ring of recent revisions. Each read
//! returns a window of consecutive revisions, which the streams that watch the same keys share.

mod lists;
mod window;

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use mainstay_admission::{
    Owner, Rank,
    memory::{Account, Grant, Loan, SHORT_BYTES},
};
use mainstay_mvcc::{ChangeList, Store};

use self::lists::Lists;
pub(crate) use self::window::{
    SHARED_REVISION_BYTES_MAX, WINDOW_BYTES_MAX, WINDOW_REVISIONS, Window, window_end,
};
use crate::{
    Options,
    error::Error,
    options::Shared,
    positions::Positions,
    sync::{parking_lot::Mutex, run_in_own_task, spawn_blocking},
    watched::Watched,
};

/// Which window a stream needs.
#[derive(Clone)]
pub(crate) struct WindowRequest {
    pub store: Store,
    pub watched: Arc<Watched>,
    /// The first revision, and the last one that the window may have. That one must already be published.
    pub revisions: (i64, i64),
    /// All changes in these revisions, if they are so few that no other stream needs to share them.
    pub few: Option<Arc<ChangeList>>,
    pub bytes_max: usize,
    pub cache_bytes_max: usize,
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
    lists: Mutex<Lists>,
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
            lists: Mutex::default(),
            oversize: Mutex::new(events.grant()),
            read_lock: Arc::default(),
            shared: options.shared.clone(),
            positions: Arc::default(),
            events,
            bytes_total: AtomicU64::default(),
        }
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        let of_windows: usize = self.cache.lock().iter().map(|window| window.bytes).sum();
        of_windows + self.lists.lock().bytes()
    }

    /// Returns a window that contains the first revision of the request. A read comes with a grant of at least `needed` bytes.
    pub(crate) async fn window(
        self: &Arc<Self>,
        request: WindowRequest,
        mut needed: usize,
    ) -> Result<(Arc<Window>, Grant), Error> {
        loop {
            let (history, request) = (self.clone(), request.clone());
            let read = move |grant| history.read(&request, grant);
            match self.in_turn(needed, read).await? {
                Read::Done(window, grant) => return Ok((window, grant)),
                Read::Needs(bytes) => needed = needed.max(bytes),
            }
        }
    }

    fn read(&self, request: &WindowRequest, grant: Grant) -> Result<Read<Arc<Window>>, Error> {
        let WindowRequest {
            store,
            watched,
            revisions,
            bytes_max,
            ..
        } = request;
        let is_shared = request.few.is_none();
        // Another stream may have read this window while our stream waited for its turn.
        if is_shared && let Some(window) = self.cached(revisions.0, watched) {
            return Ok(Read::Done(window, grant));
        }
        let list = request.few.clone().or_else(|| self.list(request));
        let window = Arc::new(Window::load(
            store,
            *revisions,
            list.as_deref(),
            *bytes_max,
            watched,
        )?);
        let bytes = window.bytes;
        self.bytes_total.fetch_add(bytes as u64, Relaxed);
        if is_shared {
            self.cache.lock().push_back(window.clone());
            self.trim(request.cache_bytes_max, bytes);
            self.positions.window_read.notify_waiters();
        }
        Ok(Read::within(grant, window, bytes))
    }

    fn list(&self, request: &WindowRequest) -> Option<Arc<ChangeList>> {
        let WindowRequest {
            store,
            watched,
            revisions,
            ..
        } = request;
        let cached = self.lists.lock().get(watched, revisions.0);
        cached.or_else(|| {
            let list = lists::search(store, watched, *revisions, request.cache_bytes_max)?;
            self.lists.lock().add(watched, &list);
            Some(list)
        })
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
        *self.lists.lock() = Lists::default();
    }

    pub(crate) fn cached(&self, from: i64, watched: &Watched) -> Option<Arc<Window>> {
        let serves = |window: &&Arc<Window>| window.serves(from, watched);
        self.cache.lock().iter().find(serves).cloned()
    }

    /// Keeps `newest_bytes` too, if the budget has them. Otherwise each stream that waits for this window would read it again.
    pub(crate) fn trim(&self, cache_bytes_max: usize, newest_bytes: usize) {
        let mut lists = self.lists.lock();
        lists.trim(cache_bytes_max);
        let cache_bytes_max = cache_bytes_max - lists.bytes();
        drop(lists);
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
