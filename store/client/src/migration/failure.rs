//! Decides what a command does after an error.

use mainstay_proto::error_code;
use tonic::{Code, Status};

use crate::error::Error;
use crate::error_class::ErrorClass;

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

const ETCD_TEXTS: [(&str, Failure); 6] = [
    ("too many requests", Failure::Unavailable),
    ("database space exceeded", Failure::Full),
    ("request is too large", Failure::TooLarge),
    ("larger than max", Failure::TooLarge),
    ("has been compacted", Failure::Compacted),
    ("is a future revision", Failure::FutureRevision),
];
/// Mainstay 0.2 sends no codes.
const OLD_TEXTS: [(&str, Failure); 5] = [
    ("standbys need a", Failure::Unavailable),
    ("exceed its memory", Failure::Full),
    ("in the meantime", Failure::Changed),
    ("do not continue the history", Failure::Diverged),
    ("store not found", Failure::NoSuchStore),
];

impl Failure {
    /// `None` without a code, and for an error after which the client tries another member.
    pub(super) fn of_code(status: &Status) -> Option<Failure> {
        let failure = match status.metadata().get(error_code::KEY)?.to_str().ok()? {
            error_code::MEMBER_SILENT | error_code::MEMBER_TOO_OLD => Failure::Unavailable,
            error_code::STORE_MEMORY_EXCEEDED => Failure::Full,
            error_code::STORE_CHANGED => Failure::Changed,
            error_code::STANDBY_DIVERGED => Failure::Diverged,
            error_code::STORE_NOT_FOUND => Failure::NoSuchStore,
            _ => Failure::Other,
        };
        (ErrorClass::of(status) == ErrorClass::Refused).then_some(failure)
    }

    pub fn of(error: &Error) -> Failure {
        match error {
            Error::Connect { .. }
            | Error::Unreachable { .. }
            | Error::Deadline { .. }
            | Error::OutcomeUnknown { .. }
            | Error::Refused {
                code: Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled,
                ..
            } => Failure::Unavailable,
            Error::Coded { failure, .. } => *failure,
            Error::Compacted { .. } => Failure::Compacted,
            Error::Refused { message, .. } => {
                let known = ETCD_TEXTS
                    .iter()
                    .chain(&OLD_TEXTS)
                    .find(|(text, _)| message.contains(text));
                known.map_or(Failure::Other, |(_, failure)| *failure)
            }
            _ => Failure::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::refused;

    #[test]
    fn a_text_decides_only_without_a_code() {
        let mut status = Status::failed_precondition("mainstay: changed in the meantime");
        assert_eq!(Failure::of_code(&status), None);
        assert_eq!(Failure::of(&refused("Replay", &status)), Failure::Changed);
        for (code, failure) in [
            (error_code::STANDBY_DIVERGED, Failure::Diverged),
            ("OfALaterRelease", Failure::Other),
        ] {
            status
                .metadata_mut()
                .insert(error_code::KEY, code.parse().unwrap());
            assert_eq!(Failure::of_code(&status), Some(failure));
        }
    }
}
