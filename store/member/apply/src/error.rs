//! Errors that a client gets, and errors that stop the member.

/// Why a command was refused. The result is the same on every member. The API translates it into
/// etcd's code and text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// A put has `ignore_value` or `ignore_lease` and its key does not exist, or a txn has an empty operation.
    #[error("key not found")]
    KeyNotFound,
    #[error("lease not found")]
    LeaseNotFound,
    #[error("lease already exists")]
    LeaseExists,
    #[error("lease ttl is too large")]
    TtlTooLarge,
    /// The quota is exceeded, or a NOSPACE alarm is active.
    #[error("the quota is exceeded")]
    NoSpace,
    /// A CORRUPT alarm is active.
    #[error("store is marked corrupt")]
    Corrupt,
    #[error("revision has been compacted")]
    Compacted,
    #[error("revision is in the future")]
    FutureRevision,
    /// An alarm action that does not exist.
    #[error("alarm action is unknown")]
    UnknownAlarmAction,
    /// The maximum number of alarms is active.
    #[error("too many alarms")]
    TooManyAlarms,
    /// A txn is nested deeper than [`crate::TXN_DEPTH_MAX`]. Only [`crate::encode`] returns this error.
    #[error("txn is nested too deeply")]
    TooDeep,
    /// The next two end only the reads for a response, on one member.
    #[error("the response is much larger than its store")]
    ResponseTooLarge,
    #[error("the read has got no memory")]
    NoMemory,
    #[error("a snapshot is replacing the store")]
    Replaced,
    /// The caller has no permission, or the change of users or roles is invalid.
    #[error(transparent)]
    Auth(#[from] mainstay_auth::Error),
    #[error(transparent)]
    Stores(#[from] crate::StoreRefusal),
    /// The store could not be read. Only a request without a log entry gets this error. If a member cannot
    /// read the store while it applies an entry, it stops.
    #[error("store failed: {0}")]
    Store(String),
}

/// An error that stops the member, because no entry may be skipped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("entry {index} cannot be decoded: {source}")]
    Undecodable {
        index: u64,
        source: prost::DecodeError,
    },
    #[error("entry {index} has format {format}, which this version does not understand")]
    UnknownFormat { index: u64, format: u32 },
    #[error("entry {index} holds a command that this version does not understand")]
    UnknownCommand { index: u64 },
    #[error("entry {index} does not follow the applied index {applied}")]
    Gap { index: u64, applied: u64 },
    #[error("the applied position cannot be decoded: {what}")]
    State { what: String },
    #[error(transparent)]
    Store(#[from] mainstay_mvcc::Error),
    #[error(transparent)]
    Lease(mainstay_lease::Error),
}

impl Error {
    /// Whether rows of the store have a wrong content.
    pub(crate) fn is_corrupt(&self) -> bool {
        let (Error::Store(error) | Error::Lease(mainstay_lease::Error::Store(error))) = self else {
            return false;
        };
        matches!(error, mainstay_mvcc::Error::Corrupt { .. })
    }
}

/// Why a command failed: either the client gets an error, or the member must stop.
#[derive(Debug)]
pub(crate) enum Failure {
    Refused(ApplyError),
    Fatal(Error),
}

impl Failure {
    /// Outside apply, a failure of the store stops only the request.
    pub fn of_read(self) -> ApplyError {
        match self {
            Failure::Refused(error) => error,
            Failure::Fatal(error) => ApplyError::Store(error.to_string()),
        }
    }
}

impl From<ApplyError> for Failure {
    fn from(error: ApplyError) -> Failure {
        Failure::Refused(error)
    }
}

impl From<mainstay_mvcc::Error> for Failure {
    fn from(error: mainstay_mvcc::Error) -> Failure {
        match error {
            mainstay_mvcc::Error::Compacted => Failure::Refused(ApplyError::Compacted),
            mainstay_mvcc::Error::FutureRevision => Failure::Refused(ApplyError::FutureRevision),
            mainstay_mvcc::Error::KeyNotFound => Failure::Refused(ApplyError::KeyNotFound),
            mainstay_mvcc::Error::NoMemory => Failure::Refused(ApplyError::NoMemory),
            mainstay_mvcc::Error::Replaced => Failure::Refused(ApplyError::Replaced),
            fatal => Failure::Fatal(Error::Store(fatal)),
        }
    }
}

impl From<mainstay_auth::Error> for Failure {
    fn from(error: mainstay_auth::Error) -> Failure {
        Failure::Refused(error.into())
    }
}

impl From<mainstay_lease::Error> for Failure {
    fn from(error: mainstay_lease::Error) -> Failure {
        match error {
            mainstay_lease::Error::TtlTooLarge => Failure::Refused(ApplyError::TtlTooLarge),
            mainstay_lease::Error::Exists => Failure::Refused(ApplyError::LeaseExists),
            mainstay_lease::Error::NotFound => Failure::Refused(ApplyError::LeaseNotFound),
            mainstay_lease::Error::Store(error) => Failure::Fatal(Error::Store(error)),
        }
    }
}

/// Separates errors for the client from errors that stop the member.
pub(crate) trait SplitRefusal<T> {
    fn split_refusal(self) -> Result<Result<T, ApplyError>, Error>;
}

impl<T> SplitRefusal<T> for Result<T, Failure> {
    fn split_refusal(self) -> Result<Result<T, ApplyError>, Error> {
        match self {
            Ok(value) => Ok(Ok(value)),
            Err(Failure::Refused(error)) => Ok(Err(error)),
            Err(Failure::Fatal(error)) => Err(error),
        }
    }
}
