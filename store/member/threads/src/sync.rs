//! The types that threads use to synchronise.
//!
//! In unit tests they come from `shuttle`, so that `interleavings.rs` can run the same code in many
//! orders. Tests with real threads are in `tests/`.

#[cfg(test)]
pub(crate) use self::with_shuttle::*;
#[cfg(not(test))]
pub(crate) use self::without_shuttle::*;

#[cfg(not(test))]
mod without_shuttle {
    pub(crate) use std::thread_local;

    pub(crate) use parking_lot::Mutex;
    pub(crate) use tokio::{runtime::Handle, task::yield_now};

    pub(crate) fn count_tasks(runtime: &Handle) -> usize {
        runtime.metrics().num_alive_tasks()
    }
}

#[cfg(test)]
mod with_shuttle {
    use shuttle::thread::{self, ThreadId};
    pub(crate) use shuttle::{future::yield_now, thread_local};
    pub(crate) use shuttle_parking_lot::Mutex;

    /// Like the handle of a tokio runtime, but `shuttle` runs the tasks.
    pub(crate) struct Handle(ThreadId);

    /// `shuttle` does not count its tasks.
    pub(crate) fn count_tasks(_: &Handle) -> usize {
        0
    }

    impl Handle {
        pub(crate) fn current() -> Handle {
            Handle(thread::current().id())
        }

        pub(crate) fn id(&self) -> ThreadId {
            self.0
        }

        pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
            shuttle::future::spawn(task);
        }
    }
}
