//! The errors of calls to a member.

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
    /// Whether a call failed with an error that contains `text`.
    pub fn contains(&self, text: &str) -> bool {
        matches!(self, Error::Call { error, .. } if error.to_string().contains(text))
    }
}
