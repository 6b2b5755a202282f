//! Events whose previous records are still on disk.
//!
//! The stream reads these records when the client is ready for the next response, and only as many
//! as that response has. So they are neither in the ring nor in the cache of the history.

use std::sync::Arc;

use mainstay_mvcc::Store;

use crate::{
    event::append_with_prev,
    history::Error,
    response::{HEAD_BYTES_MAX, WatchEvents},
};

/// Events of one watch. At least one of them needs a previous record from the store.
#[derive(Debug, Clone)]
pub(crate) struct UnreadEvents {
    pub batch: Arc<WatchEvents>,
    /// Number of events that were sent in earlier responses.
    pub sent: usize,
}

/// The events of one response.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    /// [`HEAD_BYTES_MAX`] unused bytes, then the encoded events.
    pub bytes: Vec<u8>,
    pub events: usize,
    /// Whether the response is a fragment that the next one continues.
    pub fragment: bool,
}

impl UnreadEvents {
    /// Encodes the events of the next response. It ends with the revision that takes it above
    /// `bytes_max`. Only a watch that accepts fragments can get a part of a revision. Returns `None` if the response would
    /// exceed its limit.
    pub(crate) fn read(
        &self,
        store: &Store,
        bytes_max: usize,
        (fragment_bytes_max, response_bytes_max): (usize, usize),
    ) -> Result<Option<ResponseBody>, Error> {
        let mut body = ResponseBody {
            bytes: vec![0; HEAD_BYTES_MAX],
            events: 0,
            fragment: false,
        };
        let mut reader = store.prev_reader();
        let mut last_revision = None;
        for event in self.batch.events.iter().skip(self.sent) {
            let size = body.bytes.len();
            if size > bytes_max && last_revision.is_some_and(|last| last != event.revision) {
                break;
            }
            if size > response_bytes_max {
                return Ok(None);
            }
            let prev = match event.unread_sub {
                Some(sub) => reader.before(event.revision, sub.into())?,
                None => None,
            };
            match prev {
                Some(prev) => append_with_prev(&mut body.bytes, &event.encoded, &prev),
                None => body.bytes.extend_from_slice(&event.encoded),
            }
            if self.batch.fragment && body.events > 0 && body.bytes.len() >= fragment_bytes_max {
                body.bytes.truncate(size);
                body.fragment = true;
                break;
            }
            body.events += 1;
            last_revision = Some(event.revision);
        }
        Ok(Some(body))
    }
}
