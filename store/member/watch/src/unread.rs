//! Events that are still on disk, or whose previous records are.
//!
//! The stream reads them when the client is ready for them, and only a few at a time. A long response needs its length
//! first, so its records are read twice.

use std::sync::Arc;

use bytes::Bytes;
use mainstay_mvcc::{KeptRecords, PrevReader};
use prost::Message;

use crate::{
    error::Error,
    event::{Collected, Event, Prev, append_with_prev},
    keeper::Keeper,
    response::{Sequel, WatchEvents},
    wanted::Wanted,
};

/// A nested message makes its parent at most this much longer than itself.
const FIELD_BYTES: usize = 16;

/// Events of one watch. The first fields are those of [`WatchEvents`].
#[derive(Debug, Clone)]
pub(crate) struct UnreadEvents {
    pub watch_id: i64,
    pub revision: i64,
    pub fragment: bool,
    pub source: Source,
    /// Where the source continues.
    pub position: usize,
    /// The number of unread events.
    pub left: usize,
    /// The unread bytes of a response that has begun.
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

    /// Reads the next events. A response ends with the revision that takes it above `bytes_max`. A fragment is read at once.
    pub(crate) fn advance(
        &mut self,
        keeper: Keeper,
        (bytes_max, fragment_bytes_max): (usize, usize),
    ) -> Result<WatchEvents, Error> {
        let kept = keeper.records()?;
        let mut reader = kept.prev_reader();
        let mut batch = WatchEvents::new(self.watch_id, self.revision, Vec::new(), self.fragment);
        let (mut position, mut bytes) = (self.position, 0);
        for event in self.events(self.position, self.left, &kept)? {
            let (at, event) = event?;
            let ends_here = match batch.events.last() {
                None => false,
                Some(last) if last.revision == event.revision => {
                    bytes > bytes_max && !self.fragment
                }
                Some(_) => bytes > bytes_max || bytes == self.rest,
            };
            if ends_here {
                break;
            }
            let event = complete(event, &kept, &mut reader)?;
            if self.fragment && bytes > 0 && bytes + event.encoded.len() >= fragment_bytes_max {
                batch.sequel = Sequel::Fragment;
                break;
            }
            bytes += event.encoded.len();
            batch.events.push(event);
            position = at + 1;
        }
        let last_revision = batch.events.last().map(|event| event.revision);
        if let Source::Listed(events) = &self.source
            && let Some(last) = last_revision
            && events.last().is_some_and(|event| event.revision > last)
        {
            batch.revision = last;
        }
        (self.position, self.left) = (position, self.left - batch.events.len());
        if self.rest > 0 {
            self.rest -= bytes;
        } else if !self.fragment {
            self.rest = self.measure(last_revision, &kept)?;
            batch.sequel = Sequel::Bytes(self.rest);
        }
        batch.keeper = Some(keeper);
        Ok(batch)
    }

    /// The length of the unread events of this revision.
    fn measure(&self, revision: Option<i64>, kept: &KeptRecords) -> Result<usize, Error> {
        let mut reader = kept.prev_reader();
        let mut bytes = 0;
        for event in self.events(self.position, self.left, kept)? {
            let (_, event) = event?;
            if Some(event.revision) != revision {
                break;
            }
            bytes += complete(event, kept, &mut reader)?.encoded.len();
        }
        Ok(bytes)
    }
}

/// Reads the missing bytes of events whose length is known.
pub(crate) fn read_again(events: &mut [Collected], kept: &KeptRecords) -> Result<(), Error> {
    let mut reader = kept.prev_reader();
    for event in events {
        let whole = complete(event.clone(), kept, &mut reader)?.encoded;
        let sent = whole.len().checked_sub(event.unsent_bytes());
        event.encoded = whole.slice(sent.ok_or(Error::Compacted)?..);
        event.missing = 0;
    }
    Ok(())
}

/// The whole event, with its previous record if the watch wants it.
fn complete(
    event: Collected,
    kept: &KeptRecords,
    reader: &mut PrevReader<'_>,
) -> Result<Collected, Error> {
    let mut event = match event.missing {
        0 => event,
        _ => {
            let change = kept.changes(event.revision, event.sub)?.next();
            let change = change.ok_or(Error::Compacted)??;
            Event::encode(&change).collect(event.revision, event.prev != Prev::Without)
        }
    };
    if event.prev == Prev::Unread {
        event.prev = Prev::Without;
        if let Some(prev) = reader.before(event.revision, event.sub.into())? {
            let mut encoded =
                Vec::with_capacity(event.encoded.len() + prev.encoded_len() + FIELD_BYTES);
            append_with_prev(&mut encoded, &event.encoded, &prev);
            (event.encoded, event.prev) = (Bytes::from(encoded), Prev::Included);
        }
    }
    Ok(event)
}
