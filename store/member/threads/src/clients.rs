//! The threads that serve clients. A connection and all its requests stay on one thread.

use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::role::Role;
use crate::sync::{Handle, count_tasks};
use crate::{TaskThread, client_task, cores, names};

/// The maximum number of accepted connections that wait for their thread. Further connections wait
/// in the kernel, where they need no file descriptor.
const WAITING_CONNECTIONS_MAX: usize = 64;

/// Dropping this value closes all connections and waits until the threads have ended.
pub struct ClientThreads {
    _threads: Vec<TaskThread>,
    spawner: ConnectionSpawner,
}

/// Gives connections to the client threads. Cheap to clone.
#[derive(Clone)]
pub struct ConnectionSpawner {
    /// One handle for each thread. Each connection keeps a clone of its thread's `Arc<Handle>`, so the
    /// reference count shows how many connections the thread has.
    runtimes: Arc<[Arc<Handle>]>,
    waiting: Arc<Semaphore>,
}

impl ClientThreads {
    /// The number of cores minus one, but at least one. One core is left for consensus and apply.
    pub fn default_count() -> NonZeroUsize {
        NonZeroUsize::new(cores() - 1).unwrap_or(NonZeroUsize::MIN)
    }

    /// # Errors
    /// If the operating system refuses to start another thread or to open another file.
    pub fn start(count: NonZeroUsize) -> io::Result<ClientThreads> {
        let threads = (0..count.get()).map(|_| TaskThread::start(names::CLIENT, Role::Client));
        let threads = threads.collect::<io::Result<Vec<_>>>()?;
        let runtimes = threads.iter().map(|thread| {
            let _entered = thread.runtime().enter();
            Handle::current()
        });
        let spawner = ConnectionSpawner::new(runtimes, WAITING_CONNECTIONS_MAX);
        Ok(ClientThreads {
            _threads: threads,
            spawner,
        })
    }

    pub fn spawner(&self) -> ConnectionSpawner {
        self.spawner.clone()
    }
}

impl ConnectionSpawner {
    pub(crate) fn new(runtimes: impl Iterator<Item = Handle>, waiting_max: usize) -> Self {
        ConnectionSpawner {
            runtimes: runtimes.map(Arc::new).collect(),
            waiting: Arc::new(Semaphore::new(waiting_max)),
        }
    }

    /// The number of tasks on all client threads.
    pub fn tasks(&self) -> usize {
        let runtimes = self.runtimes.iter();
        runtimes.map(|runtime| count_tasks(runtime)).sum()
    }

    /// Runs a connection on the thread that has the fewest connections. Waits first if too many
    /// earlier connections have not started yet.
    pub async fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) {
        // `acquire_owned` cannot fail, because the semaphore is never closed.
        let waiting_permit = self.waiting.clone().acquire_owned().await;
        let runtimes = self.runtimes.iter();
        let Some(runtime) = runtimes.min_by_key(|runtime| Arc::strong_count(runtime)) else {
            return;
        };
        let counted_handle = runtime.clone();
        // Without the box, the task would contain the future twice.
        let mut connection = Box::pin(connection);
        runtime.spawn(async move {
            let _counted_handle = counted_handle;
            drop(waiting_permit);
            client_task(connection.as_mut()).await;
        });
    }
}
