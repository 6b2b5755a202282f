//! A queue from many threads to one receiver, which takes the items in batches.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use crate::sync::Mutex;
use crate::wake::wake_after_ready_tasks;

/// The queue has no limit of its own: senders must limit its length, either with a semaphore permit for
/// each item, or by checking the length in [`Queue::change`].
pub struct Queue<T>(Mutex<State<T>>);

struct State<T> {
    items: VecDeque<T>,
    /// The waker of the waiting receiver. It stays here until the receiver runs again, so every
    /// sender wakes the receiver. It is not enough that only the first sender wakes it: a busy sender
    /// may postpone its wake-up for a long time.
    receiver: Option<Waker>,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue(Mutex::new(State {
            items: VecDeque::new(),
            receiver: None,
        }))
    }
}

impl<T> Queue<T> {
    /// Adds an item at the end.
    pub fn push(&self, item: T) {
        self.change(|items| items.push_back(item));
    }

    /// Like [`Queue::push`], but never postpones the wake-up. Use it if the calling thread blocks until
    /// the receiver has the item: a blocked client thread cannot send a postponed wake-up.
    pub fn push_and_wake(&self, item: T) {
        let mut state = self.0.lock();
        state.items.push_back(item);
        let receiver = state.receiver.take();
        drop(state);
        if let Some(receiver) = receiver {
            receiver.wake();
        }
    }

    /// Adds or removes items while the queue is locked. Wakes the receiver if there are items
    /// afterwards.
    pub fn change<R>(&self, change: impl FnOnce(&mut VecDeque<T>) -> R) -> R {
        let mut state = self.0.lock();
        let result = change(&mut state.items);
        let receiver = state.receiver.as_ref();
        let receiver = receiver.filter(|_| !state.items.is_empty()).cloned();
        drop(state);
        if let Some(receiver) = receiver {
            wake_after_ready_tasks(receiver);
        }
        result
    }

    /// Waits until the queue has items, then calls `take` to remove some or all of them. Only one
    /// task may wait at a time. Dropping the future loses no item.
    pub async fn receive<R>(&self, mut take: impl FnMut(&mut VecDeque<T>) -> R) -> R {
        poll_fn(|context| {
            let mut state = self.0.lock();
            if state.items.is_empty() {
                state.receiver = Some(context.waker().clone());
                return Poll::Pending;
            }
            state.receiver = None;
            Poll::Ready(take(&mut state.items))
        })
        .await
    }

    /// Waits until the queue has items, then takes all of them.
    pub async fn receive_all(&self) -> VecDeque<T> {
        self.receive(std::mem::take).await
    }
}
