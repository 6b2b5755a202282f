//! Events for slow watches, which need older revisions: from the hub's ring if it still has them,
//! otherwise from the history of the store. The index of the store tells which revisions concern the watches.

use std::{collections::btree_map::Entry, ops::RangeInclusive, sync::Arc};

use mainstay_admission::memory::SHORT_BYTES;
use mainstay_mvcc::ChangeList;
use tracing::error;

use super::{Stream, memory};
use crate::{
    error::Error,
    event::{EVENT_OVERHEAD, Revision},
    group::Group,
    history::{Read, WINDOW_REVISIONS, Window, WindowRequest, window_end},
    hub::Cache,
    outgoing::Outgoing,
    positions::Position,
    response::empty_response,
    ring::Ring,
    stats::add,
    unread::UnreadEvents,
    wanted::Wanted,
    watcher::LIVE,
};

/// A window has at most this many of the batches that a stream may collect now.
const READ_AHEAD: usize = 16;

/// A stream reads this many bytes of events alone, and leaves them out of the cache.
const UNSHARED_BYTES_MAX: usize = 32 << 10;

/// The revisions that were read for a group. They have no gap up to revision `to`.
struct ReadRevisions {
    revisions: Vec<Arc<Revision>>,
    to: i64,
    /// The events of a revision that is too large for `revisions`.
    unread: Vec<UnreadEvents>,
}

impl ReadRevisions {
    /// The first of these revisions. `None` if the ring lacks the first one.
    fn of_all(ring: &Ring, mains: RangeInclusive<i64>, bytes_max: usize) -> Option<ReadRevisions> {
        let revisions = ring.slice(mains, bytes_max);
        Some(ReadRevisions {
            to: revisions.last()?.main,
            revisions,
            unread: Vec::new(),
        })
    }

    /// The first revisions that have a listed change. `None` if the ring lacks the first one.
    fn of_listed(ring: &Ring, list: &ChangeList, bytes_max: usize) -> Option<ReadRevisions> {
        let revisions = ring.slice(list.revisions(), bytes_max);
        let left = list.revisions().nth(revisions.len());
        (left.is_none() || !revisions.is_empty()).then(|| ReadRevisions {
            to: left.map_or(*list.covers().end(), |left| left - 1),
            revisions,
            unread: Vec::new(),
        })
    }
}

/// Whether reading these changes costs a stream less than sharing them.
fn is_short(list: &ChangeList) -> bool {
    list.record_bytes() + list.change_count() * EVENT_OVERHEAD <= UNSHARED_BYTES_MAX
}

impl Stream {
    /// Reads the next revisions for the group of watches that is furthest behind.
    pub(super) async fn catch_up(&mut self) {
        let Some(&next) = self.slow_groups.keys().next() else {
            self.position = None;
            return;
        };
        if next > self.hub.published() {
            return self.promote(next);
        }
        let compact_revision = self.hub.store().compact_revision();
        if next < compact_revision {
            return self.cancel_compacted(next, compact_revision);
        }
        match self.read(next).await {
            // The stream is paused, and the pause may have begun before these revisions were published.
            // So drop them; the stream reads them again after the pause.
            Ok(_) if self.is_paused() => {}
            Ok(None) => {}
            Ok(Some(mut read)) => match self.shorten(next, &mut read) {
                None => self.deliver(next, read),
                needed => self.needs_to_collect = needed,
            },
            // The next call sees that the compact revision has passed `next`, and cancels these
            // watches.
            Err(Error::Compacted) => {}
            Err(error) => {
                error!(%error, next, "ending a watch stream: its history cannot be read");
                self.failed = true;
            }
        }
    }

