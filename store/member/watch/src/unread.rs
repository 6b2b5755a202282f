//! Events that are still on disk, or whose previous records are.
//!
//! The stream reads them when the client is ready for the next frame, and only as many
//! as that frame has. A response of several frames needs its length first, so its records are read twice.

use std::sync::Arc;

use mainstay_mvcc::{KeptRecords, PrevReader, Store};

use crate::{
    event::{Collected, append_with_prev},
    history::Error,
    hub::Inner,
    keeper::Keeper,
    large_revision::Wanted,
    response::{HEAD_BYTES_MAX, WatchEvents},
};

/// Only a whole frame counts as progress of the client.
const FRAME_BYTES_MAX: usize = 128 << 10;

/// Events of one watch. The first fields are those of [`WatchEvents`].
#[derive(Debug, Clone)]
pub(crate) struct UnreadEvents {
    pub watch_id: i64,
    pub revision: i64,
    pub fragment: bool,
    pub source: Source,
    /// Where the source continues.
    pub position: usize,
    /// The number of unsent events.
    pub left: usize,
    /// The unsent bytes of a response that has begun.
    pub rest: usize,
    pub keeper: Option<Keeper>,
}

#[derive(Debug, Clone)]
pub(crate) enum Source {
    Listed(Arc<Vec<Collected>>),
    Stored(Arc<Wanted>),
}

/// Each event has its position.
type Events<'a> = Box<dyn Iterator<Item = Result<(usize, Collected), Error>> + 'a>;

/// The events of one frame.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    /// [`HEAD_BYTES_MAX`] unused bytes, then the encoded events.
    pub bytes: Vec<u8>,
    pub events: usize,
    /// For the header. It is below each event of a later response.
    pub revision: i64,
    /// Whether the response is a fragment that the next one continues.
    pub fragment: bool,
    /// Whether the response begins with this frame.
    pub is_first: bool,
    pub rest: usize,
}

impl UnreadEvents {
    pub(crate) fn new(batch: WatchEvents) -> UnreadEvents {
        UnreadEvents {
            watch_id: batch.watch_id,
            revision: batch.revision,
            fragment: batch.fragment,
            left: batch.events.len(),
            source: Source::Listed(Arc::new(batch.events)),
            position: 0,
            rest: 0,
            keeper: None,
        }
    }

    pub(crate) async fn next_body(&mut self, hub: &Inner) -> Result<ResponseBody, Error> {
        let before = self.clone();
        let store = hub.store();
        let bytes_max = hub.collect_bytes_max().min(FRAME_BYTES_MAX);
        let fragment_bytes_max = hub.options.fragment_bytes_max;
        let read = move |of_room: usize| {
            let mut after = before.clone();
            let body = after.advance(&store, (bytes_max.min(of_room), fragment_bytes_max))?;
            let bytes = body.bytes.len();
            Ok(((after, body), bytes))
        };
        let (after, body) = hub.history.in_turn(read).await?;
        *self = after;
        Ok(body)
    }

    fn events<'a>(
        &'a self,
        position: usize,
        count: usize,
        kept: &'a KeptRecords,
    ) -> Result<Events<'a>, Error> {
        Ok(match &self.source {
            Source::Listed(events) => {
                let unsent = events.iter().enumerate().skip(position);
                Box::new(unsent.map(|(at, event)| Ok((at, event.clone()))))
            }
            Source::Stored(wanted) => Box::new(wanted.events(kept, position)?.take(count)),
        })
    }

    /// A response ends with the revision that takes it above `bytes_max`. A fragment is one frame.
    ///
    /// The first frame of a long response has no events, because the gateway keeps it while it waits for memory.
    fn advance(
        &mut self,
        store: &Store,
        (bytes_max, fragment_bytes_max): (usize, usize),
    ) -> Result<ResponseBody, Error> {
        let kept = match &self.keeper {
            Some(keeper) => keeper.records()?,
            None => Arc::new(store.keep_records()),
        };
        let mut reader = kept.prev_reader();
        let mut body = ResponseBody {
            bytes: vec![0; HEAD_BYTES_MAX],
            events: 0,
            revision: self.revision,
            fragment: false,
            is_first: self.rest == 0,
            rest: 0,
        };
        let mut position = self.position;
        let mut last_revision = None;
        for event in self.events(self.position, self.left, &kept)? {
            let (at, event) = event?;
            let size = body.bytes.len();
            let ends_here = match last_revision {
                None => false,
                Some(last) if last == event.revision => size > bytes_max && !self.fragment,
                Some(_) => size > bytes_max || size - HEAD_BYTES_MAX == self.rest,
            };
            if ends_here {
                break;
            }
            append(&mut body.bytes, &event, &mut reader)?;
            if self.fragment && body.events > 0 && body.bytes.len() >= fragment_bytes_max {
                body.bytes.truncate(size);
                body.fragment = true;
                break;
            }
            body.events += 1;
            position = at + 1;
            last_revision = Some(event.revision);
        }
        if let Source::Listed(events) = &self.source
            && let Some(last) = last_revision
            && events.last().is_some_and(|event| event.revision > last)
        {
            body.revision = last;
        }
        let bytes = body.bytes.len() - HEAD_BYTES_MAX;
        if !body.is_first {
            self.rest -= bytes;
        } else if !self.fragment {
            let later = self.measure(last_revision, position, self.left - body.events, &kept)?;
            if later > 0 || bytes > 2 * FRAME_BYTES_MAX {
                self.rest = bytes + later;
                body.bytes.truncate(HEAD_BYTES_MAX);
                body.events = 0;
                position = self.position;
            }
        }
        body.bytes.shrink_to_fit();
        self.position = position;
        self.left -= body.events;
        body.rest = self.rest;
        if self.left > 0 {
            self.keeper.get_or_insert_with(|| Keeper::new(kept.clone()));
        }
        Ok(body)
    }

    /// The length of the events of this revision from this position on.
    fn measure(
        &self,
        revision: Option<i64>,
        position: usize,
        count: usize,
        kept: &KeptRecords,
    ) -> Result<usize, Error> {
        let mut reader = kept.prev_reader();
        let mut buffer = Vec::new();
        let mut bytes = 0;
        for event in self.events(position, count, kept)? {
            let (_, event) = event?;
            if Some(event.revision) != revision {
                break;
            }
            buffer.clear();
            append(&mut buffer, &event, &mut reader)?;
            bytes += buffer.len();
        }
        Ok(bytes)
    }
}

fn append(out: &mut Vec<u8>, event: &Collected, reader: &mut PrevReader<'_>) -> Result<(), Error> {
    let prev = match event.unread_sub {
        Some(sub) => reader.before(event.revision, sub.into())?,
        None => None,
    };
    match prev {
        Some(prev) => append_with_prev(out, &event.encoded, &prev),
        None => out.extend_from_slice(&event.encoded),
    }
    Ok(())
}
