//! The error of all reads from the store.

/// Why events could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("history is compacted")]
    Compacted,
    #[error("history cannot be read: {0}")]
    Store(mainstay_mvcc::Error),
    #[error("the client has stopped reading")]
    Stalled,
    /// The runtime is shutting down, or the read panicked.
    #[error("history was not read: {0}")]
    Aborted(#[from] tokio::task::JoinError),
}

impl From<mainstay_mvcc::Error> for Error {
    fn from(error: mainstay_mvcc::Error) -> Error {
        match error {
            mainstay_mvcc::Error::Compacted => Error::Compacted,
            error => Error::Store(error),
        }
    }
}
