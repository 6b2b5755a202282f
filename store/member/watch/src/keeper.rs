//! Keeps the records of a response readable while its client reads.

use std::sync::{Arc, Weak};

use mainstay_mvcc::KeptRecords;
use tokio::{sync::watch, time::timeout};

use crate::{history::Error, options::STALL_TIME};

/// A task owns the records, because nothing runs a stream whose client has stopped.
#[derive(Debug, Clone)]
pub(crate) struct Keeper {
    records: Weak<KeptRecords>,
    progress: watch::Sender<()>,
}

impl Keeper {
    pub(crate) fn new(kept: Arc<KeptRecords>) -> Keeper {
        let (progress, mut changes) = watch::channel(());
        let records = Arc::downgrade(&kept);
        tokio::spawn(async move {
            while let Ok(Ok(())) = timeout(STALL_TIME, changes.changed()).await {}
            drop(kept);
        });
        Keeper { records, progress }
    }

    pub(crate) fn records(&self) -> Result<Arc<KeptRecords>, Error> {
        self.progress.send_replace(());
        self.records.upgrade().ok_or(Error::Stalled)
    }
}
