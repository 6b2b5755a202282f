//! Connects the applier with all watch streams.

use std::{
    collections::{HashMap, hash_map::Entry},
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use mainstay_admission::{
    Owner,
    memory::{Account, SHORT_BYTES},
};
use mainstay_mvcc::{Change, DEFAULT_STORE, KeyFilter, Store};

use crate::{
    HeaderIds, Options, Stats, event,
    held::Held,
    history::{History, SHARED_REVISION_BYTES_MAX, WINDOW_BYTES_MAX},
    mailbox::{Mailbox, Matches, wake_all},
    matcher::{Matcher, Scope},
    prev_keys::PrevKeys,
    ring::Ring,
    stats::{Counters, Limits},
    sync::{
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
        parking_lot::{Mutex, RwLock},
    },
    watcher::WATCH_BYTES,
};

/// A stream collects at most this part of the spare memory.
const SHARES: usize = 32;

#[derive(Clone, Copy)]
pub(crate) enum Cache {
    /// The recent events.
    Ring,
    /// Older events that were read from the store.
    History,
}

/// [`Hub::release_idle`] releases the records of older revisions, because their streams have stopped.
const HOLD_TIME: Duration = Duration::from_secs(10);

/// See [`Registry::add_matches`].
const VISITS_PER_ITEM_MAX: usize = 4;

/// Receives committed changes from the applier and informs the streams. Cheap to clone.
#[derive(Clone)]
pub struct Hub(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub options: Options,
    pub history: Arc<History>,
    pub counters: Counters,
    pub watches: Account,
    limits: Limits,
    pub prev_keys: PrevKeys,
    store: RwLock<Store>,
    ring: RwLock<Ring>,
    /// Locked while the hub adds matches to the mailboxes. A match is the number of a revision that has an
    /// event for the stream. If both locks are needed, take the registry's lock before the ring's lock.
    registry: Mutex<Registry>,
    /// All matches up to this revision are in the mailboxes. Changed only while the registry is
    /// locked.
    published: AtomicI64,
    next_stream: AtomicU64,
    closed: AtomicBool,
}

/// The watched keys and ranges, each with the streams that watch it. A stream is listed only once for each
/// key. So an event needs only one match, even if the stream has a thousand watches of that key.
#[derive(Default)]
struct Registry {
    streams: HashMap<u64, Arc<Mailbox>>,
    interests: Matcher<HashMap<u64, Interest>>,
    held: Vec<Weak<Held>>,
}

struct Interest {
    mailbox: Arc<Mailbox>,
    watches: usize,
}

impl Hub {
    /// Creates a hub that starts at the current revision of the store.
    pub fn new(store: Store, options: Options) -> Hub {
        let revision = store.revision();
        let ring = Ring::new(revision + 1, options.ring_bytes_max);
        let owner = match store.id() {
            DEFAULT_STORE => Owner::Host,
            id => Owner::Store(id),
        };
        Hub(Arc::new(Inner {
            history: Arc::new(History::new(&options, owner)),
            watches: Account::new(&options.memory, owner),
            options,
            counters: Counters::default(),
            limits: Limits::default(),
            prev_keys: PrevKeys::default(),
            store: RwLock::new(store),
            ring: RwLock::new(ring),
            registry: Mutex::default(),
            published: AtomicI64::new(revision),
            next_stream: AtomicU64::new(0),
            closed: AtomicBool::new(false),
        }))
    }

    /// Limits the watches of all streams together; existing watches continue. Streams collect smaller batches as their unsent
    /// events approach `pending_bytes`.
    pub fn set_limits(&self, watchers: usize, pending_bytes: usize) {
        self.0.limits.watchers.store(watchers, Ordering::Relaxed);
        self.0
            .limits
            .pending_bytes
            .store(pending_bytes, Ordering::Relaxed);
    }

    /// Whether somebody waits for the memory of the unsent events.
    pub fn is_full(&self) -> bool {
        let events = &self.0.history.events;
        events.bytes() > 0 && events.memory().is_needed_from(events.owner())
    }

    /// The memory of the events that clients have not received yet.
    pub fn unsent_bytes(&self) -> usize {
        self.0.history.events.bytes()
    }

    pub fn watch_bytes(&self) -> usize {
        self.0.watches.bytes()
    }

    /// What [`Hub::recent_bytes`] can reach while the member has enough memory.
    pub fn full_recent_bytes(&self) -> usize {
        self.0.full_cache_bytes(Cache::Ring) + self.0.full_cache_bytes(Cache::History)
    }

    /// Call this after each division of the budget.
    pub fn trim_caches(&self) {
        let inner = &self.0;
        inner.fit_ring(&mut inner.ring.write());
        inner.history.trim(inner.cache_bytes_max(Cache::History), 0);
    }

    /// The memory of the events that watches can get without reading the store.
    pub fn recent_bytes(&self) -> usize {
        let of_ring = self.0.ring.read().bytes;
        of_ring + self.0.history.cache_bytes()
    }

    /// Frees the cache of older events, unless a watch is behind.
    pub fn release_idle(&self) {
        self.0.registry.lock().release(HOLD_TIME);
        if self.stats().slow_watchers == 0 {
            self.0.history.clear();
        }
    }

    /// Whether a new watch would be refused.
    pub fn has_most_watchers(&self) -> bool {
        self.0.has_most_watchers() || !self.0.watches.grant().try_keep(2 * WATCH_BYTES)
    }

    /// Publishes the changes of a commit, in order, with the new revision of the store. Call it
    /// after the commit and before any client gets a reply. It never waits for a stream. Returns how often it has looked at one.
    pub fn publish(&self, revision: i64, changes: Vec<Change>) -> u64 {
        if self.skip_if_no_stream(revision) {
            return 0;
        }
        let revisions: Vec<_> = event::encode(changes).into_iter().map(Arc::new).collect();
        let mut ring = self.0.ring.write();
        self.0.fit_ring(&mut ring);
        let revision_bytes_max = (ring.bytes_max + ring.extra_bytes).max(SHARED_REVISION_BYTES_MAX);
        for revision in &revisions {
            ring.push(match revision.bytes > revision_bytes_max {
                true => Arc::new(event::Revision::left_out(revision.main)),
                false => revision.clone(),
            });
        }
        drop(ring);
        let (mut to_wake, mut visits) = (Vec::new(), 0);
        {
            let mut registry = self.0.registry.lock();
            let published = self.0.published.load(Ordering::Relaxed);
            for revision in &revisions {
                visits += registry.add_matches(revision, published, &mut to_wake);
                if revision.bytes > revision_bytes_max {
                    registry.hold(&self.0.store(), revision.main);
                }
            }
            self.0.published.store(revision, Ordering::Release);
        }
        wake_all(&to_wake);
        visits as u64
    }

    /// If there is no stream, marks the revision as published and returns true. Its events are then neither
    /// encoded nor kept. A later watch that starts in the past reads them from the store's history.
    fn skip_if_no_stream(&self, revision: i64) -> bool {
        let registry = self.0.registry.lock();
        if registry.streams.is_empty() {
            self.0.ring.write().restart(revision + 1);
            self.0.published.store(revision, Ordering::Release);
        }
        registry.streams.is_empty()
    }

    /// The revision of the last published commit. Readers of the store see a commit a moment earlier.
    pub fn published(&self) -> i64 {
        self.0.published()
    }

    /// Like [`Hub::publish`], for a commit that only deleted the keys of a range. There may be too
    /// many events for the ring, so watches read them from the store.
    pub fn publish_deleted(&self, revision: i64, key: &[u8], range_end: &[u8]) {
        let Some(deleted_range) = Scope::new(key, range_end) else {
            return;
        };
        let mut to_wake = Vec::new();
        {
            let mut registry = self.0.registry.lock();
            let published = self.0.published.load(Ordering::Relaxed);
            self.0
                .ring
                .write()
                .push(Arc::new(event::Revision::left_out(revision)));
            registry
                .interests
                .visit_overlapping(&deleted_range, |streams| {
                    add_match(streams, revision, published, &mut to_wake);
                });
            registry.hold(&self.0.store(), revision);
            self.0.published.store(revision, Ordering::Release);
        }
        wake_all(&to_wake);
    }

    /// The keys whose watches need previous records; `None` if there are none. The published changes
    /// should include these records. If a change lacks its record, the watch reads it from the store.
    pub fn wants_prev(&self) -> Option<KeyFilter> {
        self.0.prev_keys.filter()
    }

    /// Switches to the store of an installed snapshot. Watches read missed events from its history,
    /// or are cancelled if the missed revisions are compacted.
    pub fn reset(&self, store: Store) {
        let revision = store.revision();
        let mut to_wake = Vec::new();
        {
            let mut registry = self.0.registry.lock();
            let published_before = self.0.published.load(Ordering::Acquire);
            self.0.ring.write().restart(revision + 1);
            registry.release(Duration::ZERO);
            self.0.history.clear();
            *self.0.store.write() = store;
            for mailbox in registry.streams.values() {
                mailbox.add_all_from(published_before + 1);
                to_wake.push(mailbox.clone());
            }
            self.0.published.store(revision, Ordering::Release);
        }
        wake_all(&to_wake);
    }

    /// Ends all streams, including those that are opened later.
    pub fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        let mut registry = self.0.registry.lock();
        registry.release(Duration::ZERO);
        for mailbox in registry.streams.values() {
            mailbox.close();
        }
    }

    /// Registers a stream. Its mailbox gets matches for all revisions after the returned one.
    pub(crate) fn add_stream(&self) -> (Arc<Mailbox>, i64) {
        let number = self.0.next_stream.fetch_add(1, Ordering::Relaxed);
        let mailbox = Arc::new(Mailbox::new(number));
        let mut registry = self.0.registry.lock();
        registry.streams.insert(number, mailbox.clone());
        let published = self.0.published();
        drop(registry);
        if self.0.closed.load(Ordering::Acquire) {
            mailbox.close();
        }
        (mailbox, published)
    }

    pub fn stats(&self) -> Stats {
        let streams = self.0.registry.lock().streams.len();
        let history_bytes = self.0.history.bytes_total.load(Ordering::Relaxed);
        self.0
            .counters
            .stats(streams, self.unsent_bytes(), history_bytes)
    }
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hub")
            .field("published", &self.0.published())
            .finish_non_exhaustive()
    }
}

