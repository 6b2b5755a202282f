//! A group of watches of one stream that need the same next revision.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
};

use crate::{
    event::{Prev, Revision},
    matcher::{Scope, Scopes},
    outgoing::Outgoing,
    response::WatchEvents,
    unread::UnreadEvents,
    watched::Watched,
    watcher::{LIVE, Watcher},
};

/// Maximum number of references to events (56 bytes each) collected at a time, for all watches of a
/// stream. A batch may exceed this limit, because its last revision is always collected completely.
const BATCH_EVENTS_MAX: usize = 16 << 10;

/// If one revision could need more references than this, only some of the watches get it at a time.
const REVISION_EVENTS_MAX: usize = 256 << 10;

/// With this many watches of the same key on one stream, a burst of writes is too much for etcd's buffer of 128 responses.
/// etcd then merges revisions, so no client can rely on single ones. With fewer than about 20 watches, it does not.
const CROWD_WATCHES_MIN: usize = 64;

/// If the live watches of such keys would need more responses at once, their stream does not keep up.
const CROWD_RESPONSES_MAX: usize = 1024;

/// Watches that get their events together, from one walk over the revisions.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub id: u64,
    pub watches: HashSet<i64>,
    by_scope: Scopes,
    /// The number of watches of a range.
    ranges: usize,
    /// Set while the group is slow and has the same watches.
    watched: Option<Arc<Watched>>,
}

/// Result of [`Group::collect`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CollectSummary {
    /// The last revision that was processed, if any.
    pub last: Option<i64>,
    /// Whether all revisions were processed.
    pub processed_all: bool,
    /// Number of collected events, counted once per watch.
    pub events: usize,
    /// Size of these events in bytes.
    pub bytes: usize,
    /// Number of the responses that have these events.
    pub responses: usize,
}

fn is_range(watcher: &Watcher) -> bool {
    matches!(watcher.scope, Scope::Range(..))
}

/// A watch of a range can match every event. A watch of a key matches few.
fn ranges_max(revision: &Revision) -> usize {
    (REVISION_EVENTS_MAX / revision.events.len().max(1)).max(1)
}

impl Group {
    pub(crate) fn new(id: u64) -> Group {
        Group {
            id,
            ..Group::default()
        }
    }

    pub(crate) fn join(&mut self, watch_id: i64, watcher: &mut Watcher) {
        watcher.group = self.id;
        self.watched = None;
        Arc::make_mut(&mut self.by_scope)
            .entry(&watcher.scope)
            .push(watch_id);
        self.watches.insert(watch_id);
        self.ranges += usize::from(is_range(watcher));
    }

    pub(crate) fn leave(&mut self, watch_id: i64, watcher: &Watcher) {
        self.watched = None;
        let by_scope = Arc::make_mut(&mut self.by_scope);
        let Some(ids) = by_scope.get_mut(&watcher.scope) else {
            return;
        };
        let Some(at) = ids.iter().position(|id| *id == watch_id) else {
            return;
        };
        ids.swap_remove(at);
        if ids.is_empty() {
            by_scope.remove(&watcher.scope);
        }
        self.watches.remove(&watch_id);
        self.ranges -= usize::from(is_range(watcher));
    }

    pub(crate) fn watched(&mut self, watchers: &HashMap<i64, Watcher>) -> Arc<Watched> {
        let own = self.watches.iter().filter_map(|id| watchers.get(id));
        let build = || Arc::new(Watched::new(self.by_scope.clone(), own));
        self.watched.get_or_insert_with(build).clone()
    }

    /// Makes this the group of live watches.
    pub(crate) fn into_live(self) -> Group {
        Group {
            id: LIVE,
            watched: None,
            ..self
        }
    }

    pub(crate) fn is_concerned_by(&self, revision: &Revision) -> bool {
        revision
            .events
            .iter()
            .any(|event| self.by_scope.contains(&event.key))
    }

    /// At least the number of events that the watches of ranges get of this revision, or a number that is too high to collect.
    pub(crate) fn matches(&self, revision: &Revision) -> usize {
        let most = self.ranges * revision.events.len();
        if most <= BATCH_EVENTS_MAX || self.ranges == 1 {
            return most;
        }
        let mut matches = 0;
        for event in &revision.events {
            self.by_scope.visit(&event.key, |ids| matches += ids.len());
            if matches > REVISION_EVENTS_MAX {
                return most;
            }
        }
        matches
    }

    /// Whether all watches can get this revision together.
    pub(crate) fn can_collect(&self, revision: &Revision) -> bool {
        self.ranges <= ranges_max(revision) || self.matches(revision) <= REVISION_EVENTS_MAX
    }

