//! The state that all streams of `/member?watch=true` share.

use bytes::Bytes;
use mainstay_admission::RefusalCounters;
use mainstay_transport::{ConnectionLimit, ConnectionLimiter};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The maximum number of streams. The operator needs one, and people may open a few more. Above the
/// limit, one stream of the client address with the most streams is closed.
const STREAMS_MAX: usize = 64;

/// The open streams, and the line of JSON that they send. The line describes this member.
pub struct MemberFeed {
    pub limiter: ConnectionLimiter,
    /// The current line, or `None` when the member has stopped.
    pub latest_line: watch::Sender<Option<Bytes>>,
    /// Whether the task that detects changes is running.
    pub running: Mutex<bool>,
}

impl MemberFeed {
    pub fn new(refusals: &RefusalCounters) -> MemberFeed {
        let limit = ConnectionLimit {
            max: STREAMS_MAX,
            refused: refusals.counter("member_streams"),
        };
        MemberFeed {
            limiter: ConnectionLimiter::new("member_feed", limit.clone(), limit),
            latest_line: watch::Sender::new(None),
            running: Mutex::new(false),
        }
    }

    /// Returns true if the task must end, because the member has stopped or no stream is left. This
    /// function holds the lock of `running` while it decides. So a stream that opens at the same time
    /// either keeps the task running or starts a new task.
    pub fn stop_if_unused(&self, member_stopped: bool) -> bool {
        let mut running = self.running.lock();
        if member_stopped {
            self.latest_line.send_replace(None);
        }
        *running = !member_stopped && self.latest_line.receiver_count() > 0;
        !*running
    }
}
