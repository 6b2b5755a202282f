//! Lets streams that catch up at the same time read the history together.
//!
//! After a failover many watches resume, each at another revision. If all began to read at once, they would never
//! need the same window at the same time. So a stream waits for a fast stream that is a little behind it. The lowest
//! stream then collects the others on its way. Only streams that can share their windows wait for each other.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::watched::Fingerprint;

/// Others wait only for a stream that passes each window within this time. So slow clients delay nobody.
const WINDOW_TIME: Duration = Duration::from_millis(250);
/// A stream waits at most this long in total until it has caught up.
const PATIENCE: Duration = Duration::from_secs(10);
/// A stream that lacks fewer revisions than this never waits.
const REMAINING_MIN: i64 = 16;

/// The keys of a stream's windows, or `None` for all keys; the next revision of the stream; and the number of the stream.
type Key = (Option<Fingerprint>, i64, u64);

#[derive(Debug, Default)]
pub(crate) struct Positions {
    /// The streams that read the history, each with the time until which others wait for it.
    streams: Mutex<BTreeMap<Key, Instant>>,
    /// Notified when a window was read.
    pub window_read: Notify,
}

/// The position of one stream while it catches up.
#[derive(Debug)]
pub(crate) struct Position {
    positions: Arc<Positions>,
    key: Key,
    /// When the stream got its current window, and the last revision of that window.
    window: Option<(Instant, i64)>,
    is_fast: bool,
    patience: Duration,
}

impl Position {
    pub fn new(positions: Arc<Positions>, stream: u64) -> Position {
        Position {
            positions,
            key: (None, 0, stream),
            window: None,
            is_fast: true,
            patience: PATIENCE,
        }
    }

    /// Call this before the stream asks for the revision `next` of these keys.
    pub fn move_to(&mut self, keys: Option<Fingerprint>, next: i64) {
        let now = Instant::now();
        if let Some((got_at, _)) = self.window.take_if(|(_, last)| next > *last) {
            self.is_fast = now - got_at < WINDOW_TIME;
        }
        let since = self.window.map_or(now, |(got_at, _)| got_at);
        let mut streams = self.positions.streams.lock();
        streams.remove(&self.key);
        (self.key.0, self.key.1) = (keys, next);
        if self.is_fast {
            streams.insert(self.key, since + WINDOW_TIME);
        }
    }

    /// Call this when the stream has a window that ends with the revision `last`.
    pub fn got_window(&mut self, last: i64) {
        self.window.get_or_insert_with(|| (Instant::now(), last));
        self.move_to(self.key.0, self.key.1);
    }

    /// Waits until `is_cached`, or until this stream should read its window itself. The history ends at `newest`.
    pub async fn wait_for_turn(&mut self, newest: i64, is_cached: impl Fn() -> bool) {
        let positions = self.positions.clone();
        loop {
            let window_read = positions.window_read.notified();
            if is_cached() || self.patience.is_zero() || !self.is_followed(newest) {
                return;
            }
            let began = Instant::now();
            drop(tokio::time::timeout(WINDOW_TIME / 4, window_read).await);
            self.patience = self.patience.saturating_sub(began.elapsed());
            self.move_to(self.key.0, self.key.1);
        }
    }

    /// Whether a fast stream is behind this one, by less than this one still has to read.
    fn is_followed(&self, newest: i64) -> bool {
        let ((keys, next, _), now) = (self.key, Instant::now());
        let remaining = newest.saturating_sub(next);
        if remaining < REMAINING_MIN {
            return false;
        }
        let streams = self.positions.streams.lock();
        let behind = streams.range((keys, next.saturating_sub(remaining), 0)..(keys, next, 0));
        behind.rev().any(|(_, until)| now < *until)
    }
}

impl Drop for Position {
    fn drop(&mut self) {
        self.positions.streams.lock().remove(&self.key);
    }
}
