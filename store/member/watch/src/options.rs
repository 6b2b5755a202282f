//! Options of a hub.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use mainstay_admission::{
    FairPool,
    memory::{Memory, SHORT_BYTES},
};
use mainstay_ids::{ClusterId, MemberId};

/// The memory of a read counts only after it, so only this many run at once.
const READERS: usize = 8;

/// Default size of the ring of encoded events, in bytes.
const RING_BYTES_MAX: usize = 16 << 20;

/// Default size of the cache of revisions that were read from the store, in bytes.
const HISTORY_BYTES_MAX: usize = 32 << 20;

/// Default interval between progress notifications of an idle watch (etcd's default).
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);

/// Minimum interval between progress notifications; a shorter interval is raised to this value (etcd's rule).
pub const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Default limit for fragments: etcd's default `--max-request-bytes` of 1.5 MiB plus 512 KiB of
/// overhead.
pub const FRAGMENT_BYTES_MAX: usize = (1536 << 10) + (512 << 10);

/// A client that reads nothing for this long loses a response that keeps compacted records on the disk.
pub const STALL_TIME: Duration = Duration::from_secs(300);

/// The fields of every response header, except the revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HeaderIds {
    pub cluster_id: ClusterId,
    pub member_id: MemberId,
    pub raft_term: u64,
}

/// Returns the ids for a response header. It is called for every response, so it must be cheap.
pub type HeaderSource = Arc<dyn Fn() -> HeaderIds + Send + Sync>;

/// Texts for `cancel_reason`. Only the API knows etcd's texts, so it passes them in.
#[derive(Debug, Clone, Default)]
pub struct CancelReasons {
    /// The requested watch id is already used on the stream.
    pub duplicate_id: String,
    /// The range end is not after the key.
    pub empty_range: String,
    /// The start revision is negative. etcd reports this as compacted.
    pub compacted: String,
    /// The stream has the maximum number of watches.
    pub too_many: String,
    pub too_many_of_store: String,
    pub no_memory: String,
}

/// What the hubs have in common that are created from clones of one [`Options`].
pub struct Shared {
    /// The permits to read the store.
    pub(crate) readers: FairPool,
    pub(crate) hubs: AtomicUsize,
}

/// Options of a hub.
#[derive(Clone)]
pub struct Options {
    /// Size of the ring of encoded events that all streams share, in bytes.
    pub ring_bytes_max: usize,
    /// Up to this size, the oldest revision in the ring does not count. So a large delete fits into a small ring.
    pub ring_extra_bytes: usize,
    /// Size of the cache of revisions that were read from the store, in bytes.
    pub history_bytes_max: usize,
    /// Interval between progress notifications. Zero means the default. Other values are raised to at
    /// least [`PROGRESS_INTERVAL_MIN`]. Up to a tenth of the interval is added as jitter.
    pub progress_interval: Duration,
    /// Maximum response size for watches that accept fragments, in bytes.
    pub fragment_bytes_max: usize,
    /// Watches and unsent events take their memory from this budget, and the ring and the cache shrink with it.
    pub memory: Memory,
    pub shared: Arc<Shared>,
    /// Small frames are slices of buffers of this size, which saves allocations. A stream keeps one.
    pub buffer_bytes: usize,
    pub reasons: CancelReasons,
    pub header: HeaderSource,
    /// A planted fault for the watch checker: progress responses overtake earlier events.
    #[cfg(feature = "planted-faults")]
    pub fault_progress_first: bool,
}

impl Options {
    /// The defaults.
    pub fn new(header: HeaderSource, reasons: CancelReasons, memory: Memory) -> Options {
        Options {
            ring_bytes_max: RING_BYTES_MAX,
            ring_extra_bytes: 0,
            history_bytes_max: HISTORY_BYTES_MAX,
            progress_interval: PROGRESS_INTERVAL,
            fragment_bytes_max: FRAGMENT_BYTES_MAX,
            memory,
            shared: Arc::new(Shared {
                readers: FairPool::new(READERS),
                hubs: AtomicUsize::default(),
            }),
            buffer_bytes: SHORT_BYTES,
            reasons,
            header,
            #[cfg(feature = "planted-faults")]
            fault_progress_first: false,
        }
    }

    /// The progress interval of a stream: at least the minimum, plus jitter so that streams that
    /// were opened together do not all send at the same time.
    pub(crate) fn interval(&self, stream: u64) -> Duration {
        let base = match self.progress_interval {
            Duration::ZERO => PROGRESS_INTERVAL,
            interval => interval.max(PROGRESS_INTERVAL_MIN),
        };
        // Fibonacci hashing distributes consecutive stream numbers evenly over the jitter.
        let spread = (stream.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 54) as u32;
        base + base / 10 * spread / 1024
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("ring_bytes_max", &self.ring_bytes_max)
            .field("progress_interval", &self.progress_interval)
            .field("fragment_bytes_max", &self.fragment_bytes_max)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_has_a_minimum_and_at_most_a_tenth_of_jitter() {
        let mut options = Options::new(
            Arc::new(HeaderIds::default),
            CancelReasons::default(),
            Memory::unlimited(),
        );
        let mut seen = std::collections::HashSet::new();
        for stream in 0..200 {
            let interval = options.interval(stream);
            assert!(interval >= PROGRESS_INTERVAL && interval <= PROGRESS_INTERVAL * 11 / 10);
            seen.insert(interval);
        }
        assert!(
            seen.len() > 100,
            "most streams must have different intervals"
        );
        options.progress_interval = Duration::from_millis(3);
        assert!(options.interval(0) >= PROGRESS_INTERVAL_MIN);
        options.progress_interval = Duration::ZERO;
        assert!(options.interval(0) >= PROGRESS_INTERVAL);
    }
}
