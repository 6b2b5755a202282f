//! Errors that occur when a lease is granted or revoked.

/// A `Store` error stops the member. The other errors are returned to the client.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The TTL is more than [`crate::TTL_MAX_SECONDS`]. A grant checks the TTL before it checks the id.
    #[error("lease ttl is too large")]
    TtlTooLarge,
    /// A lease with this id exists, or the id is 0, which is not allowed.
    #[error("lease already exists")]
    Exists,
    #[error("lease not found")]
    NotFound,
    #[error(transparent)]
    Store(#[from] mainstay_mvcc::Error),
}

impl Error {
    pub(crate) fn corrupt(what: String) -> Error {
        Error::Store(mainstay_mvcc::Error::Corrupt { what })
    }
}