impl Inner {
    /// The published revision. All events up to it can be read, and their matches are in the
    /// mailboxes.
    pub(crate) fn published(&self) -> i64 {
        self.published.load(Ordering::Acquire)
    }

    pub(crate) fn store(&self) -> Store {
        self.store.read().clone()
    }

    pub(crate) fn ids(&self) -> HeaderIds {
        (self.options.header)()
    }

    pub(crate) fn with_ring<T>(&self, read: impl FnOnce(&Ring) -> T) -> T {
        read(&self.ring.read())
    }

    fn full_cache_bytes(&self, cache: Cache) -> usize {
        let shares = self.options.memory.shares();
        let (wanted, of_host) = match cache {
            Cache::Ring => (self.options.ring_bytes_max, shares.recent_events()),
            Cache::History => (self.options.history_bytes_max, shares.older_events()),
        };
        let hubs = &self.history.shared.hubs;
        wanted.min(match self.history.events.owner() {
            Owner::Host => of_host,
            Owner::Store(_) => shares.store_events() / hubs.load(Ordering::Relaxed),
        })
    }

    /// The present size of a cache.
    pub(crate) fn cache_bytes_max(&self, cache: Cache) -> usize {
        let memory = &self.options.memory;
        memory.cache_bytes(self.full_cache_bytes(cache))
    }

