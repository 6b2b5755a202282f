//! Classifies error responses: whether a call may be retried, and on which member.
//!
//! The gRPC codes are not enough. etcd returns `Unavailable` both for requests that it did not process
//! and for requests with an unknown outcome. The texts below distinguish these two cases. They are
//! from `etcdserver/api/v3rpc/rpctypes` (etcd 3.7).

use std::error::Error as _;

use mainstay_proto::error_code;
use tonic::{Code, ConnectError, Status};

/// Errors that a new login can solve: the token is unknown, or users and roles have changed since it was issued.
const TOKEN_TEXTS: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    // The request had no token, because authentication was disabled when the client tried to log in.
    "etcdserver: user name is empty",
];
/// Errors that a retry cannot solve. They must be recognised by their text, because etcd returns them
/// with the gRPC code `Unknown` or `Unavailable`.
const REFUSED_TEXTS: [&str; 4] = [
    "etcdserver: unhealthy cluster",
    "re-configuration failed due to not enough started members",
    "password was given for no password user",
    "bcrypt: password length exceeds",
];
/// The store is a standby. Another endpoint may have the copy that serves.
pub(crate) const STANDBY_TEXT: &str = "there is no connection available";

/// The member rejected the request before it proposed anything.
const NOT_PROCESSED_TEXTS: [&str; 5] = [
    STANDBY_TEXT,
    "there is no address available",
    "etcdserver: too many requests",
    "etcdserver: not capable",
    "etcdserver: not leader",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// The call was not processed and may succeed with a new token.
    TokenStale,
    /// The call is invalid or not permitted, on every member.
    Refused,
    /// No member processed the call, so it may be sent to another member.
    NotProcessed,
    /// The call may have been processed.
    Unknown,
}

impl ErrorClass {
    pub(crate) fn of(status: &Status) -> ErrorClass {
        let message = status.message();
        if TOKEN_TEXTS.iter().any(|text| message.contains(text)) {
            return ErrorClass::TokenStale;
        }
        let code = status.metadata().get(error_code::KEY);
        if never_sent(status)
            || code.is_some_and(|code| code == error_code::BACKUP_UNCONFIRMED)
            || NOT_PROCESSED_TEXTS
                .iter()
                .any(|text| message.contains(text))
        {
            return ErrorClass::NotProcessed;
        }
        if REFUSED_TEXTS.iter().any(|text| message.contains(text)) {
            return ErrorClass::Refused;
        }
        match status.code() {
            Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Unauthenticated => ErrorClass::Refused,
            _ => ErrorClass::Unknown,
        }
    }
}

/// Whether a learner has refused the call, and another endpoint may be a voter.
pub(crate) fn is_one_learner(endpoints: usize, message: &str) -> bool {
    endpoints > 1 && message.contains("rpc not supported for learner")
}

/// True if the client could not connect, or the connection has ended before the member took the call. hyper cancels only calls
/// whose body it has not sent, and h2 gives a graceful GOAWAY only to the streams that it excludes.
fn never_sent(status: &Status) -> bool {
    let is_excluded = |error: &h2::Error| {
        error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
    };
    std::iter::successors(status.source(), |&cause| cause.source()).any(|cause| {
        cause.is::<ConnectError>()
            || cause.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || cause.downcast_ref().is_some_and(is_excluded)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_never_classified_as_refused() {
        for code in [
            Code::Unavailable,
            Code::Unknown,
            Code::Internal,
            Code::Cancelled,
        ] {
            let status = Status::new(code, "etcdserver: request timed out");
            assert_eq!(ErrorClass::of(&status), ErrorClass::Unknown, "{code:?}");
        }
    }

    #[test]
    fn a_stale_token_differs_from_a_wrong_password() {
        let stale = Status::unauthenticated("etcdserver: invalid auth token");
        assert_eq!(ErrorClass::of(&stale), ErrorClass::TokenStale);
        let old = Status::invalid_argument("etcdserver: revision of auth store is old");
        assert_eq!(ErrorClass::of(&old), ErrorClass::TokenStale);
        let wrong = Status::invalid_argument(
            "etcdserver: authentication failed, invalid user ID or password",
        );
        assert_eq!(ErrorClass::of(&wrong), ErrorClass::Refused);
        let user_without_password =
            Status::unknown("auth: authentication failed, password was given for no password user");
        assert_eq!(ErrorClass::of(&user_without_password), ErrorClass::Refused);
        let long_password = Status::unknown("bcrypt: password length exceeds 72 bytes");
        assert_eq!(ErrorClass::of(&long_password), ErrorClass::Refused);
    }

    #[test]
    fn an_overloaded_member_did_not_process_the_call() {
        let busy = Status::resource_exhausted("etcdserver: too many requests");
        assert_eq!(ErrorClass::of(&busy), ErrorClass::NotProcessed);
        let full = Status::resource_exhausted("etcdserver: mvcc: database space exceeded");
        assert_eq!(ErrorClass::of(&full), ErrorClass::Refused);
    }
}
