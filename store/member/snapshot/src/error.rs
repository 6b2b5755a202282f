//! Errors of backups, imports and migrations.

use std::io;
use std::path::Path;

/// Every message is one line, because the offline commands print it and exit.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file is not a valid bbolt database, or is truncated.
    #[error("the file is damaged: {0}")]
    Damaged(String),
    /// The file is undamaged, but contains data that this version cannot import.
    #[error("the data cannot be imported: {0}")]
    Unsupported(String),
    /// The files of an etcd member do not tell who its members are.
    #[error(
        "cannot tell which members etcd has: {0}. Replace the member in question while etcd runs, or move to a new cluster with \
         `mainstay snapshot restore` or `mainstay import`"
    )]
    UnknownMembers(String),
    #[error(
        "etcd has keys of its v2 API, which Mainstay does not have: found {count}, such as {first:?}, of which some may have expired. Move them and their \
         clients to the v3 API, or add --accept-v2-keys to import without them"
    )]
    V2Keys { count: usize, first: String },
    #[error(
        "cannot tell whether etcd has keys of its v2 API: {0}. To import without them, add --accept-v2-keys"
    )]
    V2KeysUnknown(Box<Error>),
    #[error(transparent)]
    File(mainstay_bbolt::Error),
    /// The client that requested the backup has disconnected.
    #[error("the backup was cancelled")]
    Cancelled,
    #[error(transparent)]
    Store(#[from] mainstay_mvcc::Error),
    #[error(transparent)]
    Apply(#[from] mainstay_apply::Error),
    #[error(transparent)]
    Lease(#[from] mainstay_lease::Error),
}

impl From<mainstay_bbolt::Error> for Error {
    fn from(error: mainstay_bbolt::Error) -> Error {
        match error {
            mainstay_bbolt::Error::Io(error) => Error::Io(error),
            mainstay_bbolt::Error::Damaged(what) => Error::Damaged(what),
            error => Error::File(error),
        }
    }
}

impl Error {
    pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Error {
        let text = format!("cannot read {}: {error}", path.display());
        io::Error::new(error.kind(), text).into()
    }

    pub(crate) fn damaged(what: impl Into<String>) -> Error {
        Error::Damaged(what.into())
    }
}
