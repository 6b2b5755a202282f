//! Finds the streams that their client does not read, although it may read the rest of its connection.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::ConnectionState;
use super::unread::Progress;

/// The response streams of one connection, by their memory address.
#[derive(Default)]
pub struct Streams(Mutex<HashMap<usize, Weak<UnreadStream>>>);

/// The unread bytes of one response stream.
pub struct UnreadStream {
    pub(super) connection: Arc<ConnectionState>,
    pub(super) unread: AtomicUsize,
    /// The number of bytes written since the stream began. The number can wrap around.
    pub(super) written: AtomicUsize,
    progress: Mutex<Progress>,
}

/// The unread bytes of the streams of a connection.
#[derive(Default)]
pub(super) struct StreamTotals {
    pub all: usize,
    pub stalled: usize,
    /// The longest time for which a stream has not moved.
    pub pause: Duration,
}

impl UnreadStream {
    pub fn has_unread(&self) -> bool {
        self.unread.load(Relaxed) > 0
    }

    pub fn new(connection: &Arc<ConnectionState>) -> Arc<UnreadStream> {
        let stream = Arc::new(UnreadStream {
            connection: connection.clone(),
            unread: AtomicUsize::new(0),
            written: AtomicUsize::new(0),
            progress: Mutex::default(),
        });
        let key = Arc::as_ptr(&stream).addr();
        connection
            .streams
            .0
            .lock()
            .insert(key, Arc::downgrade(&stream));
        stream
    }
}

impl Drop for UnreadStream {
    fn drop(&mut self) {
        let key = std::ptr::from_ref(self).addr();
        self.connection.streams.0.lock().remove(&key);
    }
}

impl Streams {
    /// A stream is stalled after `time_limit` without progress. Call this once in each `CHECK_INTERVAL`.
    pub(super) fn check(&self, time_limit: Duration) -> StreamTotals {
        // The streams are dropped after the lock is released, because dropping one takes the lock.
        let open = Vec::from_iter(self.0.lock().values().filter_map(Weak::upgrade));
        let mut totals = StreamTotals::default();
        for stream in open {
            let bytes = stream.unread.load(Relaxed);
            totals.all += bytes;
            let written = stream.written.load(Relaxed);
            let pause = stream.progress.lock().check(written, bytes > 0);
            totals.pause = totals.pause.max(pause);
            if pause >= time_limit {
                totals.stalled += bytes;
            }
        }
        totals
    }
}
