//! Counts responses that clients have not read yet, and closes the connection of a client that has
//! stopped reading when others need that memory.
//!
//! A response counts from the moment it is handed to the transport until its last byte is written
//! to the socket. Short responses count only in a store. While a connection has much unread data, a task
//! checks once a second whether its client reads. Other connections have no timer.
//!
//! It never resets a single stream: hyper would use the code `CANCEL`, after which clients do not resume their watches.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::Context;
use std::time::Duration;

use futures::FutureExt;
use mainstay_admission::limits::WAITING_CALL_BYTES;
use mainstay_admission::memory::Unsent;
use mainstay_admission::{Held, Owner};
use tokio::sync::Notify;
use tracing::Instrument;

use super::stalled_streams::UnreadStream;
use super::{Budget, ClientClass, ConnectionState, LimitExceeded, Reservation, names};
use crate::limits;
use crate::limits::{
    BACKLOG_STREAM_TIME, BACKLOG_TIME, MONITORED_BYTES, PAUSE_BYTES, PAUSE_BYTES_UNDER_PRESSURE,
    PAUSE_BYTES_WITH_FULL_BACKLOG, UNCOPIED_BYTES, UNREAD_STREAM_TIME, UNREAD_TIME,
};

/// How often the task checks whether a client reads.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Measures for how long a client has read nothing.
#[derive(Default)]
pub(super) struct Progress {
    written: usize,
    stalled_for: Duration,
}

impl Progress {
    /// Call this once in each `CHECK_INTERVAL`. Only the time in which data is waiting counts.
    pub fn check(&mut self, written: usize, is_waiting: bool) -> Duration {
        self.stalled_for += CHECK_INTERVAL;
        if !is_waiting || written != self.written {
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
    /// See [`BlockedSocket`](super::BlockedSocket).
    is_blocked: AtomicBool,
}

/// Bytes of a response that are not in the socket or its write buffer yet.
pub struct UnreadBytes {
    connection: Arc<ConnectionState>,
    stream: Option<Arc<UnreadStream>>,
    bytes: usize,
    /// What it has added to the backlog. A longer part of a response has its own grant.
    booked: (Unsent, usize),
}

impl UnreadBytes {
    /// For a complete response, which the client should read immediately.
    pub fn complete(connection: &Arc<ConnectionState>, bytes: usize) -> UnreadBytes {
        connection
            .responses
            .unread_since_write
            .fetch_add(bytes, Relaxed);
        UnreadBytes::new(connection, Unsent::Responses, bytes)
    }

    /// For a part of a stream. A client may leave a stream unread until it needs the messages.
    pub fn of_stream(stream: &Arc<UnreadStream>, bytes: usize) -> UnreadBytes {
        let mut unread = UnreadBytes::new(&stream.connection, Unsent::Streamed, bytes);
        stream.unread.fetch_add(bytes, Relaxed);
        unread.stream = Some(stream.clone());
        unread
    }

    fn new(connection: &Arc<ConnectionState>, kind: Unsent, bytes: usize) -> UnreadBytes {
        let (responses, budget) = (&connection.responses, connection.budget());
        budget.unread.fetch_add(bytes, Relaxed);
        let unread = responses.unread.fetch_add(bytes, Relaxed) + bytes;
        if unread >= MONITORED_BYTES {
            connection.monitor();
        }
        let booked = match connection.is_authenticated() {
            true => bytes.min(budget.memory().shares().free_response()),
            false => 0,
        };
        budget.backlog.add(kind, booked);
        UnreadBytes {
            connection: connection.clone(),
            stream: None,
            bytes,
            booked: (kind, booked),
        }
    }

    /// Call this when `bytes` of the response have reached the socket or its write buffer.
    pub fn record_written(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        let responses = &self.connection.responses;
        responses.written.fetch_add(bytes, Relaxed);
        responses.unread.fetch_sub(bytes, Relaxed);
        self.connection.budget().unread.fetch_sub(bytes, Relaxed);
        if let Some(stream) = &self.stream {
            stream.written.fetch_add(bytes, Relaxed);
            stream.unread.fetch_sub(bytes, Relaxed);
        }
        if responses.unread_since_write.swap(0, Relaxed) > PAUSE_BYTES_WITH_FULL_BACKLOG {
            responses.progress.notify_waiters();
        }
    }
}

impl ConnectionState {
    fn monitor(self: &Arc<Self>) {
        if !self.responses.monitored.swap(true, Relaxed) {
            tokio::spawn(monitor_reader(self.clone()).instrument(self.budget.span.clone()));
        }
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.responses.is_blocked.load(Relaxed)
    }

    pub(super) fn set_blocked(self: &Arc<Self>, is_blocked: bool) {
        self.responses.is_blocked.store(is_blocked, Relaxed);
        match is_blocked {
            true => self.monitor(),
            false => _ = self.responses.written.fetch_add(1, Relaxed),
        }
    }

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
        let budget = self.budget();
        unread_since_write > PAUSE_BYTES
            || (unread_since_write > PAUSE_BYTES_UNDER_PRESSURE && budget.has_too_much_unread())
            || (unread_since_write > PAUSE_BYTES_WITH_FULL_BACKLOG
                && budget.backlog.is_full(Unsent::Responses))
    }

    /// Waits until the client has read something. Each waiting request uses memory, and many requests
    /// can wait. So the request counts, with the part of its `length` that the transport receives meanwhile. An unauthenticated
    /// connection does not wait: it is closed.
    pub async fn wait_until_resumed(
        self: &Arc<Self>,
        length: impl Future<Output = usize>,
    ) -> Result<(), LimitExceeded> {
        if !self.is_authenticated() {
            self.count_refusal(names::UNREAD_RESPONSES);
            self.handle.close();
            return Err(self.handle.pool.limit_error());
        }
        let mut reservation = Reservation::new(self.clone(), ClientClass::Authenticated);
        reservation.grow(WAITING_CALL_BYTES)?;
        let mut length = std::pin::pin!(length.fuse());
        loop {
            let progress = self.responses.progress.notified();
            if !self.is_paused() {
                return Ok(());
            }
            tokio::select! {
                () = progress => {}
                length = &mut length => reservation.grow(length.min(self.windows.0))?,
            }
        }
    }
}

impl Drop for UnreadBytes {
    fn drop(&mut self) {
        self.record_written(self.bytes);
        let (kind, bytes) = self.booked;
        self.connection.budget().backlog.remove(kind, bytes);
    }
}

/// Closes the connection if its client does not read. Returns when little unread data is left.
async fn monitor_reader(connection: Arc<ConnectionState>) {
    let responses = &connection.responses;
    let mut monitor = Monitor::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_little = || {
            responses.unread.load(Relaxed) < MONITORED_BYTES && !responses.is_blocked.load(Relaxed)
        };
        if is_little() {
            responses.monitored.store(false, Relaxed);
            // `UnreadBytes::new` starts no task while `monitored` is true. If that function added data
            // just before `monitored` became false, this task must continue.
            if is_little() || responses.monitored.swap(true, Relaxed) {
                return;
            }
        }
        if let Some(limit) = monitor.exceeded_limit(&connection) {
            connection.count_refusal(limit);
            connection.handle.close();
            return;
        }
    }
}

