//! A thread with its own tokio runtime. Its tasks never move to another thread.

use std::io;
use std::thread::{self, JoinHandle};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::priority::{raise_priority, use_normal_priority};
use crate::role::Role;
use crate::{STACK_BYTES, names};

/// The maximum number of threads for `spawn_blocking` of one runtime. They start when they are needed,
/// and end after ten idle seconds.
pub const BLOCKING_THREADS_MAX: usize = 16;

/// Dropping this value ends the tasks of the thread, and waits until the thread and its blocking work
/// have ended.
pub struct TaskThread {
    runtime: Handle,
    /// The thread ends when this is dropped.
    stop_sender: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl TaskThread {
    /// Starts the consensus thread.
    ///
    /// # Errors
    /// If the operating system refuses to start another thread or to open another file.
    pub fn consensus() -> io::Result<TaskThread> {
        TaskThread::start(names::CONSENSUS, Role::Consensus)
    }

    pub(crate) fn start(name: &str, role: Role) -> io::Result<TaskThread> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .thread_name(names::BLOCKING)
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .on_thread_start(use_normal_priority)
            .build()?;
        let handle = runtime.handle().clone();
        let (stop_sender, stop_receiver) = oneshot::channel();
        let thread = thread::Builder::new().name(name.to_owned());
        let thread = thread.stack_size(STACK_BYTES).spawn(move || {
            role.assign_to_this_thread();
            if role == Role::Consensus {
                raise_priority();
            }
            drop(runtime.block_on(stop_receiver));
        })?;
        Ok(TaskThread {
            runtime: handle,
            stop_sender: Some(stop_sender),
            thread: Some(thread),
        })
    }

    /// The handle that starts tasks on this thread. A tokio socket belongs to the runtime in which it
    /// was created.
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

impl Drop for TaskThread {
    fn drop(&mut self) {
        self.stop_sender = None;
        if let Some(thread) = self.thread.take() {
            // Ignore the result: if the thread has panicked, the panic hook has already reported that.
            drop(thread.join());
        }
    }
}
