//! Runs cryptography outside the threads that serve connections.

use std::sync::Arc;
use std::thread::available_parallelism;

use tokio::sync::Semaphore;

use crate::error::HandshakeError;

/// Runs cryptography on the runtime's blocking threads, using at most half of the cores. If a
/// thousand clients connect at the same time, their handshakes wait for each other, while
/// established connections keep working.
#[derive(Clone)]
pub(crate) struct Workers(Arc<Semaphore>);

impl Default for Workers {
    fn default() -> Workers {
        let cores = available_parallelism().map_or(1, usize::from);
        Workers(Arc::new(Semaphore::new((cores / 2).max(1))))
    }
}

impl Workers {
    /// Waits for a free thread, in order of arrival, and runs `work` there.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HandshakeError> {
        // Fails only if the semaphore is closed, and nothing closes it.
        let permit = self.0.clone().acquire_owned().await;
        let permit = permit.map_err(|_| HandshakeError::Closed)?;
        let running = tokio::task::spawn_blocking(move || {
            // The thread holds the permit, because the work continues even if the caller no longer
            // waits.
            let _permit = permit;
            work()
        });
        running.await.map_err(|_| HandshakeError::Closed)
    }
}
