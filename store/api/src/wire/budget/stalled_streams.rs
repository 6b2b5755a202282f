//! Streams that their client does not read.
//!
//! A correct client may leave a stream unread for any time, and use its connection for other calls
//! meanwhile. So the unread bytes of such a stream have limits of their own, and do not close the
//! connection. Only if these limits are exceeded, streams are reset, the largest first.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task;

use super::unread::{CHECK_INTERVAL, Progress, UnreadCounts};
use super::{ConnectionState, names};
use crate::limits::{STALLED_STREAM_BYTES, UNREAD_CONNECTION_BYTES};

/// A reset must free the memory of its stream within this time. Otherwise that memory counts as an
/// unread response. This happens with HTTP/1, and after the server has ended the stream.
const RESET_TIME: Duration = Duration::from_secs(3);

/// The response streams of one connection.
#[derive(Default)]
pub struct Streams {
    /// The key is the memory address of the stream.
    open: Mutex<HashMap<usize, Weak<UnreadStream>>>,
    /// The tasks that must end. hyper does not poll a body while its client does not read, so only
    /// the end of its task can reset the stream.
    reset_tasks: Mutex<HashSet<task::Id>>,
    has_reset_tasks: AtomicBool,
}

/// The unread bytes of one response stream.
pub struct UnreadStream {
    pub(super) connection: Arc<ConnectionState>,
    pub(super) counts: UnreadCounts,
    /// The number of bytes written since the stream began. The number can wrap around.
    pub(super) written: AtomicUsize,
    task: Option<task::Id>,
    waker: Waker,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    progress: Progress,
    /// The time since the stream was reset.
    reset_for: Option<Duration>,
}

/// The result of one check of the streams of a connection.
#[derive(Default)]
pub(super) struct StreamTotals {
    /// The unread bytes that are no reason to close the connection.
    pub excused_bytes: usize,
    /// The part of these bytes that belongs to stalled streams, and their number of large messages.
    pub stalled_bytes: usize,
    pub stalled_large: usize,
}

impl UnreadStream {
    /// Call this in the task that sends the stream, with the waker of that task.
    pub fn new(connection: &Arc<ConnectionState>, waker: &Waker) -> Arc<UnreadStream> {
        let stream = Arc::new(UnreadStream {
            connection: connection.clone(),
            counts: UnreadCounts::default(),
            written: AtomicUsize::new(0),
            task: task::try_id(),
            waker: waker.clone(),
            state: Mutex::default(),
        });
        let key = Arc::as_ptr(&stream).addr();
        let open = &connection.streams.open;
        open.lock().insert(key, Arc::downgrade(&stream));
        stream
    }

    fn reset(&self) {
        self.connection.count_refusal(names::UNREAD_STREAMS);
        self.state.lock().reset_for = Some(Duration::ZERO);
        let streams = &self.connection.streams;
        let mut tasks = streams.reset_tasks.lock();
        tasks.extend(self.task);
        streams.has_reset_tasks.store(true, Relaxed);
        self.waker.wake_by_ref();
    }
}

impl Drop for UnreadStream {
    fn drop(&mut self) {
        let streams = &self.connection.streams;
        streams.open.lock().remove(&std::ptr::from_ref(self).addr());
        if let (Some(task), Some(_)) = (self.task, self.state.get_mut().reset_for) {
            let mut tasks = streams.reset_tasks.lock();
            tasks.remove(&task);
            streams.has_reset_tasks.store(!tasks.is_empty(), Relaxed);
        }
    }
}

impl Streams {
    /// Whether the current task sends a stream that must be reset.
    pub fn must_end_task(&self) -> bool {
        self.has_reset_tasks.load(Relaxed)
            && task::try_id().is_some_and(|task| self.reset_tasks.lock().contains(&task))
    }

