//! The memory of the unsent responses of a stream, and how the watchdog takes it back.

use std::{collections::VecDeque, sync::Arc};

use mainstay_admission::memory::{Account, Grant, Rereadable};
use mainstay_mvcc::Store;

use crate::{hub::Inner, keeper::Keeper, outgoing::Outgoing, unread::Source};

/// The memory of `Stream::out`.
pub(super) struct Grants {
    /// For the lists of events, and for small revisions.
    pub lists: Grant,
    /// For the large revisions, perhaps together with other streams.
    pub shared: Vec<Arc<Grant>>,
    /// For the events that were read last.
    pub read: Option<Grant>,
    /// Set when the watchdog has taken the events. The stream then waits for no memory until `out` is sent.
    pub is_slow: bool,
}

impl Grants {
    pub fn new(events: &Account) -> Grants {
        Grants {
            lists: events.grant(),
            shared: Vec::new(),
            read: None,
            is_slow: false,
        }
    }

    pub fn are_empty(&self) -> bool {
        self.lists.bytes() == 0 && self.shared.is_empty() && self.read.is_none()
    }

    /// Frees the events that can be read again. The rest becomes resident memory, if there is any.
    pub fn free_events(&mut self, out: &mut VecDeque<Outgoing>, store: &Store) {
        let new = Keeper::new(Arc::new(store.keep_records()));
        let mut bytes = out.len() * size_of::<Outgoing>();
        for outgoing in out {
            let (events, keeper) = match outgoing {
                Outgoing::Response(_) => continue,
                Outgoing::Events(batch) => (&mut batch.events, &mut batch.keeper),
                Outgoing::Unread(unread) => match &mut unread.source {
                    Source::Listed(events) => (Arc::make_mut(events), &mut unread.keeper),
                    Source::Stored(_) => continue,
                },
            };
            bytes += keeper.get_or_insert_with(|| new.clone()).free(events, 0);
        }
        if !self.lists.try_step_aside(bytes) {
            self.lists.overdraw(bytes);
        }
        self.shared.clear();
        self.read = None;
    }
}

/// The responses of a stream while it does not run.
pub(super) struct Parked {
    pub hub: Arc<Inner>,
    /// `None` if the watchdog has ended the stream.
    pub unsent: Option<(VecDeque<Outgoing>, Grants)>,
}

impl Rereadable for Parked {
    fn give_back(&mut self, has_stopped: bool) {
        if let Some((out, grants)) = &mut self.unsent
            && (!grants.is_slow || grants.read.as_ref().is_some_and(Grant::is_in_transit))
        {
            grants.free_events(out, &self.hub.store());
            grants.is_slow = true;
        }
        self.unsent
            .take_if(|(_, grants)| has_stopped && grants.lists.is_in_transit());
    }
}
