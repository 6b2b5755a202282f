//! Keeps log entries while snapshots are being sent. Otherwise a busy leader would remove the
//! entries that the receiver needs next, and the receiver would need one snapshot after the other.
//! etcd also keeps its log while it sends a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// After a snapshot was sent, the entries that follow it stay in the log for this long, so that the
/// receiver can catch up, as in etcd.
const RELEASE_DELAY: Duration = Duration::from_secs(30);
/// After this time the log is compacted even if the snapshot is still being sent. Otherwise the disk
/// could fill up.
const PIN_DURATION_MAX: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub struct LogPins(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    next_number: u64,
    pinned: BTreeMap<u64, PinnedIndex>,
}

struct PinnedIndex {
    index: u64,
    keep_until: Instant,
}

/// Keeps the log entries after an index. When this value is dropped, they stay for another [`RELEASE_DELAY`].
pub struct LogPin {
    pins: Arc<LogPins>,
    number: u64,
}

impl LogPins {
    pub fn pin(self: &Arc<Self>, index: u64) -> LogPin {
        let mut inner = self.0.lock();
        let number = inner.next_number;
        inner.next_number += 1;
        let keep_until = Instant::now() + PIN_DURATION_MAX;
        inner
            .pinned
            .insert(number, PinnedIndex { index, keep_until });
        LogPin {
            pins: self.clone(),
            number,
        }
    }

    /// Entries after this index must stay in the log.
    pub fn lowest(&self) -> Option<u64> {
        self.lowest_at(Instant::now())
    }

    fn lowest_at(&self, now: Instant) -> Option<u64> {
        let mut inner = self.0.lock();
        inner.pinned.retain(|_, pin| pin.keep_until > now);
        inner.pinned.values().map(|pin| pin.index).min()
    }
}

impl Drop for LogPin {
    fn drop(&mut self) {
        if let Some(pin) = self.pins.0.lock().pinned.get_mut(&self.number) {
            pin.keep_until = pin.keep_until.min(Instant::now() + RELEASE_DELAY);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_pin_counts_until_some_time_after_its_release() {
        let pins = Arc::new(LogPins::default());
        assert_eq!(pins.lowest(), None);
        let first = pins.pin(7);
        let second = pins.pin(9);
        assert_eq!(pins.lowest(), Some(7));
        drop(first);
        assert_eq!(pins.lowest(), Some(7));
        let later = Instant::now() + RELEASE_DELAY;
        assert_eq!(pins.lowest_at(later), Some(9));
        assert_eq!(pins.lowest_at(later + PIN_DURATION_MAX), None);
        drop(second);
        assert_eq!(pins.lowest(), None);
    }
}
