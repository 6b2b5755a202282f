//! The errors with which this layer ends a call, besides those of gRPC itself. Clients compare these texts.

use mainstay_proto::error_code;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireError {
    DeadlineExceeded,
    /// Only txns can be nested, so it has etcd's text for a txn that is too large.
    NestedTooDeep,
    RequestStalled,
    RequestMemoryExceeded,
    Internal,
}

impl WireError {
    pub const fn text(self) -> &'static str {
        match self {
            WireError::DeadlineExceeded => "context deadline exceeded",
            WireError::NestedTooDeep => "etcdserver: too many operations in txn request",
            WireError::RequestStalled => "mainstay: the request was not completed in time",
            WireError::RequestMemoryExceeded => "mainstay: requests use too much memory",
            WireError::Internal => "mainstay: internal error, see the log of this member",
        }
    }

    /// This error with a text that has its details.
    pub fn with_text(self, text: impl Into<String>) -> Status {
        let (code, own_code) = match self {
            WireError::DeadlineExceeded => (Code::DeadlineExceeded, None),
            WireError::NestedTooDeep => (Code::InvalidArgument, None),
            WireError::RequestStalled => (Code::DeadlineExceeded, Some("RequestStalled")),
            WireError::RequestMemoryExceeded => {
                (Code::ResourceExhausted, Some("RequestMemoryExceeded"))
            }
            WireError::Internal => (Code::Internal, Some("Internal")),
        };
        status(code, own_code, text)
    }
}

impl From<WireError> for Status {
    fn from(error: WireError) -> Status {
        error.with_text(error.text())
    }
}

/// `own_code` is the [code](error_code) of an error that etcd does not have.
pub fn status(code: Code, own_code: Option<&'static str>, text: impl Into<String>) -> Status {
    let mut status = Status::new(code, text);
    if let Some(own_code) = own_code {
        let value = MetadataValue::from_static(own_code);
        status.metadata_mut().insert(error_code::KEY, value);
    }
    status
}

/// The names of the 17 gRPC codes in Go, by number: the values of the label `grpc_code`.
pub const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
