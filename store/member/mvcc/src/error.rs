//! Errors of the store.

/// Failures of a read or a write. The first five concern only the request. After any other
/// error the data cannot be trusted, and the member must stop.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The requested revision is below the compact revision.
    #[error("revision has been compacted")]
    Compacted,
    /// The requested revision is above the latest one.
    #[error("revision is in the future")]
    FutureRevision,
    /// The key does not exist; only for operations that need an existing key.
    #[error("key not found")]
    KeyNotFound,
    /// See [`crate::work::ReadMemory`].
    #[error("the read has got no memory")]
    NoMemory,
    /// See [`crate::Store::release_indexes`].
    #[error("a snapshot is replacing the store")]
    Replaced,
    /// A record is missing or cannot be decoded, or files are damaged.
    #[error("store is corrupt: {what}")]
    Corrupt { what: String },
    /// A newer release has written the store or the snapshot.
    #[error(
        "a newer release wrote this store: it has format {found}, this program reads format {supported}"
    )]
    NewerFormat { found: u8, supported: u8 },
    /// An earlier commit or background work failed. What reached the disk is unknown until the
    /// store is opened again.
    #[error(
        "an earlier write or background work failed: the store refuses writes until it is opened again"
    )]
    Failed,
    /// An error of RocksDB. After an error in the background, every write fails with that error.
    #[error("rocksdb: {0}")]
    Rocks(#[from] mainstay_rocksdb::Error),
    #[error("reading or writing a file of the store: {0}")]
    Io(#[from] std::io::Error),
}

impl Error {
    pub(crate) fn corrupt(what: impl Into<String>) -> Error {
        Error::Corrupt { what: what.into() }
    }

    /// Whether stored bytes are wrong. A read that the disk has refused may succeed later, and does not count.
    pub fn is_damage(&self) -> bool {
        match self {
            Error::Corrupt { .. } => true,
            Error::Rocks(error) => error.kind() == mainstay_rocksdb::ErrorKind::Corruption,
            _ => false,
        }
    }

    /// Whether the error concerns only the request; any other error must stop the member.
    pub fn is_client_error(&self) -> bool {
        matches!(
            self,
            Error::Compacted
                | Error::FutureRevision
                | Error::KeyNotFound
                | Error::NoMemory
                | Error::Replaced
        )
    }
}