/// What the task of a connection remembers between its checks.
#[derive(Default)]
struct Monitor {
    progress: Progress,
    /// Whether the client has gone on after a pause. On a thin link, TCP shows its progress only in such steps.
    is_slow: bool,
    /// What this connection has added to `Budget::stalled`.
    stalled: Option<Held>,
}

impl Monitor {
    fn exceeded_limit(&mut self, connection: &ConnectionState) -> Option<&'static str> {
        let responses = &connection.responses;
        let budget = connection.budget();
        let last_pause = self.progress.stalled_for;
        let pause = self.progress.check(responses.written.load(Relaxed), true);
        self.is_slow |= pause < last_pause;
        let is_read = pause
            < if self.is_slow {
                UNREAD_STREAM_TIME
            } else {
                UNREAD_TIME
            };
        // While the client reads the connection, a stream may only be waiting for its turn.
        let streams = connection.streams.check(if is_read {
            UNREAD_STREAM_TIME
        } else {
            UNREAD_TIME
        });
        self.stalled = budget.stalled.hold(streams.stalled, usize::MAX);
        let is_stopped = !self.is_slow && pause >= BACKLOG_TIME;
        if (is_stopped || pause.max(streams.pause) >= BACKLOG_STREAM_TIME)
            && budget.backlog.is_needed()
        {
            return Some(names::BACKLOG);
        }
        let limit = if !is_read && responses.unread.load(Relaxed) > streams.all {
            names::UNREAD_RESPONSES
        } else if streams.stalled > 0 {
            names::UNREAD_STREAMS
        } else {
            return None;
        };
        (budget.has_too_much_unread() || budget.are_readers_in_the_way()).then_some(limit)
    }
}

impl Budget {
    /// A shorter response counts as this long. Its call has ended, so no other limit of the store counts its stream.
    pub fn unread_bytes_min(&self) -> usize {
        match self.owner {
            Owner::Host => 0,
            Owner::Store(_) => UNCOPIED_BYTES,
        }
    }

