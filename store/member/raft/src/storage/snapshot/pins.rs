//! Keeps log entries while snapshots are being sent. Otherwise a busy leader would remove the
//! entries that the receiver needs next, and the receiver would need one snapshot after the other.
//! etcd also keeps its log while it sends a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// After a snapshot was sent, the entries that follow it stay in the log for this long, so that the
/// receiver can catch up, as in etcd. [`LogPins::follow`] extends the time.
const RELEASE_DELAY: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct LogPins {
    inner: Mutex<Inner>,
    /// See [`LogPins::end_streams_before`].
    streams_from: AtomicU64,
}

#[derive(Default)]
struct Inner {
    next_number: u64,
    /// See [`LogPins::give_up`].
    given_up: u64,
    pinned: BTreeMap<u64, PinnedIndex>,
}

struct PinnedIndex {
    index: u64,
    snapshot_bytes: u64,
    /// Set when the pin is dropped.
    keep_until: Option<Instant>,
}

/// Keeps the log entries after an index. When this value is dropped, they stay for another [`RELEASE_DELAY`].
pub struct LogPin {
    pins: Arc<LogPins>,
    number: u64,
}

impl LogPins {
    pub fn pin(self: &Arc<Self>, index: u64) -> LogPin {
        let mut inner = self.inner.lock();
        let number = inner.next_number;
        inner.next_number += 1;
        let pinned = PinnedIndex {
            index,
            snapshot_bytes: 0,
            keep_until: None,
        };
        if index >= inner.given_up {
            inner.pinned.insert(number, pinned);
        }
        LogPin {
            pins: self.clone(),
            number,
        }
    }

    /// Entries after this index must stay in the log. `too_old` gets the size of a snapshot, and
    /// returns the last entry that is not worth keeping for it.
    pub fn lowest(&self, too_old: impl Fn(u64) -> u64) -> Option<u64> {
        self.lowest_at(Instant::now(), too_old)
    }

    fn lowest_at(&self, now: Instant, too_old: impl Fn(u64) -> u64) -> Option<u64> {
        let mut inner = self.inner.lock();
        // A pin whose first entry must go is useless: the receiver needs another snapshot anyway.
        let is_useful = |pin: &PinnedIndex| pin.index >= too_old(pin.snapshot_bytes);
        inner
            .pinned
            .retain(|_, pin| pin.keep_until.is_none_or(|end| end > now) && is_useful(pin));
        inner.pinned.values().map(|pin| pin.index).min()
    }

    /// Moves the released pins forward to the last entry of a follower that is catching up, and keeps them for another
    /// [`RELEASE_DELAY`]. A large snapshot takes many minutes, and so do the entries that were written meanwhile.
    pub fn follow(&self, index: u64, now: Instant) {
        for pin in self.inner.lock().pinned.values_mut() {
            if pin.keep_until.is_some() && pin.index < index {
                (pin.index, pin.keep_until) = (index, Some(now + RELEASE_DELAY));
            }
        }
    }

    pub fn largest_snapshot_bytes(&self) -> u64 {
        let inner = self.inner.lock();
        inner
            .pinned
            .values()
            .map(|pin| pin.snapshot_bytes)
            .max()
            .unwrap_or(0)
    }

    /// The entries up to this index are purged, or will be. So no pin that needs one of them is held, even if it comes later.
    pub fn give_up(&self, upto: u64) {
        let mut inner = self.inner.lock();
        inner.given_up = upto;
        inner.pinned.retain(|_, pin| pin.index >= upto);
    }

    pub fn clear(&self) {
        self.inner.lock().pinned.clear();
    }

    /// Ends the append streams whose follower lacks the entry `index`. openraft purges nothing
    /// while a stream may still need a purged entry.
    pub fn end_streams_before(&self, index: u64) {
        self.streams_from.store(index, Ordering::Relaxed);
    }

    /// True if a stream must end because its follower has only the entries up to `index`.
    pub fn must_end_stream_at(&self, index: u64) -> bool {
        index < self.streams_from.load(Ordering::Relaxed)
    }
}

impl LogPin {
    /// False if the log lacks the entries, or has outgrown the snapshot.
    pub fn is_held(&self) -> bool {
        self.pins.inner.lock().pinned.contains_key(&self.number)
    }

    /// The log may grow to this size for the receiver. A larger log would take longer to send than
    /// a new snapshot.
    pub fn set_snapshot_bytes(&self, bytes: u64) {
        if let Some(pin) = self.pins.inner.lock().pinned.get_mut(&self.number) {
            pin.snapshot_bytes = bytes;
        }
    }
}

impl Drop for LogPin {
    fn drop(&mut self) {
        if let Some(pin) = self.pins.inner.lock().pinned.get_mut(&self.number) {
            pin.keep_until = Some(Instant::now() + RELEASE_DELAY);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_pin_counts_until_some_time_after_its_release() {
        let pins = Arc::new(LogPins::default());
        assert_eq!(pins.lowest(|_| 0), None);
        let first = pins.pin(7);
        let second = pins.pin(9);
        assert_eq!(pins.lowest(|_| 0), Some(7));
        drop(first);
        assert_eq!(pins.lowest(|_| 0), Some(7));
        let later = Instant::now() + RELEASE_DELAY;
        assert_eq!(pins.lowest_at(later, |_| 0), Some(9));
        let much_later = later + 1000 * RELEASE_DELAY;
        assert_eq!(pins.lowest_at(much_later, |_| 0), Some(9));
        drop(second);
        assert_eq!(pins.lowest_at(much_later, |_| 0), None);
    }

    #[test]
    fn a_released_pin_stays_as_long_as_its_receiver_advances() {
        let pins = Arc::new(LogPins::default());
        drop(pins.pin(7));
        let mut now = Instant::now();
        for index in 8..100 {
            now += RELEASE_DELAY / 2;
            pins.follow(index, now);
            assert_eq!(pins.lowest_at(now, |_| 0), Some(index));
        }
        let _of_another_snapshot = pins.pin(200);
        now += RELEASE_DELAY;
        pins.follow(99, now);
        assert_eq!(pins.lowest_at(now, |_| 0), Some(200));
        pins.follow(300, now);
        assert_eq!(pins.lowest_at(now, |_| 0), Some(200));
    }

    #[test]
    fn no_pin_holds_entries_that_are_purged() {
        let pins = Arc::new(LogPins::default());
        let earlier = [67, 68].map(|index| pins.pin(index));
        pins.give_up(68);
        let later = [67, 68].map(|index| pins.pin(index));
        for pair in [earlier, later] {
            assert_eq!(pair.each_ref().map(LogPin::is_held), [false, true]);
        }
        assert_eq!(pins.lowest(|_| 0), Some(68));
    }

    #[test]
    fn a_pin_ends_when_the_log_is_larger_than_its_snapshot() {
        let pins = Arc::new(LogPins::default());
        let (small, large) = (pins.pin(7), pins.pin(9));
        small.set_snapshot_bytes(10);
        large.set_snapshot_bytes(100);
        // The log ends with the entry `last`, and each entry has one byte.
        let lowest = |last: u64| pins.lowest(|bytes| last.saturating_sub(bytes));
        assert_eq!(
            [17, 18, 109, 110].map(lowest),
            [Some(7), Some(9), Some(9), None]
        );
    }
}
