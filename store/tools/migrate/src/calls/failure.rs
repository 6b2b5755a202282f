//! Decides what a command does after an error.

use mainstay_client::grpc::Status;
use mainstay_client::{Error, EtcdError};
use mainstay_proto::error_code;

/// What an error means for a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No quorum, no connection, or a member that is too old.
    Unavailable,
    /// Over a quota, or over the memory of a store.
    Full,
    /// Another command has changed the state of the store.
    Changed,
    Diverged,
    TooLarge,
    Compacted,
    FutureRevision,
    NoSuchStore,
    Other,
}

/// The error of a call of the service `Migration`, whose refusals can carry one of our codes.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct CallError {
    pub error: Error,
    pub failure: Failure,
}

impl CallError {
    /// `last_status` is from the last attempt that a member has answered with an error.
    pub(super) fn new(error: Error, last_status: Option<Status>) -> CallError {
        let refusal = last_status.filter(
            |status| matches!(&error, Error::Refused { message, .. } if message == status.message()),
        );
        let coded = refusal.as_ref().and_then(Failure::of_code);
        let failure = coded.unwrap_or_else(|| Failure::of(&error));
        CallError { error, failure }
    }
}

impl Failure {
    fn of_code(status: &Status) -> Option<Failure> {
        match status.metadata().get(error_code::KEY)?.to_str().ok()? {
            error_code::MEMBER_SILENT | error_code::MEMBER_TOO_OLD => Some(Failure::Unavailable),
            error_code::STORE_MEMORY_EXCEEDED => Some(Failure::Full),
            error_code::STORE_CHANGED => Some(Failure::Changed),
            error_code::STANDBY_DIVERGED => Some(Failure::Diverged),
            error_code::STORE_NOT_FOUND => Some(Failure::NoSuchStore),
            _ => None,
        }
    }

    pub fn of(error: &Error) -> Failure {
        match error {
            _ if error.is_unavailable() => Failure::Unavailable,
            Error::Compacted { .. } => Failure::Compacted,
            Error::Refused { message, .. } => match EtcdError::in_message(message) {
                Some(EtcdError::TooManyRequests) => Failure::Unavailable,
                Some(EtcdError::NoSpace) => Failure::Full,
                Some(EtcdError::TooLarge) => Failure::TooLarge,
                Some(EtcdError::Compacted) => Failure::Compacted,
                Some(EtcdError::FutureRevision) => Failure::FutureRevision,
                _ => Failure::Other,
            },
            _ => Failure::Other,
        }
    }
}

#[test]
fn only_the_code_of_the_final_refusal_decides() {
    for (code, last_message, failure) in [
        (error_code::STANDBY_DIVERGED, "refused", Failure::Diverged),
        (error_code::STORE_CHANGED, "refused", Failure::Changed),
        (
            error_code::STORE_CHANGED,
            "the login has failed",
            Failure::Other,
        ),
        ("OfALaterRelease", "refused", Failure::Other),
    ] {
        let mut status = Status::failed_precondition("refused");
        status
            .metadata_mut()
            .insert(error_code::KEY, code.parse().unwrap());
        let error = Error::Refused {
            call: "Replay",
            code: status.code(),
            message: last_message.to_owned(),
        };
        assert_eq!(CallError::new(error, Some(status)).failure, failure);
    }
}