    /// Finds the streams that have made no progress for `time_limit`, and resets those that do not
    /// fit into the limits. `used_by_others` is what the stalled streams of other connections use.
    /// Call this once in each `CHECK_INTERVAL`.
    pub(super) fn check(&self, time_limit: Duration, used_by_others: usize) -> StreamTotals {
        // The streams are dropped after the lock is released, because dropping one takes the lock.
        let open: Vec<_> = self
            .open
            .lock()
            .values()
            .filter_map(Weak::upgrade)
            .collect();
        let mut totals = StreamTotals::default();
        let mut stalled = Vec::new();
        for stream in open {
            let (bytes, written) = (stream.counts.bytes(), stream.written.load(Relaxed));
            let mut state = stream.state.lock();
            if let Some(reset_for) = &mut state.reset_for {
                *reset_for += CHECK_INTERVAL;
                if *reset_for < RESET_TIME {
                    totals.excused_bytes += bytes;
                }
                continue;
            }
            totals.excused_bytes += bytes;
            if state.progress.check(written, bytes > 0) >= time_limit {
                stalled.push((bytes, stream.clone()));
            }
        }
        let room = STALLED_STREAM_BYTES.saturating_sub(used_by_others);
        let room = room.min(UNREAD_CONNECTION_BYTES);
        stalled.sort_by_key(|(bytes, _)| *bytes);
        for (bytes, stream) in stalled {
            if totals.stalled_bytes + bytes <= room {
                totals.stalled_bytes += bytes;
                totals.stalled_large += stream.counts.large();
            } else {
                stream.reset();
            }
        }
        totals
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use hyper::rt::Executor;
    use tokio::time::sleep;

    use super::*;
    use crate::limits::{LARGE_RESPONSE_BYTES as MIB, UNREAD_BYTES, UNREAD_TIME};
    use crate::metrics::RefusalCounters;
    use crate::wire::budget::{Budget, ConnectionExecutor, CpuLimiter, UnreadBytes};

    fn connect(budget: &Arc<Budget>) -> Arc<ConnectionState> {
        let connection = ConnectionState::new(budget.clone());
        connection.mark_authenticated();
        connection
    }

    /// Starts a task that holds unread bytes until it is reset, as the task of a stream does.
    fn stall(connection: &Arc<ConnectionState>, bytes: usize) {
        let executor = ConnectionExecutor {
            connection: connection.clone(),
            cpu_limiter: CpuLimiter::new(),
            network: None,
        };
        let connection = connection.clone();
        executor.execute(async move {
            let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            let _unread = UnreadBytes::of_stream(&UnreadStream::new(&connection, &waker), bytes);
            std::future::pending::<()>().await;
        });
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_stream_stays_while_others_use_much_memory() {
        let budget = Budget::new(RefusalCounters::default());
        let (paused, other) = (connect(&budget), connect(&budget));
        stall(&paused, 3 * MIB);
        sleep(CHECK_INTERVAL / 2).await;
        let list = UnreadBytes::complete(&other, 2 * UNREAD_BYTES);
        sleep(10 * UNREAD_TIME).await;
        assert!(!budget.must_delay_large_responses());
        assert!(other.handle.is_closing() && !paused.handle.is_closing());
        drop(list);
        assert_eq!(budget.unread.bytes(), 3 * MIB);
    }

    #[tokio::test(start_paused = true)]
    async fn streams_above_the_limits_are_reset_and_their_connections_stay() {
        let refusals = RefusalCounters::default();
        let budget = Budget::new(refusals.clone());
        let connections = [0; 4].map(|_| connect(&budget));
        for (at, connection) in connections.iter().enumerate() {
            stall(connection, UNREAD_CONNECTION_BYTES);
            (0..40).for_each(|_| stall(connection, MIB));
            sleep(2 * UNREAD_TIME).await;
            let limit = STALLED_STREAM_BYTES.min((at + 1) * UNREAD_CONNECTION_BYTES);
            assert_eq!(budget.unread.bytes(), limit);
            assert!(!connection.handle.is_closing());
        }
        let resets = refusals.counter(names::UNREAD_STREAMS).load(Relaxed);
        assert_eq!(resets as usize, 4 * 41 - STALLED_STREAM_BYTES / MIB);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_cannot_be_reset_closes_its_connection_above_the_limit() {
        let budget = Budget::new(RefusalCounters::default());
        for (bytes, is_closed) in [(2 * MIB, false), (UNREAD_CONNECTION_BYTES + 1, true)] {
            let connection = connect(&budget);
            let stream = UnreadStream::new(&connection, Waker::noop());
            let unread = UnreadBytes::of_stream(&stream, bytes);
            sleep(2 * UNREAD_TIME).await;
            assert_eq!(connection.handle.is_closing(), is_closed);
            drop(unread);
            sleep(2 * CHECK_INTERVAL).await;
            assert_eq!(budget.stalled.bytes(), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn streams_may_wait_their_turn_on_a_connection_that_is_read() {
        let budget = Budget::new(RefusalCounters::default());
        let connection = connect(&budget);
        (0..100).for_each(|_| stall(&connection, MIB));
        let mut list = UnreadBytes::complete(&connection, 100 * MIB);
        for second in 0..2 * UNREAD_TIME.as_secs() {
            list.record_written(MIB);
            sleep(CHECK_INTERVAL).await;
            if second == UNREAD_TIME.as_secs() / 2 {
                assert_eq!(connection.streams.open.lock().len(), 100);
            }
        }
        let kept = connection.streams.open.lock().len();
        assert_eq!(kept * MIB, UNREAD_CONNECTION_BYTES);
    }
}
