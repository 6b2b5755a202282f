//! Work that blocks its thread, and so must not run in an async task.

use std::time::Duration;

use tokio::task::JoinHandle;

use crate::{cpu_time, simulated};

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

    /// Also returns the CPU time of the work. A simulation must be repeatable, so the time is zero there.
    pub fn spawn_measured<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<(T, Duration)> {
        let clock = match simulated::machine() {
            None => cpu_time,
            Some(_) => Duration::default,
        };
        self.spawn(move || {
            let began = clock();
            (work(), clock().saturating_sub(began))
        })
    }
}
