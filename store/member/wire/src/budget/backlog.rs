//! Books what a connection holds when its reader stalls, and holds streams back while there is no room for more.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use mainstay_admission::memory::{Backlog, SOCKET_BYTES, Sent, Unsent};
use tokio::time::{Sleep, sleep};

use super::ConnectionState;
use crate::limits::UNCOPIED_BYTES;

/// A stream that has just moved looks for room soonest. So fast readers pass those that have waited since they stalled.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Exists while the socket of a connection takes no more bytes.
pub struct BlockedSocket {
    connection: Arc<ConnectionState>,
    bytes: usize,
}

impl BlockedSocket {
    /// `buffered` is what waits in front of the socket. `None` for an unauthenticated client, which has other limits.
    pub fn new(connection: &Arc<ConnectionState>, buffered: usize) -> Option<BlockedSocket> {
        let bytes = SOCKET_BYTES + buffered;
        connection.is_authenticated().then(|| {
            connection.budget().backlog.add(Unsent::Streamed, bytes);
            connection.set_blocked(true);
            BlockedSocket {
                connection: connection.clone(),
                bytes,
            }
        })
    }
}

impl Drop for BlockedSocket {
    fn drop(&mut self) {
        self.connection
            .budget()
            .backlog
            .remove(Unsent::Streamed, self.bytes);
        self.connection.set_blocked(false);
    }
}

/// Stands in front of the source of a stream. A stream whose last part was short always passes.
#[derive(Default)]
pub struct BacklogGate {
    has_sent_much: bool,
    sent: Sent,
    pause: Option<(Pin<Box<Sleep>>, Duration)>,
}

impl BacklogGate {
    /// Call this before each poll of the source, and book its result at once. `has_unread` is about this stream.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        connection: &ConnectionState,
        has_unread: bool,
    ) -> Poll<()> {
        let backlog = &connection.budget().backlog;
        while self.has_sent_much
            && !backlog.allows_more(&self.sent, has_unread || connection.is_blocked())
        {
            let first = || (Box::pin(sleep(FIRST_PAUSE)), FIRST_PAUSE);
            let (timer, time) = self.pause.get_or_insert_with(first);
            ready!(timer.as_mut().poll(cx));
            *time = PAUSE_MAX.min(*time * 2);
            timer.set(sleep(*time));
        }
        self.pause = None;
        Poll::Ready(())
    }

    pub fn record_sent(&mut self, backlog: &Backlog, bytes: usize) {
        self.has_sent_much = bytes >= UNCOPIED_BYTES;
        if self.has_sent_much {
            backlog.record_sent(&mut self.sent, bytes);
        }
    }
}
