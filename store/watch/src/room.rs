//! Makes the streams of a store wait while their responses use its memory.
//!
//! Events are shared, but each stream has its own lists of them and its own frames. Without a wait, one large revision would
//! be in memory once for each stream. Short responses never wait, and a stream whose client does not read loses its lists.

use std::{
    collections::{HashMap, VecDeque},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    response::Outgoing,
    stats::{PendingBytes, PendingBytesGuard},
};

/// A stream may always take this much.
pub(crate) const SHORT_BYTES: usize = 8 << 10;
/// The frames of clients that do not read can have this size together before their streams are reset. They must not stop
/// the other streams for ever.
const STALLED_BYTES: usize = 64 << 20;
/// The time for a client to read one frame while others wait, in addition to the wait for the rate of the store.
const READ_TIME: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct Room {
    /// Collected events.
    pub lists: PendingBytes,
    pub frames: PendingBytes,
    bytes_max: AtomicUsize,
    bytes_per_second: AtomicUsize,
    /// By stream.
    parked: Mutex<HashMap<u64, (Instant, Parked)>>,
}

/// The responses of a stream while it waits for its client.
#[derive(Debug)]
pub(crate) struct Parked {
    pub out: VecDeque<Outgoing>,
    pub counted: [PendingBytesGuard; 2],
}

impl Default for Room {
    fn default() -> Room {
        Room {
            lists: PendingBytes::default(),
            frames: PendingBytes::default(),
            bytes_max: usize::MAX.into(),
            bytes_per_second: usize::MAX.into(),
            parked: Mutex::default(),
        }
    }
}

impl Room {
    pub(crate) fn set_limits(&self, bytes: usize, bytes_per_second: usize) {
        let above_stalled = bytes.max(STALLED_BYTES + STALLED_BYTES / 4);
        self.bytes_max.store(above_stalled, Relaxed);
        self.bytes_per_second
            .store(bytes_per_second.max(1), Relaxed);
    }

    pub(crate) fn has_limit(&self) -> bool {
        self.bytes_max.load(Relaxed) < usize::MAX
    }

    pub(crate) fn is_full(&self) -> bool {
        self.lists.bytes() + self.frames.bytes() > self.bytes_max.load(Relaxed)
    }

    /// Do not hold lists meanwhile.
    pub(crate) async fn wait(&self) {
        while self.is_full() {
            self.drop_unread();
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn has_most_frames(&self) -> bool {
        self.frames.bytes() > self.bytes_max.load(Relaxed)
    }

    /// Only frames count here, because a stream that waits still has its lists.
    pub(crate) async fn wait_for_frame(&self) {
        while self.has_most_frames() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn park(&self, stream: u64, parked: Parked) {
        self.parked.lock().insert(stream, (Instant::now(), parked));
    }

    /// `None` if others have needed the memory.
    pub(crate) fn take_back(&self, stream: u64) -> Option<Parked> {
        Some(self.parked.lock().remove(&stream)?.1)
    }

    fn drop_unread(&self) {
        let seconds = self.bytes_max.load(Relaxed) / self.bytes_per_second.load(Relaxed);
        let time = READ_TIME.saturating_add(Duration::from_secs(seconds as u64).saturating_mul(2));
        let is_unread = |_: &u64, (since, _): &mut (Instant, Parked)| since.elapsed() > time;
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
