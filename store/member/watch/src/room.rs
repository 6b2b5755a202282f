//! Makes the streams of a store wait while their responses use its memory.
//!
//! Events are shared, but each stream has its own lists of them and its own frames. Streams that are behind
//! also keep different revisions. Short responses never wait, and a stream whose client does not read loses its lists.
//! What fits into the equal share of a store does not wait for other stores.

use std::{
    any::Any,
    collections::HashMap,
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{Options, options::Shared, stats::PendingBytes};

/// A stream may always take this much.
pub(crate) const SHORT_BYTES: usize = 8 << 10;
/// A store with a lower limit has this much.
const BYTES_MIN: usize = 16 << 20;
/// A store may use this part of the member's room, until all together use half as much again.
const ASSURED_DIVISOR: usize = 16;
/// The time for a client to read one frame while others wait, in addition to the wait for the rate of the store.
const READ_TIME: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct Room {
    /// Collected events.
    pub lists: PendingBytes,
    pub frames: PendingBytes,
    bytes_max: AtomicUsize,
    bytes_of_all_max: usize,
    bytes_per_second: AtomicUsize,
    parked: Arc<Slots>,
    next_slot: AtomicU64,
    shared: Arc<Shared>,
}

impl Drop for Room {
    fn drop(&mut self) {
        self.shared.hubs.fetch_sub(1, Relaxed);
    }
}

type Slots = Mutex<HashMap<u64, (Instant, Box<dyn Any + Send>)>>;

/// Memory of a stream that does not run while its client does not read. The room drops it if others have to wait.
#[derive(Debug)]
pub(crate) struct Parked<T> {
    slots: Arc<Slots>,
    slot: u64,
    value: PhantomData<fn() -> T>,
}

impl<T: 'static> Parked<T> {
    /// `None` if the room has dropped it.
    pub(crate) fn take(self) -> Option<T> {
        let (_, value) = self.slots.lock().remove(&self.slot)?;
        Some(*value.downcast().ok()?)
    }
}

impl<T> Drop for Parked<T> {
    fn drop(&mut self) {
        let _dropped_after_the_lock = self.slots.lock().remove(&self.slot);
    }
}

impl Room {
    pub(crate) fn new(options: &Options) -> Room {
        let shared = options.shared.clone();
        shared.hubs.fetch_add(1, Relaxed);
        Room {
            lists: PendingBytes::part_of(shared.list_bytes.clone()),
            frames: PendingBytes::part_of(shared.frame_bytes.clone()),
            shared,
            bytes_max: options.room_bytes_max.into(),
            bytes_of_all_max: options.room_bytes_max,
            bytes_per_second: usize::MAX.into(),
            parked: Arc::default(),
            next_slot: AtomicU64::default(),
        }
    }

    pub(crate) fn set_limits(&self, bytes: usize, bytes_per_second: usize) {
        self.bytes_max
            .store(bytes.max(BYTES_MIN).min(self.bytes_of_all_max), Relaxed);
        self.bytes_per_second
            .store(bytes_per_second.max(1), Relaxed);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lists.bytes() + self.frames.bytes()
    }

    fn bytes_of_all(&self) -> usize {
        self.lists.of_all.load(Relaxed) + self.frames.of_all.load(Relaxed)
    }

    fn exceeds(&self, own: usize, of_all: usize) -> bool {
        own > self.bytes_max.load(Relaxed)
            || of_all / 3 * 2 > self.bytes_of_all_max
            || (of_all > self.bytes_of_all_max && own > self.bytes_of_all_max / ASSURED_DIVISOR)
    }

    pub(crate) fn is_quarter_full(&self) -> bool {
        self.exceeds(4 * self.bytes(), 4 * self.bytes_of_all())
    }

    pub(crate) fn is_full(&self) -> bool {
        self.exceeds(self.bytes(), self.bytes_of_all())
    }

    /// These shares of all stores add up to half of the member's room.
    pub(crate) fn equal_share(&self) -> usize {
        self.bytes_of_all_max / 2 / self.shared.hubs.load(Relaxed)
    }

    fn spare(&self, own: usize, of_all: usize) -> usize {
        match self.exceeds(own, of_all) {
            true => self
                .equal_share()
                .min(self.bytes_max.load(Relaxed))
                .saturating_sub(own),
            false => usize::MAX,
        }
    }

    pub(crate) fn spare_for_lists(&self) -> usize {
        self.spare(self.bytes(), self.bytes_of_all())
            .max(SHORT_BYTES)
    }

    /// Only frames count here, because a stream that waits still has its lists.
    pub(crate) fn spare_for_frames(&self) -> usize {
        self.spare(self.frames.bytes(), self.frames.of_all.load(Relaxed))
    }

    /// Do not hold lists meanwhile.
    pub(crate) async fn wait_for_lists(&self, bytes: usize) {
        self.wait_until(|| bytes <= self.spare_for_lists()).await;
    }

    pub(crate) async fn wait_for_frame(&self, bytes: usize) {
        self.wait_until(|| bytes <= self.spare_for_frames()).await;
    }

    async fn wait_until(&self, fits: impl Fn() -> bool) {
        while !fits() {
            self.drop_unread();
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn park<T: Send + 'static>(&self, value: T) -> Parked<T> {
        let slot = self.next_slot.fetch_add(1, Relaxed);
        self.parked
            .lock()
            .insert(slot, (Instant::now(), Box::new(value)));
        Parked {
            slots: self.parked.clone(),
            slot,
            value: PhantomData,
        }
    }

    fn drop_unread(&self) {
        let seconds = self.bytes_max.load(Relaxed) / self.bytes_per_second.load(Relaxed);
        let time = READ_TIME.saturating_add(Duration::from_secs(seconds as u64).saturating_mul(2));
        let is_unread = |_: &u64, (since, _): &mut (Instant, _)| since.elapsed() > time;
        let unread = Vec::from_iter(self.parked.lock().extract_if(is_unread));
        if !unread.is_empty() {
            tracing::warn!(
                limit = "unread_streams",
                streams = unread.len(),
                "a client exceeded a limit"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_is_parked_stays_until_another_stream_waits_too_long() {
        for of_lists in [true, false] {
            let room = Room::new(&Options::new(
                Arc::new(Default::default),
                Default::default(),
            ));
            room.set_limits(100 << 20, 10 << 20);
            let counter = if of_lists { &room.lists } else { &room.frames };
            let kept = room.park(counter.reserve(1));
            sleep(Duration::from_secs(1000)).await;
            room.wait_for_lists(1 << 20).await;
            assert!(kept.take().is_some());
            let (unread, began) = (room.park(counter.reserve(200 << 20)), Instant::now());
            match of_lists {
                true => room.wait_for_lists(1 << 20).await,
                false => room.wait_for_frame(1).await,
            }
            assert_eq!(began.elapsed().as_secs(), 80);
            assert!(unread.take().is_none());
            drop(room.park(counter.reserve(1)));
            assert_eq!(counter.bytes(), 0);
        }
    }
}
