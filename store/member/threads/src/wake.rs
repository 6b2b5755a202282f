//! Wakes the tasks of other threads in batches.
//!
//! tokio makes a system call each time a thread wakes a task of another thread. A commit can answer
//! a thousand requests, and a client thread can send a thousand proposals in a row. With this module,
//! each of these batches needs only one system call.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use crate::role::{Role, assert_not_consensus_thread};
use crate::sync::{Handle, Mutex, thread_local, yield_now};

/// A client thread wakes this many tasks of a batch, then lets its other tasks run. One event can
/// wake tens of thousands of watch streams, and each needs some microseconds.
const WAKE_IN_A_ROW_MAX: usize = 256;

/// The waker of a client task. It knows the thread of the task.
struct ClientWaker {
    task: Waker,
    thread: Handle,
}

/// The tasks of one client thread that must be woken. Never empty.
type Batch = Vec<Arc<ClientWaker>>;

thread_local! {
    /// Set while [`wake_together`] runs on this thread.
    static BATCHES: RefCell<Option<Vec<Batch>>> = const { RefCell::new(None) };
}

/// Runs a task of a client thread, so that [`wake_together`] can wake it. Only one tokio task may
/// poll the returned future.
pub fn client_task<F: Future>(mut task: Pin<&mut F>) -> impl Future<Output = F::Output> {
    assert_not_consensus_thread("a task for a client");
    let mut waker = None;
    poll_fn(move |context| {
        let waker = waker.get_or_insert_with(|| {
            Waker::from(Arc::new(ClientWaker {
                task: context.waker().clone(),
                thread: Handle::current(),
            }))
        });
        task.as_mut().poll(&mut Context::from_waker(waker))
    })
}

/// Runs `notify`, which may use any channel or lock to wake tasks. Client tasks are woken only after
/// `notify` has returned, with one wake-up for each client thread. Other tasks are woken immediately.
pub fn wake_together<T>(notify: impl FnOnce() -> T) -> T {
    let outer = BATCHES.with(|batches| batches.replace(Some(Vec::new())));
    let _send = SendBatches { outer };
    notify()
}

/// Runs `notify` inside [`wake_together`]. The client tasks that it wakes run before those that were woken earlier.
pub fn wake_first(notify: impl FnOnce()) {
    let earlier: Vec<usize> =
        BATCHES.with(|batches| batches.borrow().iter().flatten().map(Vec::len).collect());
    notify();
    BATCHES.with(|batches| {
        for (batch, earlier) in batches.borrow_mut().iter_mut().flatten().zip(earlier) {
            batch.rotate_left(earlier);
        }
    });
}

/// Sends the collected batches when it is dropped. So they are sent even if `notify` panics.
struct SendBatches {
    /// The batches of an enclosing call of [`wake_together`].
    outer: Option<Vec<Batch>>,
}

impl Drop for SendBatches {
    fn drop(&mut self) {
        let batches = BATCHES.with(|batches| batches.replace(self.outer.take()));
        for batch in batches.into_iter().flatten() {
            match batch.as_slice() {
                [] => {}
                [only] => only.task.wake_by_ref(),
                [first, ..] => {
                    let first = first.clone();
                    first.thread.spawn(wake_batch(batch));
                }
            }
        }
    }
}

async fn wake_batch(batch: Batch) {
    for (number, waker) in batch.into_iter().enumerate() {
        if number > 0 && number.is_multiple_of(WAKE_IN_A_ROW_MAX) {
            yield_now().await;
        }
        waker.task.wake_by_ref();
    }
}

impl ClientWaker {
    /// Adds this waker to the batch for its client thread. Returns false if the calling thread is not
    /// inside a call of [`wake_together`].
    fn add_to_batch(self: &Arc<Self>) -> bool {
        let add = |batches: &mut Vec<Batch>| {
            let is_same_thread = |other: &Arc<Self>| other.thread.id() == self.thread.id();
            let mut existing = batches.iter_mut();
            match existing.find(|batch| batch.first().is_some_and(is_same_thread)) {
                Some(batch) => batch.push(self.clone()),
                None => batches.push(vec![self.clone()]),
            }
        };
        // `try_with` fails while this thread ends.
        let added = BATCHES.try_with(|batches| batches.borrow_mut().as_mut().map(add));
        matches!(added, Ok(Some(())))
    }
}

impl Wake for ClientWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.add_to_batch() {
            self.task.wake_by_ref();
        }
    }
}

/// The wake-ups that a client thread has postponed.
type Postponed = Arc<Mutex<Vec<Waker>>>;

thread_local! {
    static POSTPONED: Postponed = Postponed::default();
}

/// Wakes a receiver, which is a task of another thread. A client thread postpones the wake-up until its
/// own ready tasks have run, because they will probably send more work to the same receiver. Any other
/// thread wakes the receiver immediately.
pub(crate) fn wake_after_ready_tasks(waker: Waker) {
    if Role::current() != Role::Client {
        return waker.wake();
    }
    POSTPONED.with(|postponed| {
        let mut wakers = postponed.lock();
        if wakers.is_empty() {
            let postponed = postponed.clone();
            // tokio runs a new task after the tasks that are already ready.
            Handle::current().spawn(async move {
                let wakers = std::mem::take(&mut *postponed.lock());
                wakers.into_iter().for_each(Waker::wake);
            });
        }
        if !wakers.iter().any(|known| known.will_wake(&waker)) {
            wakers.push(waker);
        }
    });
}
