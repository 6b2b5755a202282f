//! Keeps the records of a response readable while its client reads.

use std::sync::{Arc, Weak};

use mainstay_mvcc::KeptRecords;
use tokio::{sync::watch, time::timeout};

use crate::{error::Error, event::Collected, options::STALL_TIME};

/// A task owns the records, because nothing runs a stream whose client has stopped.
#[derive(Debug, Clone)]
pub(crate) struct Keeper {
    records: Weak<KeptRecords>,
    progress: watch::Sender<()>,
    compacted: i64,
}

impl Keeper {
    pub(crate) fn new(kept: Arc<KeptRecords>) -> Keeper {
        let (progress, mut changes) = watch::channel(());
        let (records, compacted) = (Arc::downgrade(&kept), kept.compact_revision());
        tokio::spawn(async move {
            while let Ok(Ok(())) = timeout(STALL_TIME, changes.changed()).await {}
            drop(kept);
        });
        Keeper {
            records,
            progress,
            compacted,
        }
    }

    /// Frees all but the next `bytes` of the events, as far as these records can reproduce them. Returns the memory of the rest.
    pub(crate) fn free(&self, events: &mut [Collected], mut bytes: usize) -> usize {
        let mut kept = size_of_val(events);
        for event in events {
            if event.revision > self.compacted {
                event.keep_only(bytes);
            }
            bytes = bytes.saturating_sub(event.encoded.len());
            kept += event.encoded.len();
        }
        kept
    }

    pub(crate) fn records(&self) -> Result<Arc<KeptRecords>, Error> {
        self.progress.send_replace(());
        self.records.upgrade().ok_or(Error::Stalled)
    }
}
