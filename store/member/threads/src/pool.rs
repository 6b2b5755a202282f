//! Threads for one kind of blocking work. Each kind has its own pool, so one kind never waits for
//! another. For example, the raft log can be read even while all threads for passwords are busy.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use crate::{Work, simulated, use_normal_priority};

/// The threads start when they are needed, and end after ten idle seconds.
pub struct Pool {
    handle: Handle,
    /// The pool uses only the blocking threads of this runtime.
    /// `None` while the pool is being dropped.
    runtime: Option<Runtime>,
}

impl Pool {
    /// Creates a pool of at most `threads_max` threads with this name.
    ///
    /// # Errors
    /// If tokio cannot create a runtime.
    pub fn new(name: &str, threads_max: usize) -> io::Result<Pool> {
        Pool::with_setup(name, threads_max, || {})
    }

    /// Like [`Pool::new`]. Each thread calls `setup` when it starts.
    pub fn with_setup(name: &str, threads_max: usize, setup: fn()) -> io::Result<Pool> {
        let runtime = Builder::new_current_thread()
            .thread_name(name)
            .max_blocking_threads(threads_max)
            .on_thread_start(move || {
                use_normal_priority();
                setup();
            })
            .build()?;
        Ok(Pool {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// Runs `work` on one of the threads, even if the returned handle is dropped. The handle returns
    /// an error if the work panics. The caller must limit the amount of work that waits.
    pub fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match simulated::machine() {
            None => self.handle.spawn_blocking(work),
            Some(_) => Work::Read.spawn(work),
        }
    }
}

impl Drop for Pool {
    /// Does not wait for running work, because an async task may drop the pool and must not block.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
