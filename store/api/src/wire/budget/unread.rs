//! Counts responses that clients have not read yet, and closes the connections of clients that do
//! not read.
//!
//! A response counts from the moment it is handed to the transport until its last byte is written
//! to the socket. Short responses count only in a store. While a connection has much unread data, a task
//! checks once a second whether its client reads. Other connections have no timer. Streams have
//! their own rules (`stalled_streams.rs`).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::Context;
use std::time::Duration;

use mainstay_threads::Owner;
use tokio::sync::Notify;
use tracing::Instrument;

use super::stalled_streams::{StreamTotals, UnreadStream};
use super::{Budget, ClientClass, ConnectionState, LimitExceeded, Reservation, names};
use crate::limits::{
    LARGE_RESPONSE_BYTES, LARGE_RESPONSE_WAIT, PAUSE_BYTES, PAUSE_BYTES_UNDER_PRESSURE,
    STORE_MONITORED_BYTES, UNCOPIED_BYTES, UNREAD_BYTES, UNREAD_CONNECTION_BYTES,
    UNREAD_PROGRESS_BYTES, UNREAD_TIME, UNREAD_TIME_SHORT, WAITING_CALL_BYTES,
};

/// How often the task checks whether a client reads.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a delayed large response checks whether it must still wait.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Unread bytes, and the number of large messages among them.
#[derive(Default)]
pub(super) struct UnreadCounts {
    bytes: AtomicUsize,
    large: AtomicUsize,
}

impl UnreadCounts {
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub fn large(&self) -> usize {
        self.large.load(Relaxed)
    }

    fn add(&self, bytes: usize, large: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
        if large > 0 {
            self.large.fetch_add(large, Relaxed);
        }
    }

    fn remove(&self, bytes: usize, large: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
        if large > 0 {
            self.large.fetch_sub(large, Relaxed);
        }
    }
}

/// Measures for how long a client has read less than `UNREAD_PROGRESS_BYTES`.
#[derive(Default)]
pub(super) struct Progress {
    written: usize,
    stalled_for: Duration,
}

impl Progress {
    /// Call this once in each `CHECK_INTERVAL`. Only the time in which data is waiting counts.
    pub fn check(&mut self, written: usize, is_waiting: bool) -> Duration {
        self.stalled_for += CHECK_INTERVAL;
        if !is_waiting || written.wrapping_sub(self.written) >= UNREAD_PROGRESS_BYTES {
            (self.written, self.stalled_for) = (written, Duration::ZERO);
        }
        self.stalled_for
    }
}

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

/// Bytes of a response that are not in the socket or its write buffer yet.
pub struct UnreadBytes {
    connection: Arc<ConnectionState>,
    stream: Option<Arc<UnreadStream>>,
    bytes: usize,
    is_large: bool,
}

impl UnreadBytes {
    /// For a complete response, which the client should read immediately.
    pub fn complete(connection: &Arc<ConnectionState>, bytes: usize) -> UnreadBytes {
        connection
            .responses
            .unread_since_write
            .fetch_add(bytes, Relaxed);
        UnreadBytes::new(connection, bytes)
    }

    /// For a part of a stream. A client may leave a stream unread until it needs the messages.
    pub fn of_stream(stream: &Arc<UnreadStream>, bytes: usize) -> UnreadBytes {
        let mut unread = UnreadBytes::new(&stream.connection, bytes);
        stream.counts.add(bytes, usize::from(unread.is_large));
        unread.stream = Some(stream.clone());
        unread
    }

    fn new(connection: &Arc<ConnectionState>, bytes: usize) -> UnreadBytes {
        let is_large = bytes >= LARGE_RESPONSE_BYTES;
        let (responses, budget) = (&connection.responses, connection.budget());
        budget.unread.add(bytes, usize::from(is_large));
        let unread = responses.unread.fetch_add(bytes, Relaxed) + bytes;
        if unread >= budget.monitored_bytes() && !responses.monitored.swap(true, Relaxed) {
            tokio::spawn(monitor_reader(connection.clone()).instrument(budget.span.clone()));
        }
        UnreadBytes {
            connection: connection.clone(),
            stream: None,
            bytes,
            is_large,
        }
    }

    /// Call this when `bytes` of the response have reached the socket or its write buffer.
    pub fn record_written(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        let responses = &self.connection.responses;
        responses.written.fetch_add(bytes, Relaxed);
        responses.unread.fetch_sub(bytes, Relaxed);
        self.connection.budget().unread.remove(bytes, 0);
        if let Some(stream) = &self.stream {
            stream.written.fetch_add(bytes, Relaxed);
            stream.counts.remove(bytes, 0);
        }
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
        if self.is_large {
            self.connection.budget().unread.remove(0, 1);
            if let Some(stream) = &self.stream {
                stream.counts.remove(0, 1);
            }
        }
    }
}

