//! Events whose previous records are still on disk.
//!
//! The stream reads these records when the client is ready for the next frame, and only as many
//! as that frame has. A response of several frames needs its length first, so its records are read twice.

use std::sync::{Arc, Weak};

use mainstay_mvcc::{KeptRecords, PrevReader, Store};
use tokio::{sync::watch, time::timeout};

use crate::{
    event::{Collected, append_with_prev},
    history::{Error, Size},
    hub::Inner,
    options::STALL_TIME,
    response::{HEAD_BYTES_MAX, WatchEvents},
};

/// Events of one watch. At least one of them needs a previous record from the store.
#[derive(Debug, Clone)]
pub(crate) struct UnreadEvents {
    pub batch: Arc<WatchEvents>,
    /// Number of events that were sent in earlier frames.
    pub sent: usize,
    begun: Option<BegunResponse>,
}

#[derive(Debug, Clone)]
struct BegunResponse {
    rest: usize,
    /// A task owns them, and drops them if there is no progress.
    records: Weak<KeptRecords>,
    progress: watch::Sender<()>,
}

/// The events of one frame.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    /// [`HEAD_BYTES_MAX`] unused bytes, then the encoded events.
    pub bytes: Vec<u8>,
    pub events: usize,
    /// Whether the response is a fragment that the next one continues.
    pub fragment: bool,
    /// Whether the response begins with this frame.
    pub is_first: bool,
    pub rest: usize,
}

impl BegunResponse {
    fn new(rest: usize, kept: Arc<KeptRecords>) -> BegunResponse {
        let (progress, mut changes) = watch::channel(());
        let records = Arc::downgrade(&kept);
        tokio::spawn(async move {
            while let Ok(Ok(())) = timeout(STALL_TIME, changes.changed()).await {}
            drop(kept);
        });
        BegunResponse {
            rest,
            records,
            progress,
        }
    }
}

impl UnreadEvents {
    pub(crate) fn new(batch: WatchEvents) -> UnreadEvents {
        UnreadEvents {
            batch: Arc::new(batch),
            sent: 0,
            begun: None,
        }
    }

    pub(crate) async fn next_body(&mut self, hub: &Inner) -> Result<ResponseBody, Error> {
        let before = self.clone();
        let store = hub.store();
        let limits = (hub.collect_bytes_max(), hub.options.fragment_bytes_max);
        let read = move || {
            let mut after = before.clone();
            let body = after.advance(&store, limits)?;
            let bytes = body.bytes.len();
            Ok(((after, body), bytes))
        };
        let ((after, body), _counted) = hub.history.in_turn(Size::Limited, read).await?;
        *self = after;
        Ok(body)
    }

    fn advance(&mut self, store: &Store, limits: (usize, usize)) -> Result<ResponseBody, Error> {
        let kept = match &self.begun {
            Some(begun) => begun.records.upgrade().ok_or(Error::Stalled)?,
            None => Arc::new(store.keep_records()),
        };
        let mut reader = kept.prev_reader();
        let mut body = self.read(&mut reader, limits)?;
        self.sent += body.events;
        if let Some(begun) = &mut self.begun {
            begun.rest -= body.bytes.len() - HEAD_BYTES_MAX;
            begun.progress.send_replace(());
            body.rest = begun.rest;
        } else if !body.fragment {
            body.rest = self.measure_rest_of_revision(&mut reader)?;
            self.begun = (body.rest > 0).then(|| BegunResponse::new(body.rest, kept.clone()));
        }
        self.begun.take_if(|begun| begun.rest == 0);
        Ok(body)
    }

    /// A response ends with the revision that takes it above `bytes_max`. A fragment is one frame.
    fn read(
        &self,
        reader: &mut PrevReader<'_>,
        (bytes_max, fragment_bytes_max): (usize, usize),
    ) -> Result<ResponseBody, Error> {
        let mut body = ResponseBody {
            bytes: vec![0; HEAD_BYTES_MAX],
            events: 0,
            fragment: false,
            is_first: self.begun.is_none(),
            rest: 0,
        };
        let mut last_revision = None;
        for event in self.batch.events.iter().skip(self.sent) {
            let size = body.bytes.len();
            let ends_here = match last_revision {
                None => false,
                Some(last) if last == event.revision => size > bytes_max && !self.batch.fragment,
                Some(_) => size > bytes_max || !body.is_first,
            };
            if ends_here {
                break;
            }
            append(&mut body.bytes, event, reader)?;
            if self.batch.fragment && body.events > 0 && body.bytes.len() >= fragment_bytes_max {
                body.bytes.truncate(size);
                body.fragment = true;
                break;
            }
            body.events += 1;
            last_revision = Some(event.revision);
        }
        body.bytes.shrink_to_fit();
        Ok(body)
    }

    fn measure_rest_of_revision(&self, reader: &mut PrevReader<'_>) -> Result<usize, Error> {
        let (sent, unsent) = self.batch.events.split_at(self.sent);
        let revision = sent.last().map(|last| last.revision);
        let mut buffer = Vec::new();
        let mut bytes = 0;
        for event in unsent
            .iter()
            .take_while(|event| Some(event.revision) == revision)
        {
            buffer.clear();
            append(&mut buffer, event, reader)?;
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
