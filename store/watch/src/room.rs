//! Makes the streams of a store wait while their responses use its memory.
//!
//! Events are shared, but each stream has its own lists of them and its own frames. Without a wait, one large revision would
//! be in memory once for each stream.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use crate::stats::PendingBytes;

/// The frames of clients that do not read can have this size together before their streams are reset. They must not stop
/// the other streams for ever.
const STALLED_BYTES: usize = 64 << 20;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Clones share the count.
#[derive(Debug, Clone)]
pub(crate) struct Room {
    pub lists: PendingBytes,
    pub frames: PendingBytes,
    bytes_max: Arc<AtomicUsize>,
}

impl Default for Room {
    fn default() -> Room {
        Room {
            lists: PendingBytes::default(),
            frames: PendingBytes::default(),
            bytes_max: Arc::new(usize::MAX.into()),
        }
    }
}

impl Room {
    pub(crate) fn set_limit(&self, bytes: usize) {
        let above_stalled = bytes.max(STALLED_BYTES + STALLED_BYTES / 4);
        self.bytes_max.store(above_stalled, Relaxed);
    }

    pub(crate) async fn wait(&self) {
        self.wait_while_above(|| self.lists.bytes() + self.frames.bytes())
            .await;
    }

    /// Only frames count here, because a stream that waits still has its lists.
    pub(crate) async fn wait_for_frame(&self) {
        self.wait_while_above(|| self.frames.bytes()).await;
    }

    async fn wait_while_above(&self, used: impl Fn() -> usize) {
        while used() > self.bytes_max.load(Relaxed) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