    fn fit_ring(&self, ring: &mut Ring) {
        let memory = &self.options.memory;
        let extra_bytes = self
            .options
            .ring_extra_bytes
            .min(memory.shares().long_revision());
        ring.bytes_max = self.cache_bytes_max(Cache::Ring);
        ring.extra_bytes = memory.cache_bytes(extra_bytes);
        ring.trim();
    }

    /// Bytes of events that a stream may collect now. A single revision may be larger.
    pub(crate) fn collect_bytes_max(&self) -> usize {
        let events = &self.history.events;
        let own_max = self.limits.pending_bytes.load(Ordering::Relaxed);
        let spare = events
            .spare_bytes()
            .min(own_max.saturating_sub(events.bytes()));
        (spare / SHARES).clamp(SHORT_BYTES, WINDOW_BYTES_MAX)
    }

    pub(crate) fn has_most_watchers(&self) -> bool {
        let watchers = usize::try_from(self.counters.watchers.load(Ordering::Relaxed));
        watchers.is_ok_and(|watchers| watchers >= self.limits.watchers.load(Ordering::Relaxed))
    }

    /// Takes the matches of a stream. Also returns the revision up to which they are complete.
    pub(crate) fn take_matches(&self, mailbox: &Mailbox) -> (Matches, i64) {
        // Read the published revision before taking the matches, so that they are complete up to it.
        let published = self.published();
        if let Some(matches) = mailbox.take_listed() {
            return (matches, published);
        }
        // Without the lock, revisions that the hub is adding to the mailbox at this moment would be lost.
        let _registry = self.registry.lock();
        (mailbox.take(), self.published())
    }

