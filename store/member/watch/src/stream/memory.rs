//! Keeps a stream within the room of its store.

use std::{collections::VecDeque, mem::replace, sync::Arc};

use super::Stream;
use crate::{
    event::{Collected, Revision},
    group::{CollectSummary, Group},
    response::Outgoing,
    room::SHORT_BYTES,
    stats::{PendingBytesGuard, add},
};

/// The responses of a stream while it waits for its client.
pub(super) struct Unsent {
    out: VecDeque<Outgoing>,
    counted: [PendingBytesGuard; 2],
    shared: Vec<Arc<PendingBytesGuard>>,
}

/// The memory that the group needs for this revision.
pub(super) fn list_bytes(group: &Group, revision: &Revision) -> usize {
    let is_counted = revision.counted.lock().strong_count() > 0;
    let bytes = if is_counted { 0 } else { revision.bytes };
    bytes + group.matches(revision) * size_of::<Collected>()
}

impl Stream {
    /// Counts collected events as pending until the client receives them. The ring and the cache can drop these revisions
    /// meanwhile, so their bytes count too.
    pub(super) fn count_pending(
        &mut self,
        collected: &CollectSummary,
        revisions: &[Arc<Revision>],
    ) {
        if collected.events > 0 {
            self.count_events(collected.events as i64);
            self.pending_bytes.grow(collected.bytes);
            let mut of_revisions = 0;
            for revision in revisions {
                match revision.bytes.min(collected.bytes) > SHORT_BYTES {
                    true => self.count_shared(revision),
                    false => of_revisions += revision.bytes,
                }
            }
            let lists = collected.events * size_of::<Collected>()
                + collected.responses * size_of::<Outgoing>();
            self.list_bytes
                .grow(lists + collected.bytes.min(of_revisions));
        }
    }

    fn count_shared(&mut self, revision: &Revision) {
        let mut counted = revision.counted.lock();
        let count = || Arc::new(self.hub.history.room.lists.reserve(revision.bytes));
        let guard = counted.upgrade().unwrap_or_else(count);
        *counted = Arc::downgrade(&guard);
        self.shared_bytes.push(guard);
    }

    pub(super) fn count_events(&mut self, change: i64) {
        self.unsent_events += change;
        add(&self.hub.counters.pending_events, change);
    }

    /// Nothing runs the stream while its client does not read. So it leaves its responses where others can drop them.
    pub(super) fn park(&mut self) {
        let room = &self.hub.history.room;
        let has_little = self.list_bytes.bytes() <= SHORT_BYTES && self.shared_bytes.is_empty();
        if has_little || !room.is_quarter_full() {
            return;
        }
        let counted = [
            replace(
                &mut self.pending_bytes,
                self.hub.counters.pending_bytes.reserve(0),
            ),
            replace(&mut self.list_bytes, room.lists.reserve(0)),
        ];
        let out = std::mem::take(&mut self.out);
        let shared = std::mem::take(&mut self.shared_bytes);
        self.parked = Some(room.park(Unsent {
            out,
            counted,
            shared,
        }));
    }

    /// If the responses were dropped, the stream ends. Its client continues after the last revision that it has got.
    pub(super) fn take_back(&mut self) {
        let Some(parked) = self.parked.take() else {
            return;
        };
        match parked.take() {
            Some(Unsent {
                out,
                counted,
                shared,
            }) => {
                self.shared_bytes = shared;
                (self.out, [self.pending_bytes, self.list_bytes]) = (out, counted)
            }
            None => self.failed = true,
        }
    }
}