    /// Whether the unread responses of this store exceed their limit.
    fn has_too_much_unread(&self) -> bool {
        self.unread.load(Relaxed) > limits::unread_bytes(self.memory())
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use futures::stream::FuturesUnordered;
    use futures::task::noop_waker;
    use mainstay_admission::RefusalCounters;
    use mainstay_ids::StoreId;

    use super::*;

    fn must_close(connection: &ConnectionState) -> bool {
        let waker = noop_waker();
        connection.check(&Context::from_waker(&waker)).is_err()
    }

    /// While the result exists, somebody waits for the memory of this connection's responses.
    fn make_needed(connection: &ConnectionState) -> impl Sized + use<> {
        let responses = connection.budget().responses.clone();
        let mut held = responses.grant();
        held.overdraw(responses.memory().limit());
        let wait = async move {
            responses
                .take(1 << 30, mainstay_admission::Rank::First)
                .await
        };
        (
            held,
            tokio_util::task::AbortOnDropHandle::new(tokio::spawn(wait)),
        )
    }

    fn connect() -> Arc<ConnectionState> {
        let host = Budget::new(RefusalCounters::default());
        ConnectionState::new(host.of_store(
            Owner::Store(StoreId(1)),
            tracing::Span::none(),
            Box::new(|| 0),
        ))
    }

    fn of_stream(connection: &Arc<ConnectionState>, bytes: usize) -> UnreadBytes {
        UnreadBytes::of_stream(&UnreadStream::new(connection), bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_stays_until_its_memory_is_needed() {
        for unread in [UnreadBytes::complete, of_stream] {
            let connection = connect();
            let response = unread(&connection, 1 << 20);
            tokio::time::sleep(100 * UNREAD_TIME).await;
            assert!(!must_close(&connection));
            let _needed = make_needed(&connection);
            tokio::time::sleep(2 * CHECK_INTERVAL).await;
            assert!(must_close(&connection));
            drop(response);
            assert_eq!(connection.budget().unread.load(Relaxed), 0);
            assert_eq!(connection.budget().stalled.get(), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_backlog_closes_the_stalled_connections_and_holds_only_long_streams_back() {
        let host = Budget::new(RefusalCounters::default());
        let [stalled, blocked, moving] = [(); 3].map(|()| ConnectionState::new(host.clone()));
        [&stalled, &blocked, &moving]
            .iter()
            .for_each(|it| it.mark_authenticated());
        let _held = (
            of_stream(&stalled, 1 << 20),
            super::super::BlockedSocket::new(&blocked, 0),
        );
        let mut response = of_stream(&moving, 1 << 20);
        let mut read_for = async |seconds: u64| {
            for _ in 0..seconds {
                tokio::time::sleep(CHECK_INTERVAL).await;
                response.record_written(1);
            }
            [&stalled, &blocked, &moving].map(|it| must_close(it))
        };
        let passes_after = |bytes| {
            let mut gate = super::super::BacklogGate::default();
            gate.record_sent(&host.backlog, bytes);
            gate.poll(&mut Context::from_waker(&noop_waker()), &moving, true)
                .is_ready()
        };
        assert_eq!(read_for(100).await, [false; 3]);
        assert!(passes_after(UNCOPIED_BYTES));
        host.backlog
            .add(Unsent::Streamed, 2 * host.memory().plan().backlog_max);
        assert!(passes_after(UNCOPIED_BYTES - 1) && !passes_after(UNCOPIED_BYTES));
        assert_eq!(read_for(100).await, [true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_moves_stays_unless_it_leaves_a_stream_behind() {
        let connection = connect();
        let _needed = make_needed(&connection);
        let mut response = of_stream(&connection, 1 << 20);
        let mut read_for = async |time: Duration| {
            for _ in 0..time.as_secs() / 5 {
                tokio::time::sleep(5 * CHECK_INTERVAL).await;
                response.record_written(1);
            }
            must_close(&connection)
        };
        assert!(!read_for(100 * UNREAD_TIME).await);
        let _behind = of_stream(&connection, 1);
        assert!(!read_for(UNREAD_STREAM_TIME / 2).await);
        assert!(read_for(UNREAD_STREAM_TIME).await);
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
        let waiting =
            tokio::time::timeout(CHECK_INTERVAL, connection.wait_until_resumed(async { 0 }));
        let many = (0..1000).map(|_| connection.wait_until_resumed(async { usize::MAX }));
        let first_result = FuturesUnordered::from_iter(many).next().await;
        assert!(matches!(first_result, Some(Err(_))));
        assert!(waiting.await.is_err());
        responses[0].record_written(1);
        assert!(!connection.is_paused());
        assert_eq!(connection.wait_until_resumed(async { 0 }).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_on_a_thin_link_has_more_time_for_each_step() {
        let connection = connect();
        let _needed = make_needed(&connection);
        let mut response = of_stream(&connection, 1 << 20);
        for seconds in [5, 20, 50] {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            response.record_written(1);
        }
        assert!(!must_close(&connection));
        tokio::time::sleep(2 * UNREAD_STREAM_TIME).await;
        assert!(must_close(&connection));
    }
}
