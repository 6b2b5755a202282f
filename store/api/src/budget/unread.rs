//! Counts responses that clients have not read yet, and closes the connections of clients that do
//! not read.
//!
//! A response counts from the moment it is handed to the transport until its last byte is written
//! to the socket. Short responses do not count. While a connection has much unread data, a task
//! checks once a second whether its client reads. Other connections have no timer.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::Context;
use std::time::Duration;

use tokio::sync::Notify;

use super::{Budget, ClientClass, ConnectionState, LimitExceeded, Reservation, names};
use crate::limits::{
    LARGE_RESPONSE_BYTES, LARGE_RESPONSE_WAIT, PAUSE_BYTES, PAUSE_BYTES_UNDER_PRESSURE,
    UNREAD_CONNECTION_BYTES, UNREAD_PROGRESS_BYTES, UNREAD_TIME, UNREAD_TIME_SHORT,
    WAITING_CALL_BYTES,
};

/// How often the task checks whether a client reads.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a delayed large response checks whether it must still wait.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The unread responses of one connection.
#[derive(Default)]
pub struct UnreadResponses {
    unread: AtomicUsize,
    /// The number of bytes written since the connection began. The number can wrap around.
    written: AtomicUsize,
    /// Bytes of complete responses that were added since the last write to the socket.
    unread_since_write: AtomicUsize,
    progress: Notify,
    /// Whether a task checks that the client reads.
    monitored: AtomicBool,
}

/// Bytes of a response that are not written to the socket yet.
pub struct UnreadBytes {
    connection: Arc<ConnectionState>,
    bytes: usize,
    is_large: bool,
}

impl UnreadBytes {
    /// For a complete response, which the client should read immediately. Use [`UnreadBytes::new`]
    /// for a stream: a client may leave a stream unread until it needs the messages.
    pub fn complete(connection: &Arc<ConnectionState>, bytes: usize) -> UnreadBytes {
        connection
            .responses
            .unread_since_write
            .fetch_add(bytes, Relaxed);
        UnreadBytes::new(connection, bytes)
    }

    pub fn new(connection: &Arc<ConnectionState>, bytes: usize) -> UnreadBytes {
        let is_large = bytes >= LARGE_RESPONSE_BYTES;
        let (responses, budget) = (&connection.responses, connection.budget());
        budget.unread.fetch_add(bytes, Relaxed);
        budget
            .large_responses
            .fetch_add(usize::from(is_large), Relaxed);
        let unread = responses.unread.fetch_add(bytes, Relaxed) + bytes;
        if unread >= LARGE_RESPONSE_BYTES && !responses.monitored.swap(true, Relaxed) {
            tokio::spawn(monitor_reader(connection.clone()));
        }
        UnreadBytes {
            connection: connection.clone(),
            bytes,
            is_large,
        }
    }

    /// Call this when `bytes` of the response were written to the socket.
    pub fn record_written(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        let responses = &self.connection.responses;
        responses.written.fetch_add(bytes, Relaxed);
        responses.unread.fetch_sub(bytes, Relaxed);
        self.connection.budget().unread.fetch_sub(bytes, Relaxed);
        if responses.unread_since_write.swap(0, Relaxed) > PAUSE_BYTES_UNDER_PRESSURE {
            responses.progress.notify_waiters();
        }
    }
}

impl ConnectionState {
    /// Fails if the connection must close. The socket calls this each time it is polled. The task
    /// of the socket is woken when the result changes. An authenticated connection with little unread
    /// data is never closed.
    pub fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        match self.is_authenticated() && !self.responses.monitored.load(Relaxed) {
            true => Ok(()),
            false => self.handle.check(cx),
        }
    }

    /// Whether new requests must wait, because the client does not read the responses to its earlier requests.
    pub fn is_paused(&self) -> bool {
        let unread_since_write = self.responses.unread_since_write.load(Relaxed);
        unread_since_write > PAUSE_BYTES_UNDER_PRESSURE
            && (unread_since_write > PAUSE_BYTES || self.budget().has_too_much_unread())
    }

    /// Waits until the client has read something. Each waiting request uses memory, and many requests
    /// can wait. So the request counts against the memory limit of its connection. An unauthenticated
    /// connection does not wait: it is closed.
    pub async fn wait_until_resumed(self: &Arc<Self>) -> Result<(), LimitExceeded> {
        if !self.is_authenticated() {
            self.count_refusal(names::UNREAD_RESPONSES);
            self.handle.close();
            return Err(self.handle.pool.limit_error());
        }
        let mut reservation = Reservation::new(self.clone(), ClientClass::Authenticated);
        reservation.grow(WAITING_CALL_BYTES)?;
        loop {
            let progress = self.responses.progress.notified();
            if !self.is_paused() {
                return Ok(());
            }
            progress.await;
        }
    }
}

impl Drop for UnreadBytes {
    fn drop(&mut self) {
        self.record_written(self.bytes);
        let large_responses = &self.connection.budget().large_responses;
        large_responses.fetch_sub(usize::from(self.is_large), Relaxed);
    }
}

