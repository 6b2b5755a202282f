//! Background tasks, values that several controllers share, and panics in the code of users.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

/// A task that is cancelled when this value is dropped.
#[derive(Debug)]
pub(crate) struct Task(JoinHandle<()>);

impl Task {
    pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Task {
        Task(tokio::spawn(work))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The values of one type that are in use in this process.
pub(crate) struct InUse<T>(Mutex<Vec<Weak<T>>>);

impl<T> InUse<T> {
    pub(crate) const fn new() -> InUse<T> {
        InUse(Mutex::new(Vec::new()))
    }

    pub(crate) fn find_or_add(
        &self,
        is_wanted: impl Fn(&T) -> bool,
        new: impl FnOnce() -> T,
    ) -> Arc<T> {
        let mut all = self.0.lock();
        all.retain(|value| value.strong_count() > 0);
        let found = all
            .iter()
            .filter_map(Weak::upgrade)
            .find(|value| is_wanted(value));
        found.unwrap_or_else(|| {
            let value = Arc::new(new());
            all.push(Arc::downgrade(&value));
            value
        })
    }
}

/// Turns a panic into an error with its message, so that one bad object does not stop the work on all others.
pub(crate) fn contain<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(panic_message)
}

/// Like [`contain`], for a future.
pub(crate) async fn contain_future<F: Future>(work: F) -> Result<F::Output, String> {
    AssertUnwindSafe(work)
        .catch_unwind()
        .await
        .map_err(panic_message)
}

fn panic_message(payload: Box<dyn Any + Send>) -> String {
    let literal = payload.downcast_ref::<&str>().copied();
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    format!("panic: {}", literal.or(formatted).unwrap_or("no message"))
}