/// Closes the connection if its client does not read. Returns when little unread data is left.
async fn monitor_reader(connection: Arc<ConnectionState>) {
    let responses = &connection.responses;
    let mut monitor = Monitor::new(&connection);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_little = || responses.unread.load(Relaxed) < connection.budget().monitored_bytes();
        if is_little() {
            responses.monitored.store(false, Relaxed);
            // `UnreadBytes::new` starts no task while `monitored` is true. If that function added data
            // just before `monitored` became false, this task must continue.
            if is_little() || responses.monitored.swap(true, Relaxed) {
                return;
            }
        }
        if monitor.must_close() {
            connection.count_refusal(names::UNREAD_RESPONSES);
            connection.handle.close();
            return;
        }
    }
}

/// What the task of a connection remembers between its checks.
struct Monitor<'a> {
    connection: &'a ConnectionState,
    any_data: Progress,
    /// Like `any_data`, but only while more than streams is unread.
    responses: Progress,
    /// What this connection has added to `Budget::stalled`.
    streams: StreamTotals,
}

impl<'a> Monitor<'a> {
    fn new(connection: &'a ConnectionState) -> Monitor<'a> {
        let progress = || Progress {
            written: connection.responses.written.load(Relaxed),
            stalled_for: Duration::ZERO,
        };
        Monitor {
            connection,
            any_data: progress(),
            responses: progress(),
            streams: StreamTotals::default(),
        }
    }

    fn must_close(&mut self) -> bool {
        let (responses, budget) = (&self.connection.responses, self.connection.budget());
        let written = responses.written.load(Relaxed);
        if self.connection.is_authenticated() {
            // While the client reads the connection, a stream may only be waiting for its turn.
            let is_read = self.any_data.check(written, true) < UNREAD_TIME_SHORT;
            self.check_streams(if is_read {
                UNREAD_TIME
            } else {
                UNREAD_TIME_SHORT
            });
        }
        let unread = responses.unread.load(Relaxed);
        let unread = unread.saturating_sub(self.streams.excused_bytes);
        let stalled_for = self
            .responses
            .check(written, unread >= budget.monitored_bytes());
        if unread > UNREAD_CONNECTION_BYTES || budget.has_too_much_unread() {
            stalled_for >= UNREAD_TIME_SHORT
        } else {
            stalled_for >= UNREAD_TIME
        }
    }

    fn check_streams(&mut self, time_limit: Duration) {
        let stalled = &self.connection.budget().stalled;
        let used_by_others = stalled.bytes().saturating_sub(self.streams.stalled_bytes);
        let new = self.connection.streams.check(time_limit, used_by_others);
        stalled.remove(self.streams.stalled_bytes, self.streams.stalled_large);
        stalled.add(new.stalled_bytes, new.stalled_large);
        self.streams = new;
    }
}

impl Drop for Monitor<'_> {
    fn drop(&mut self) {
        let stalled = &self.connection.budget().stalled;
        stalled.remove(self.streams.stalled_bytes, self.streams.stalled_large);
    }
}

impl Budget {
    /// With this much unread data, a connection must read. The watches of a store wait for the memory of unread events, so
    /// many small amounts matter there.
    fn monitored_bytes(&self) -> usize {
        match self.owner {
            Owner::Host => LARGE_RESPONSE_BYTES,
            Owner::Store(_) => STORE_MONITORED_BYTES,
        }
    }

    /// A shorter response counts as this long. Its call has ended, so no other limit of the store counts its stream.
    pub fn unread_bytes_min(&self) -> usize {
        match self.owner {
            Owner::Host => 0,
            Owner::Store(_) => UNCOPIED_BYTES,
        }
    }

    /// Whether the unread responses of this store exceed their limit.
    fn has_too_much_unread(&self) -> bool {
        self.unread.bytes().saturating_sub(self.stalled.bytes()) > UNREAD_BYTES
    }

    /// Whether large responses must wait. They do not wait if only one large response is unread,
    /// so one slow client that reads a long list delays nobody else.
    pub fn must_delay_large_responses(&self) -> bool {
        self.has_too_much_unread() && self.unread.large().saturating_sub(self.stalled.large()) > 1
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
        assert_eq!(connection.budget().unread.bytes(), 0);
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
