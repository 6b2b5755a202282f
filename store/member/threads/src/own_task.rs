//! A client that stops reading its responses must not keep a shared lock or permit.

use std::pin::pin;

use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

use crate::client_task;

/// Runs `work` in a task of its own on the calling thread. Dropping the future cancels the work.
///
/// Use this for work that waits for a shared lock or permit inside a response stream. The server stops
/// polling a stream whose client does not read. If the stream then got the lock, the lock would stay
/// taken for as long as the client wants.
///
/// # Errors
/// If the work panics, or the thread ends.
pub async fn run_in_own_task<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, JoinError> {
    let task = tokio::spawn(async move { client_task(pin!(work)).await });
    AbortOnDropHandle::new(task).await
}
