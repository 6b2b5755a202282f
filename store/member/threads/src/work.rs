//! Work that blocks its thread, and so must not run in an async task.

use tokio::task::JoinHandle;

use crate::simulated;

/// What the work waits for. Only a simulated machine treats the kinds differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Compute,
    Read,
    /// Writes into the memory of the store. They wait only if the store stalls.
    Apply,
    /// Flushes the store, or writes other files beside it.
    Write,
}

impl Work {
    /// Like [`tokio::task::spawn_blocking`].
    pub fn spawn<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match simulated::machine() {
            None => tokio::task::spawn_blocking(work),
            Some(machine) => tokio::spawn(async move {
                machine.wait_for(self).await;
                work()
            }),
        }
    }
}
