//! The errors of a call. Each variant tells the caller whether a retry is safe.

use std::time::Duration;

use tonic::Code;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An endpoint or another setting is invalid. The client did not connect.
    #[error("invalid {what} {value:?}: {reason}")]
    Setting {
        what: &'static str,
        value: String,
        reason: String,
    },
    /// A certificate, a key or a CA bundle is invalid.
    #[error(transparent)]
    Tls(#[from] mainstay_transport::Error),
    /// [`crate::Builder::connect_to_first`] could not connect to any endpoint. This is the last one that it tried.
    #[error("{endpoint}: {reason}")]
    Connect { endpoint: String, reason: String },
    /// A write did not reach a member before the deadline, or the connection of a call that is not retried
    /// has failed. Nothing was changed.
    #[error("{call}: no member is reachable: {reason}")]
    Unreachable { call: &'static str, reason: String },
    /// No member responded to a read before the deadline.
    #[error("{call}: no response within {within:?}: {reason}")]
    Deadline {
        call: &'static str,
        within: Duration,
        reason: String,
    },
    /// A write was sent, but there was no response. The write may have been applied, or may be applied later.
    /// The client does not send it again. Retry only if the write is idempotent, or read the keys first.
    #[error("{call}: outcome unknown, it may have been applied: {reason}")]
    OutcomeUnknown { call: &'static str, reason: String },
    /// A member rejected the call. Nothing was changed.
    #[error("{call}: {message}")]
    Refused {
        call: &'static str,
        code: Code,
        message: String,
    },
    /// The requested revision has been compacted. Read the current keys and continue from there.
    #[error("revisions before {revision} have been compacted")]
    Compacted {
        /// All earlier revisions have been compacted, and maybe this one too.
        revision: i64,
    },
    /// The lease has ended, or may have ended because it was not renewed in time. A lock or an election also
    /// returns this error if its key was deleted, or if a restore has brought back an earlier owner.
    #[error("lease {id:016x} is lost: {reason}")]
    LeaseLost { id: i64, reason: String },
    /// The response does not follow the etcd API.
    #[error("{call}: {reason}")]
    Malformed { call: &'static str, reason: String },
    /// A value could not be decoded or encoded.
    #[error("{key}: {reason}")]
    Value { key: String, reason: String },
    /// Another client has created, changed or deleted the key. For a [batch](crate::resource::Batch), `key` names the keys that it may be.
    #[error("{key} was created, changed or deleted by another request")]
    Conflict { key: String },
}

impl Error {
    /// True if the failed call may have changed something.
    pub fn may_have_happened(&self) -> bool {
        matches!(self, Error::OutcomeUnknown { .. })
    }

    /// True if a member rejected the call because of the user's credentials or permissions.
    pub fn is_denied(&self) -> bool {
        use Code::{InvalidArgument, PermissionDenied, Unauthenticated};
        match self {
            // etcd uses this code for a wrong password and for a missing user name.
            Error::Refused {
                code: InvalidArgument,
                message,
                ..
            } => {
                message.contains("authentication failed") || message.contains("user name is empty")
            }
            _ => matches!(self.code(), Some(PermissionDenied | Unauthenticated)),
        }
    }

    /// True if no member could answer in time, for example without a connection or a quorum. The call may succeed later,
    /// but check [`Error::may_have_happened`] before you repeat a write.
    pub fn is_unavailable(&self) -> bool {
        matches!(
            self,
            Error::Connect { .. }
                | Error::Unreachable { .. }
                | Error::Deadline { .. }
                | Error::OutcomeUnknown { .. }
                | Error::Refused {
                    code: Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled,
                    ..
                }
        )
    }

    /// True if the server does not have this call: etcd lacks the calls of Mainstay.
    pub fn is_unimplemented(&self) -> bool {
        self.code() == Some(Code::Unimplemented)
    }

    /// A copy for each of several controllers, of an error that has ended their shared watch or election.
    pub(crate) fn duplicate(&self) -> Error {
        match self {
            Error::Refused {
                call,
                code,
                message,
            } => Error::Refused {
                call,
                code: *code,
                message: message.clone(),
            },
            Error::Malformed { call, reason } => Error::Malformed {
                call,
                reason: reason.clone(),
            },
            other => Error::Unreachable {
                call: "Watch",
                reason: other.to_string(),
            },
        }
    }

    /// Whether a retry would fail in the same way. A lease that is not found has expired, and a retry takes a new one.
    /// A member that is full or busy can recover.
    pub(crate) fn is_lasting(&self) -> bool {
        let is_refusal = matches!(
            self,
            Error::Refused { .. } | Error::Tls(_) | Error::Malformed { .. } | Error::Value { .. }
        );
        is_refusal
            && !self.is_unavailable()
            && !matches!(self.code(), Some(Code::NotFound | Code::ResourceExhausted))
    }

    /// The gRPC code, if a member rejected the call.
    pub fn code(&self) -> Option<Code> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}