/// Closes the connection if its client does not read. Returns when little unread data is left.
async fn monitor_reader(connection: Arc<ConnectionState>) {
    let responses = &connection.responses;
    let mut last_written = responses.written.load(Relaxed);
    let mut stalled_for = Duration::ZERO;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let unread = responses.unread.load(Relaxed);
        if unread < LARGE_RESPONSE_BYTES {
            responses.monitored.store(false, Relaxed);
            // `UnreadBytes::new` starts no task while `monitored` is true. If that function added data
            // just before `monitored` became false, this task must continue.
            if responses.unread.load(Relaxed) < LARGE_RESPONSE_BYTES
                || responses.monitored.swap(true, Relaxed)
            {
                return;
            }
        }
        let written = responses.written.load(Relaxed);
        stalled_for += CHECK_INTERVAL;
        if written.wrapping_sub(last_written) >= UNREAD_PROGRESS_BYTES {
            (last_written, stalled_for) = (written, Duration::ZERO);
        }
        let much_unread =
            unread > UNREAD_CONNECTION_BYTES || connection.budget().has_too_much_unread();
        let time_limit = if much_unread {
            UNREAD_TIME_SHORT
        } else {
            UNREAD_TIME
        };
        if stalled_for >= time_limit {
            connection.count_refusal(names::UNREAD_RESPONSES);
            connection.handle.close();
            return;
        }
    }
}

impl Budget {
    /// Whether the unread responses of all connections together exceed their limit.
    fn has_too_much_unread(&self) -> bool {
        self.unread.load(Relaxed) > self.unread_limit
    }

    /// Whether large responses must wait. They do not wait if only one large response is unread,
    /// so one slow client that reads a long list delays nobody else.
    pub fn must_delay_large_responses(&self) -> bool {
        self.has_too_much_unread() && self.large_responses.load(Relaxed) > 1
    }

    /// Waits until less data is unread, but at most for `LARGE_RESPONSE_WAIT`. This time is enough to
    /// close the connections of clients that do not read.
    pub async fn wait_for_unread_responses(&self) {
        let mut waited = Duration::ZERO;
        while self.must_delay_large_responses() && waited < LARGE_RESPONSE_WAIT {
            tokio::time::sleep(RETRY_INTERVAL).await;
            waited += RETRY_INTERVAL;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::task::noop_waker;

    use super::*;
    use crate::limits::UNREAD_BYTES;
    use crate::metrics::RefusalCounters;

    fn must_close(connection: &ConnectionState) -> bool {
        let waker = noop_waker();
        connection.check(&Context::from_waker(&waker)).is_err()
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_is_disconnected() {
        let refusals = RefusalCounters::default();
        let connection = ConnectionState::new(Budget::new(refusals.clone()));
        let response = UnreadBytes::new(&connection, LARGE_RESPONSE_BYTES);
        tokio::time::sleep(UNREAD_TIME - CHECK_INTERVAL).await;
        assert!(!must_close(&connection));
        tokio::time::sleep(2 * CHECK_INTERVAL).await;
        assert!(must_close(&connection));
        assert_eq!(refusals.counter(names::UNREAD_RESPONSES).load(Relaxed), 1);
        drop(response);
        assert_eq!(connection.budget().unread.load(Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_stays_connected() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        let mut response = UnreadBytes::new(&connection, 4 * LARGE_RESPONSE_BYTES);
        for _ in 0..10 {
            tokio::time::sleep(UNREAD_TIME / 2).await;
            response.record_written(UNREAD_PROGRESS_BYTES);
        }
        assert!(!must_close(&connection));
        // After the response is read, monitoring stops, and starts again with the next large response.
        drop(response);
        tokio::time::sleep(2 * CHECK_INTERVAL).await;
        assert!(!connection.responses.monitored.load(Relaxed));
        let _next = UnreadBytes::new(&connection, LARGE_RESPONSE_BYTES);
        tokio::time::sleep(UNREAD_TIME + CHECK_INTERVAL).await;
        assert!(must_close(&connection));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_nothing_gets_no_more_responses() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        connection.mark_authenticated();
        let mut responses = Vec::new();
        while !connection.is_paused() {
            responses.push(UnreadBytes::complete(&connection, 100_000));
        }
        assert_eq!(responses.len(), PAUSE_BYTES / 100_000 + 1);
        let waiting = tokio::time::timeout(CHECK_INTERVAL, connection.wait_until_resumed());
        assert!(waiting.await.is_err());
        responses[0].record_written(1);
        assert!(!connection.is_paused());
        assert_eq!(connection.wait_until_resumed().await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_limit_is_shorter_when_much_is_unread() {
        let budget = Budget::new(RefusalCounters::default());
        let connections = [0; 2].map(|_| ConnectionState::new(budget.clone()));
        let unread_response = UnreadBytes::new(&connections[0], UNREAD_BYTES);
        assert!(
            !budget.must_delay_large_responses(),
            "a single unread large response must not delay other responses"
        );
        let _other = UnreadBytes::new(&connections[1], LARGE_RESPONSE_BYTES);
        assert!(budget.must_delay_large_responses());
        let started = tokio::time::Instant::now();
        tokio::time::sleep(UNREAD_TIME_SHORT + CHECK_INTERVAL).await;
        assert!(must_close(&connections[0]) && must_close(&connections[1]));
        drop(unread_response);
        budget.wait_for_unread_responses().await;
        assert!(started.elapsed() < UNREAD_TIME);
    }
}
