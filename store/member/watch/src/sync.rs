//! The types that threads and tasks use to synchronise.
//!
//! In unit tests they come from `shuttle`, so that `interleavings.rs` can run the same code in many
//! orders. Unit tests that use them must run inside `shuttle`.

#[cfg(test)]
pub(crate) use self::with_shuttle::*;
#[cfg(not(test))]
pub(crate) use self::without_shuttle::*;

#[cfg(not(test))]
mod without_shuttle {
    pub(crate) use std::sync::atomic;

    pub(crate) use mainstay_threads::run_in_own_task;
    pub(crate) use tokio::{sync::Notify, task::spawn_blocking};

    pub(crate) mod parking_lot {
        pub(crate) use parking_lot::{Mutex, RwLock};
    }
}

#[cfg(test)]
mod with_shuttle {
    pub(crate) use shuttle::sync::atomic;
    pub(crate) use shuttle_parking_lot as parking_lot;
    use tokio::task::JoinError;

    /// Like tokio's `Notify`, but lets `shuttle` switch threads before each step.
    #[derive(Debug)]
    pub(crate) struct Notify(tokio::sync::Notify);

    impl Notify {
        pub(crate) fn new() -> Notify {
            Notify(tokio::sync::Notify::new())
        }

        pub(crate) fn notify_one(&self) {
            shuttle::thread::yield_now();
            self.0.notify_one();
        }

        pub(crate) async fn notified(&self) {
            shuttle::thread::yield_now();
            self.0.notified().await;
        }
    }

    /// Runs the work in the current task, because there is no tokio runtime.
    pub(crate) async fn run_in_own_task<R>(work: impl Future<Output = R>) -> Result<R, JoinError> {
        Ok(work.await)
    }

    /// Runs the work on the current thread, because `shuttle` cannot wait for threads that it does
    /// not control.
    pub(crate) async fn spawn_blocking<R>(work: impl FnOnce() -> R) -> Result<R, JoinError> {
        shuttle::thread::yield_now();
        Ok(work())
    }
}
