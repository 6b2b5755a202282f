//! A new revision that is too large for the ring. Its records are held until the streams that watch its keys have begun to
//! send it. So their watches stay live, and a compaction right after it takes nothing from them.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use mainstay_mvcc::{KeptRecords, Store};
use parking_lot::Mutex;

use crate::{error::Error, large_revision::Outline, unread::UnreadEvents, wanted::Wanted};

pub(crate) struct Held {
    pub main: i64,
    pub since: Instant,
    records: Mutex<Option<Arc<KeptRecords>>>,
    outline: OnceLock<Outline>,
}

impl Held {
    pub(crate) fn new(store: &Store, main: i64) -> Held {
        Held {
            main,
            since: Instant::now(),
            records: Mutex::new(Some(Arc::new(store.keep_records()))),
            outline: OnceLock::new(),
        }
    }

    /// Streams that come later read the history.
    pub(crate) fn release(&self) {
        self.records.lock().take();
    }

    pub(crate) fn locate(&self, watches: &[Wanted]) -> Result<Vec<UnreadEvents>, Error> {
        let kept = self.records.lock().clone().ok_or(Error::Stalled)?;
        let outline = match self.outline.get() {
            Some(outline) => outline,
            None => {
                let read = Outline::read(&kept, self.main)?;
                self.outline.get_or_init(|| read)
            }
        };
        outline.locate(kept, watches)
    }
}

impl std::fmt::Debug for Held {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Held({})", self.main)
    }
}