    /// `None` if the watchdog has dropped the result.
    async fn read(&mut self, next: i64) -> Result<Option<ReadRevisions>, Error> {
        let (published, bytes_max) = (self.hub.published(), self.hub.collect_bytes_max());
        let Some(group) = self.slow_groups.get_mut(&next) else {
            return Ok(None);
        };
        // A search on this thread must be short.
        let watched =
            (group.watches.len() <= WINDOW_REVISIONS).then(|| group.watched(&self.watchers));
        let few = watched.and_then(|watched| {
            let store = self.hub.store();
            store.few_changes(&watched.keys, (next, published), WINDOW_REVISIONS)
        });
        let from_ring = self.hub.with_ring(|ring| match &few {
            Some(few) => ReadRevisions::of_listed(ring, few, bytes_max),
            None => ReadRevisions::of_all(ring, next..=window_end(next).min(published), bytes_max),
        });
        if from_ring.is_some() {
            return Ok(from_ring);
        }
        let watched = group.watched(&self.watchers);
        let request = WindowRequest {
            store: self.hub.store(),
            watched: watched.clone(),
            revisions: (next, published),
            few: few.filter(is_short).map(Arc::new),
            bytes_max: READ_AHEAD * bytes_max,
            cache_bytes_max: self.hub.cache_bytes_max(Cache::History),
        };
        let window = self.window(request).await?;
        if let Some(outline) = window.too_large.clone() {
            let (store, watches) = (
                self.hub.store(),
                self.wanted(self.slow_groups.get(&next), next),
            );
            let locate = move |grant| {
                let unread = outline.locate(Arc::new(store.keep_records()), &watches)?;
                Ok(Read::Done(unread, grant))
            };
            self.release_if_sent();
            let Read::Done(unread, _) = self.hub.history.in_turn(0, locate).await? else {
                return Ok(None);
            };
            return Ok(Some(ReadRevisions {
                revisions: Vec::new(),
                to: next,
                unread,
            }));
        }
        let rest = window.since(next);
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|revision| {
            let fits = bytes <= bytes_max;
            bytes += revision.bytes;
            fits && !revision.lacks_event_for(&watched.scopes)
        });
        let revisions: Vec<_> = fitting.cloned().collect();
        let to = rest
            .get(revisions.len())
            .map_or(window.to, |left| left.main - 1);
        Ok(Some(ReadRevisions {
            revisions,
            to,
            unread: Vec::new(),
        }))
    }

    async fn window(&mut self, request: WindowRequest) -> Result<Arc<Window>, Error> {
        let (history, stream) = (&self.hub.history, self.mailbox.stream);
        let (watched, (next, published)) = (request.watched.clone(), request.revisions);
        let mut position = None;
        if request.few.is_none() {
            let begin = || Position::new(history.positions.clone(), stream);
            let is_listed = request.store.knows_changes(next);
            let position = position.insert(self.position.get_or_insert_with(begin));
            position.move_to(is_listed.then_some(watched.fingerprint), next);
            if let Some(window) = history.cached(next, &watched) {
                position.got_window(window.to);
                return Ok(window);
            }
        }
        // The stream holds no memory while it waits.
        let needed = self.grants.lists.split_off(usize::MAX).bytes();
        if let Some(position) = &mut position {
            let is_cached = || history.cached(next, &watched).is_some();
            position.wait_for_turn(published, is_cached).await;
        }
        let window;
        (window, self.grants.lists) = history.window(request, needed).await?;
        if let Some(position) = position {
            position.got_window(window.to);
        }
        Ok(window)
    }

    /// If memory is short and not even the first revision fits, returns the memory that it needs.
    fn shorten(&mut self, next: i64, read: &mut ReadRevisions) -> Option<usize> {
        let is_short = self.hub.collect_bytes_max() <= SHORT_BYTES;
        let group = self.slow_groups.get(&next).filter(|_| is_short)?;
        let lists = (&mut self.grants.lists, self.list_bytes);
        let count = read.revisions.len();
        let result = memory::fit(&mut read.revisions, group, lists);
        if let Some(last) = read
            .revisions
            .last()
            .filter(|_| read.revisions.len() < count)
        {
            read.to = last.main;
        }
        result.err()
    }

    pub(super) fn wanted(&self, group: Option<&Group>, next: i64) -> Vec<Wanted> {
        let watch_ids = group.into_iter().flat_map(|group| &group.watches);
        watch_ids
            .filter_map(|id| Some(Wanted::new(*id, self.watchers.get(id)?, next)))
            .collect()
    }

    pub(super) fn send_unread(&mut self, of_watches: Vec<UnreadEvents>) {
        for unread in of_watches {
            self.count_events(unread.left as i64);
            self.watchers
                .entry(unread.watch_id)
                .and_modify(|watcher| watcher.idle = false);
            self.out.push_back(Outgoing::Unread(unread));
        }
    }

    fn deliver(&mut self, next: i64, read: ReadRevisions) {
        self.send_unread(read.unread);
        let Some(mut group) = self.slow_groups.remove(&next) else {
            return;
        };
        if let Some(first) = read
            .revisions
            .first()
            .filter(|first| !group.can_collect(first))
        {
            let part = group.split_off(self.new_group_id(), &mut self.watchers, first);
            self.add_slow_group(next, std::mem::replace(&mut group, part));
        }
        let compact_revision = self.hub.store().compact_revision();
        let collected = group.collect(
            &mut self.watchers,
            &read.revisions,
            Some(read.to),
            compact_revision,
            &mut self.out,
        );
        self.count_pending(&collected, &read.revisions);
        let to = match collected.last {
            Some(last) if !collected.processed_all => last,
            _ => read.to,
        };
        let next = to.max(next) + 1;
        self.add_slow_group(next, group);
        // Promote the watches immediately, so that a progress request does not see them as behind.
        if next > self.hub.published() {
            self.promote(next);
        }
    }

    /// Makes the watches of a group live, because they have caught up with the published events. They miss no
    /// later event: the hub adds the matches of every watch to the mailbox, even while the watch is slow.
    fn promote(&mut self, next: i64) {
        let Some(group) = self.slow_groups.remove(&next) else {
            return;
        };
        add(
            &self.hub.counters.slow_watchers,
            -(group.watches.len() as i64),
        );
        let no_live_watches = self.live_group.watches.is_empty();
        for watch_id in &group.watches {
            let Some(watcher) = self.watchers.get_mut(watch_id) else {
                continue;
            };
            watcher.min_revision = watcher.min_revision.max(next);
            if no_live_watches {
                watcher.group = LIVE;
            } else {
                self.live_group.join(*watch_id, watcher);
            }
        }
        if no_live_watches {
            self.live_group = group.into_live();
        }
    }

    /// Cancels the watches that need revisions below the compact revision. The other watches of the group
    /// are not cancelled, because they start at or after the compact revision. The header of the response
    /// has revision 0, as in etcd.
    fn cancel_compacted(&mut self, next: i64, compact_revision: i64) {
        let Some(group) = self.slow_groups.get(&next) else {
            return;
        };
        let needs_compacted_revision = |watch_id: &&i64| {
            let watcher = self.watchers.get(watch_id);
            watcher.is_some_and(|watcher| watcher.min_revision.max(next) < compact_revision)
        };
        let lost_watches = group.watches.iter().filter(needs_compacted_revision);
        let mut ids: Vec<i64> = lost_watches.copied().collect();
        ids.sort_unstable();
        for watch_id in ids {
            self.end_watch(watch_id);
            let mut response = empty_response(watch_id, 0);
            response.canceled = true;
            response.compact_revision = compact_revision;
            self.out.push_back(Outgoing::Response(response));
        }
        if let Some(group) = self.slow_groups.remove(&next) {
            self.add_slow_group(compact_revision.max(next), group);
        }
    }

    /// The group whose next revision is `next`; created if it does not exist.
    pub(super) fn slow_group_at(&mut self, next: i64) -> &mut Group {
        let id = self.new_group_id();
        self.slow_groups
            .entry(next)
            .or_insert_with(|| Group::new(id))
    }

    /// Adds a group under its next revision, and merges it with a group that already has this revision.
    pub(super) fn add_slow_group(&mut self, next: i64, mut group: Group) {
        match self.slow_groups.entry(next) {
            Entry::Vacant(vacant) => {
                vacant.insert(group);
            }
            Entry::Occupied(mut existing) => {
                if existing.get().watches.len() < group.watches.len() {
                    std::mem::swap(existing.get_mut(), &mut group);
                }
                for watch_id in &group.watches {
                    if let Some(watcher) = self.watchers.get_mut(watch_id) {
                        existing.get_mut().join(*watch_id, watcher);
                    }
                }
            }
        }
    }
}
