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
}

/// Whether the group needs little memory for this revision.
pub(super) fn is_short(group: &Group, revision: &Revision) -> bool {
    revision.bytes + group.ranges() * revision.events.len() * size_of::<Collected>() <= SHORT_BYTES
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
            let of_revisions: usize = revisions.iter().map(|revision| revision.bytes).sum();
            let lists = collected.events * size_of::<Collected>()
                + collected.responses * size_of::<Outgoing>();
            self.list_bytes
                .grow(lists + collected.bytes.min(of_revisions));
        }
    }

    pub(super) fn count_events(&mut self, change: i64) {
        self.unsent_events += change;
        add(&self.hub.counters.pending_events, change);
    }

    /// Nothing runs the stream while its client does not read. So it leaves its responses where others can drop them.
    pub(super) fn park(&mut self) {
        let room = &self.hub.history.room;
        if self.list_bytes.bytes() <= SHORT_BYTES || !room.has_limit() {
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
        self.parked = Some(room.park(Unsent { out, counted }));
    }

    /// If the responses were dropped, the stream ends. Its client continues after the last revision that it has got.
    pub(super) fn take_back(&mut self) {
        let Some(parked) = self.parked.take() else {
            return;
        };
        match parked.take() {
            Some(Unsent { out, counted }) => {
                (self.out, [self.pending_bytes, self.list_bytes]) = (out, counted)
            }
            None => self.failed = true,
        }
    }
}
