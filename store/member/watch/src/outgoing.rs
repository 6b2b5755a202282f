//! The items in the queue of a stream.

use mainstay_admission::memory::SHORT_BYTES;
use mainstay_proto::etcdserverpb::WatchResponse;

use crate::{event::Collected, response::WatchEvents, unread::UnreadEvents};

/// A response that waits to be sent.
#[derive(Debug)]
pub(crate) enum Outgoing {
    Response(WatchResponse),
    Events(WatchEvents),
    Unread(UnreadEvents),
}

impl Outgoing {
    /// Whether this needs a [`Cover`](crate::response::Cover).
    pub(crate) fn is_long(&self) -> bool {
        let Outgoing::Events(batch) = self else {
            return false;
        };
        let mut sizes = batch
            .events
            .iter()
            .skip(batch.sent)
            .map(Collected::unsent_bytes);
        sizes.try_fold(SHORT_BYTES, usize::checked_sub).is_none()
    }

    /// Whether the next bytes are in memory.
    pub(crate) fn is_ready(&self) -> bool {
        match self {
            Outgoing::Response(_) => true,
            Outgoing::Events(batch) => {
                let next = batch.events.get(batch.sent);
                next.is_none_or(|event| !event.encoded.is_empty())
            }
            Outgoing::Unread(_) => false,
        }
    }
}
