//! The errors of calls to a member.

use mainstay_client::EtcdError;
use mainstay_client::access::Refusal;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid credentials: {0}")]
    Credentials(#[from] mainstay_transport::Error),
    #[error("{host} is unreachable: {reason}")]
    Unreachable { host: String, reason: String },
    #[error("{host}: {error}")]
    Call {
        host: String,
        error: Box<mainstay_client::Error>,
    },
    #[error("{host} returned status {status} for {path}: {text}")]
    Status {
        host: String,
        path: String,
        status: u16,
        text: String,
    },
    #[error("invalid response of {host} to {path}: {reason}")]
    Malformed {
        host: String,
        path: String,
        reason: String,
    },
}

impl Error {
    /// Whether the member has responded with this error.
    pub fn is(&self, expected: EtcdError) -> bool {
        matches!(self, Error::Call { error, .. } if error.is(expected))
    }

    /// Whether the member has rejected a call about users or roles for this reason.
    pub(crate) fn is_refusal(&self, expected: Refusal) -> bool {
        matches!(self, Error::Call { error, .. } if error.refusal() == Some(expected))
    }
}