    /// Moves as many watches to a new group as can get this revision together.
    pub(crate) fn split_off(
        &mut self,
        id: u64,
        watchers: &mut HashMap<i64, Watcher>,
        revision: &Revision,
    ) -> Group {
        let mut part = Group::new(id);
        for watch_id in Vec::from_iter(self.watches.iter().copied()) {
            let has_room =
                |watcher: &&mut Watcher| !is_range(watcher) || part.ranges < ranges_max(revision);
            if let Some(watcher) = watchers.get_mut(&watch_id).filter(has_room) {
                self.leave(watch_id, watcher);
                part.join(watch_id, watcher);
            }
        }
        part
    }

    /// Collects the events of the revisions for each watch. For slow watches, `revisions` is complete up to `complete_to`.
    /// No header is above what its watch has got, because grpc-proxy and some clients resume after it.
    ///
    /// `complete_to` is `None` for live watches. As in etcd, they get one response for each
    /// revision, in the order of revisions: many clients read only the first event of a response.
    /// Only [a burst for a crowd of watches](CROWD_WATCHES_MIN) is merged.
    ///
    /// An event at or below `compact_revision` is sent without its previous record, even if that record
    /// is still known. etcd does the same: it reads the previous record only when it sends the event,
    /// and by then the record is compacted.
    pub(crate) fn collect(
        &self,
        watchers: &mut HashMap<i64, Watcher>,
        revisions: &[Arc<Revision>],
        complete_to: Option<i64>,
        compact_revision: i64,
        out: &mut VecDeque<Outgoing>,
    ) -> CollectSummary {
        let mut watches_with_events = Vec::new();
        let mut collected = CollectSummary {
            last: None,
            processed_all: true,
            events: 0,
            bytes: 0,
            responses: 0,
        };
        let is_merged = complete_to.is_some() || self.is_burst_for_crowd(revisions);
        for revision in revisions {
            if collected.events >= BATCH_EVENTS_MAX || !self.can_collect(revision) {
                collected.processed_all = false;
                break;
            }
            self.match_revision(
                watchers,
                revision,
                compact_revision,
                &mut watches_with_events,
                &mut collected,
            );
            collected.last = Some(revision.main);
            if !is_merged {
                collected.responses +=
                    respond(watchers, &mut watches_with_events, revision.main, out);
            }
        }
        if let Some(revision) = complete_to
            .filter(|_| collected.processed_all)
            .or(collected.last)
        {
            collected.responses += respond(watchers, &mut watches_with_events, revision, out);
        }
        collected
    }

    fn is_burst_for_crowd(&self, revisions: &[Arc<Revision>]) -> bool {
        let crowd = |revision: &Arc<Revision>| {
            let mut watches_of_events = revision.events.iter().map(|event| {
                let mut watches = 0;
                self.by_scope.visit(&event.key, |ids| watches += ids.len());
                watches
            });
            watches_of_events.find(|watches| *watches >= CROWD_WATCHES_MIN)
        };
        self.watches.len() >= CROWD_WATCHES_MIN
            && revisions.len() > 1
            && revisions.iter().filter_map(crowd).sum::<usize>() > CROWD_RESPONSES_MAX
    }

    fn match_revision(
        &self,
        watchers: &mut HashMap<i64, Watcher>,
        revision: &Revision,
        compact_revision: i64,
        watches_with_events: &mut Vec<i64>,
        collected: &mut CollectSummary,
    ) {
        for event in &revision.events {
            self.by_scope.visit(&event.key, |watch_ids| {
                for watch_id in watch_ids {
                    let Some(watcher) = watchers.get_mut(watch_id) else {
                        continue;
                    };
                    if !watcher.wants(revision.main, event.delete) {
                        continue;
                    }
                    let want_prev = watcher.prev_kv && revision.main > compact_revision;
                    let event = event.collect(revision.main, want_prev);
                    if watcher.events.is_empty() {
                        watches_with_events.push(*watch_id);
                        // Most responses have one event.
                        watcher.events.reserve_exact(1);
                    }
                    collected.events += 1;
                    collected.bytes += event.encoded.len();
                    watcher.events.push(event);
                }
            });
        }
    }
}

/// Moves the collected events of each watch into a response. Returns the number of responses.
fn respond(
    watchers: &mut HashMap<i64, Watcher>,
    watches_with_events: &mut Vec<i64>,
    header_revision: i64,
    out: &mut VecDeque<Outgoing>,
) -> usize {
    let responses = watches_with_events.len();
    for watch_id in watches_with_events.drain(..) {
        let Some(watcher) = watchers.get_mut(&watch_id) else {
            continue;
        };
        watcher.idle = false;
        let events = std::mem::take(&mut watcher.events);
        let has_unread = watcher.prev_kv && events.iter().any(|it| it.prev == Prev::Unread);
        let batch = WatchEvents::new(watch_id, header_revision, events, watcher.fragment);
        out.push_back(if has_unread {
            Outgoing::Unread(UnreadEvents::new(batch))
        } else {
            Outgoing::Events(batch)
        });
    }
    responses
}
