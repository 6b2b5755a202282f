//! Errors of files in etcd's format.

use std::io;

use crate::version::NEWEST;

/// Every message is one line, because the offline commands print it and exit.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file is not a valid bbolt database, or is truncated.
    #[error("the file is damaged: {0}")]
    Damaged(String),
    /// The file has no checksum at its end, but the caller requires one. The text begins as etcdutl's.
    #[error(
        "snapshot missing hash but --skip-hash-check=false: the file is cut off, unless it is a copy \
         of etcd's database file"
    )]
    NoChecksum,
    #[error("expected sha256 {expected}, got {found}")]
    Checksum { expected: String, found: String },
    #[error(
        "its storage version is {0:?}, but the newest supported version is {major}.{minor}. Upgrade Mainstay, or convert etcd's \
         data first: downgrade the cluster with `etcdctl downgrade`, or a stopped member with `etcdutl migrate --data-dir DIR \
         --target-version {major}.{minor}`",
        major = NEWEST.0,
        minor = NEWEST.1
    )]
    UnknownVersion(String),
    #[error("another tool has compressed the file; first unpack it with `{0}`")]
    OtherCompression(&'static str),
    /// A key or value exceeds the limits of bbolt.
    #[error("a {what} of {bytes} bytes exceeds the limit of bbolt")]
    TooLarge { what: &'static str, bytes: usize },
    /// Rows must be written in the order of their keys.
    #[error("rows were not written in the order of their keys")]
    Order,
}

impl From<zeekstd::Error> for Error {
    fn from(error: zeekstd::Error) -> Error {
        Error::damaged(format!("its seek table: {error}"))
    }
}

impl Error {
    pub(crate) fn damaged(what: impl Into<String>) -> Error {
        Error::Damaged(what.into())
    }
}
