//! Reads the next events of a response, if they are not in memory.

use std::sync::Arc;

use mainstay_admission::memory::{Grant, SHORT_BYTES};

use super::Stream;
use crate::{
    error::Error,
    event::Collected,
    history::Read,
    keeper::Keeper,
    outgoing::Outgoing,
    response::WatchEvents,
    unread::{UnreadEvents, read_again},
};

/// Only a whole read counts as progress of the client.
const READ_BYTES_MAX: usize = 128 << 10;

/// What a slow stream keeps of a long event, if there is memory for it. Each slice costs a read of the whole event.
const SLICE_BYTES: usize = 64 << 10;

/// Returns the memory in transit that the events need. A slow stream takes only spare memory. Without that, it keeps a slice, and
/// reads the rest again.
fn keep(events: &mut [Collected], keeper: &Keeper, grant: &mut Grant, is_slow: bool) -> usize {
    let bytes = keeper.free(events, usize::MAX);
    if !is_slow || bytes <= grant.bytes().max(SHORT_BYTES) || grant.try_spare(bytes) {
        return bytes;
    }
    let slice = bytes.min(SLICE_BYTES) + size_of_val(events);
    let has_slice = grant.try_step_aside(slice) || grant.try_resize(slice);
    keeper.free(
        events,
        if has_slice {
            SLICE_BYTES
        } else {
            SHORT_BYTES / 2
        },
    )
}

impl Stream {
    /// Tries to make the first response of `out` ready.
    pub(super) async fn read_front(&mut self) -> Result<(), Error> {
        let (hub, is_slow) = (self.hub.clone(), self.grants.is_slow);
        let needed = std::mem::take(&mut self.needs_to_read);
        self.grants.read = None;
        if needed > 0 {
            self.grants.free_events(&mut self.out, &hub.store());
        }
        let bytes_max = hub
            .collect_bytes_max()
            .clamp(SLICE_BYTES / 2, READ_BYTES_MAX);
        let grant = match self.out.front_mut() {
            Some(Outgoing::Events(batch)) => {
                let keeper = batch.keeper.clone().ok_or(Error::Stalled)?;
                let mut events = next_events(batch, bytes_max);
                let read = move |mut grant| {
                    read_again(&mut events, &*keeper.records()?)?;
                    let bytes = keep(&mut events, &keeper, &mut grant, is_slow);
                    Ok(Read::within(grant, events, bytes))
                };
                self.read_parked(needed, read, Stream::put_back).await?
            }
            Some(Outgoing::Unread(unread)) => {
                let keep_records = || Keeper::new(Arc::new(hub.store().keep_records()));
                let keeper = unread.keeper.get_or_insert_with(keep_records).clone();
                let mut unread = unread.clone();
                let read = move |mut grant| {
                    let limits = (bytes_max, hub.options.fragment_bytes_max);
                    let mut batch = unread.advance(keeper.clone(), limits)?;
                    let bytes = keep(&mut batch.events, &keeper, &mut grant, is_slow);
                    Ok(Read::within(grant, (batch, unread), bytes))
                };
                self.read_parked(needed, read, Stream::advance).await?
            }
            Some(Outgoing::Response(_)) | None => None,
        };
        // New memory is not slow yet.
        if let Some(grant) = grant.filter(|grant| grant.bytes() > 0) {
            (self.grants.read, self.loan) = (Some(grant), None);
        }
        Ok(())
    }

    async fn read_parked<T: Send + 'static>(
        &mut self,
        needed: usize,
        read: impl FnOnce(Grant) -> Result<Read<T>, Error> + Send + 'static,
        store: fn(&mut Stream, T),
    ) -> Result<Option<Grant>, Error> {
        self.park();
        let result = self.hub.history.in_turn(needed, read).await;
        self.take_back()?;
        match result? {
            Read::Done(value, grant) => {
                store(self, value);
                return Ok(Some(grant));
            }
            Read::Needs(bytes) => self.needs_to_read = bytes,
        }
        Ok(None)
    }

    fn put_back(&mut self, events: Vec<Collected>) {
        if let Some(Outgoing::Events(batch)) = self.out.front_mut() {
            for (place, event) in batch.unsent().iter_mut().zip(events) {
                *place = event;
            }
        }
    }

    fn advance(&mut self, (batch, after): (WatchEvents, UnreadEvents)) {
        // The source of `after` may still have the events that the watchdog has freed meanwhile.
        if let Some(Outgoing::Unread(UnreadEvents { source, .. })) = self.out.pop_front()
            && after.left > 0
        {
            self.out
                .push_front(Outgoing::Unread(UnreadEvents { source, ..after }));
        }
        self.out.push_front(Outgoing::Events(batch));
    }
}

/// The first unsent event, and more up to `bytes_max`.
fn next_events(batch: &mut WatchEvents, bytes_max: usize) -> Vec<Collected> {
    let mut bytes = 0;
    let fits = |event: &&Collected| {
        let is_first = bytes == 0;
        bytes += event.unsent_bytes();
        event.encoded.is_empty() && (is_first || bytes <= bytes_max)
    };
    batch.unsent().iter().take_while(fits).cloned().collect()
}
