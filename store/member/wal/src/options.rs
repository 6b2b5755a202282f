//! The options and limits of a log.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::batch::PAGE;
use crate::storage::{Disk, Storage};
use crate::{Error, MarkOptions};

/// Default size of a segment in bytes, the same as in etcd. It is large enough that the syncs at the
/// start of a new segment cost little, and small enough that a purge soon frees space.
pub const SEGMENT_BYTES: u64 = 64 << 20;

/// Default limit in bytes for durable payloads kept in memory.
pub const TAIL_BYTES_MAX: usize = 8 << 20;

/// Largest size of a batch in bytes. The exception is a record that is larger than this limit: it gets its own batch.
pub const BATCH_BYTES_MAX: usize = 4 << 20;

/// Largest configurable size of a segment in bytes. The index stores offsets in 32 bits.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;

/// Largest size in bytes of an entry's payload, a vote or a committed hint (the last index known to be committed).
/// This is far above etcd's request limit of 1.5 MiB.
pub const RECORD_BYTES_MAX: usize = 64 << 20;

/// How to open a log. Start from [`Options::new`].
#[derive(Clone)]
pub struct Options {
    /// Directory of the segments, created if missing. The server locks it.
    pub dir: PathBuf,
    /// Size of a segment in bytes, [`SEGMENT_BYTES`] by default. It is rounded up to whole pages, and is at least
    /// 16 KiB and at most 1 GiB. A segment may be larger to hold one large record.
    pub segment_bytes: u64,
    /// Limit in bytes for durable payloads kept in memory, [`TAIL_BYTES_MAX`] by default. Payloads that
    /// are not durable yet always stay in memory.
    pub tail_bytes_max: usize,
    /// Whether to call fdatasync. `false` is like etcd's `--unsafe-no-fsync`: a power cut can then lose
    /// acknowledged entries.
    pub sync: bool,
    /// The file system; tests use one that simulates power cuts.
    pub storage: Arc<dyn Storage>,
    /// Whether a helper thread zeroes the next segment in advance, true by default. In a zeroed segment,
    /// the sync of a small batch takes about a third less time.
    pub zero_next_segment: bool,
    /// The file that records how far the log was durable. Without it, a missing log is a new one.
    pub mark: Option<MarkOptions>,
    /// Receives durations and sizes for metrics.
    pub observer: Arc<dyn Observer>,
    /// Deliberate faults that the chaos tests must detect.
    #[cfg(feature = "planted-faults")]
    pub faults: Faults,
}

impl Options {
    /// The defaults for a log in `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            segment_bytes: SEGMENT_BYTES,
            tail_bytes_max: TAIL_BYTES_MAX,
            sync: true,
            zero_next_segment: true,
            storage: Arc::new(Disk),
            mark: None,
            observer: Arc::new(NoObserver),
            #[cfg(feature = "planted-faults")]
            faults: Faults::default(),
        }
    }

    /// Limits the segment size to what the format and the index support.
    pub(crate) fn normalized(mut self) -> Self {
        let page = PAGE as u64;
        self.segment_bytes = self
            .segment_bytes
            .clamp(4 * page, SEGMENT_BYTES_MAX)
            .next_multiple_of(page);
        self
    }
}

/// Receives events of the writer thread. The methods run on that thread, so they must be fast.
pub trait Observer: Send + Sync {
    /// Called with `true` before the thread works on a batch, and with `false` afterwards.
    fn busy(&self, _is_busy: bool) {}
    /// One fdatasync of a segment took this long.
    fn synced(&self, _took: Duration) {}
    /// One batch was written. `bytes` includes the padding.
    fn written(&self, _records: usize, _bytes: usize, _took: Duration) {}
    /// A new segment was started.
    fn rolled(&self) {}
    /// The log has stopped permanently, and the process must end. Called before any [`crate::Callback`] gets the error.
    fn failed(&self, _error: &Error) {}
}

/// An observer that ignores all events.
pub struct NoObserver;

impl Observer for NoObserver {}

/// Deliberate faults. They prove that the chaos tests detect such bugs.
#[cfg(feature = "planted-faults")]
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// Reports batches as durable after the write, and syncs them later.
    pub ack_before_sync: bool,
}