    /// Registers a watch. The stream gets matches for all revisions after the returned one.
    pub(crate) fn register(&self, mailbox: &Arc<Mailbox>, scope: &Scope) -> i64 {
        let mut registry = self.registry.lock();
        let interest = registry.interests.entry(scope).entry(mailbox.stream);
        let interest = interest.or_insert_with(|| Interest {
            mailbox: mailbox.clone(),
            watches: 0,
        });
        interest.watches += 1;
        self.published()
    }

    pub(crate) fn unregister(&self, mailbox: &Mailbox, scope: &Scope) {
        self.registry.lock().unregister(mailbox.stream, scope);
    }

    /// Removes a stream and its watches.
    pub(crate) fn forget_stream<'a>(
        &self,
        mailbox: &Mailbox,
        scopes: impl Iterator<Item = &'a Scope>,
    ) {
        let mut registry = self.registry.lock();
        for scope in scopes {
            registry.unregister(mailbox.stream, scope);
        }
        registry.streams.remove(&mailbox.stream);
    }
}

/// Adds a revision to the mailbox of each stream, and collects the streams to wake.
fn add_match(
    streams: &HashMap<u64, Interest>,
    revision: i64,
    published: i64,
    to_wake: &mut Vec<Arc<Mailbox>>,
) {
    for interest in streams.values() {
        if interest.mailbox.add_match(revision, published) {
            to_wake.push(interest.mailbox.clone());
        }
    }
}

impl Registry {
    fn hold(&mut self, store: &Store, revision: i64) {
        self.release(HOLD_TIME);
        let held = Arc::new(Held::new(store, revision));
        self.streams
            .values()
            .for_each(|mailbox| mailbox.hold_if_matched(&held));
        self.held.push(Arc::downgrade(&held));
    }

    fn release(&mut self, age: Duration) {
        self.held.retain(|held| match held.upgrade() {
            Some(held) if held.since.elapsed() >= age => {
                held.release();
                false
            }
            other => other.is_some(),
        });
    }

    /// Returns how often it has looked at a stream. That must not grow with events times streams, because apply waits. So
    /// if very many match, all streams get the revision, and each finds its own events.
    fn add_matches(
        &self,
        revision: &event::Revision,
        published: i64,
        to_wake: &mut Vec<Arc<Mailbox>>,
    ) -> usize {
        let (main, mut visits) = (revision.main, 0);
        for event in &revision.events {
            if visits > VISITS_PER_ITEM_MAX * (self.streams.len() + revision.events.len()) {
                let mailboxes = self.streams.values();
                to_wake.extend(
                    mailboxes
                        .filter(|mailbox| mailbox.add_match(main, published))
                        .cloned(),
                );
                return visits + self.streams.len();
            }
            self.interests.visit(&event.key, |streams| {
                visits += streams.len();
                add_match(streams, main, published, to_wake);
            });
        }
        visits
    }

    fn unregister(&mut self, stream: u64, scope: &Scope) {
        let Some(streams) = self.interests.get_mut(scope) else {
            return;
        };
        if let Entry::Occupied(mut interest) = streams.entry(stream) {
            interest.get_mut().watches -= 1;
            if interest.get().watches == 0 {
                interest.remove();
            }
        }
        if streams.is_empty() {
            self.interests.remove(scope);
        }
    }
}
