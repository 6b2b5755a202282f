//! The errors of etcd's API that programs act on, besides those [about users and roles](crate::access::Refusal).
//!
//! They share their gRPC codes, so the text decides. The texts are part of the API (`api/v3rpc/rpctypes` in etcd 3.7).

use crate::error::Error;

/// An error of etcd's API that a program can act on. See [`Error::is`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EtcdError {
    /// The revision has been compacted.
    Compacted,
    /// The alarm CORRUPT stops the call.
    Corrupt,
    /// The store has not reached the revision.
    FutureRevision,
    /// A learner cannot be promoted before it has caught up.
    LearnerNotReady,
    /// The lease has expired, was revoked, or has never existed.
    LeaseNotFound,
    /// A put that keeps the value or the lease has found no key.
    KeyNotFound,
    /// The member to promote is a voter.
    MemberNotLearner,
    /// The cluster has no member with this ID.
    MemberNotFound,
    /// The store has reached its quota.
    NoSpace,
    /// Only the leader accepts this call.
    NotLeader,
    /// The login is missing, is older than a change of users, or does not permit the call.
    NotPermitted,
    /// The request is larger than the member accepts.
    TooLarge,
    /// The member is overloaded.
    TooManyRequests,
    /// The members have not been connected for long enough to change the membership.
    Unhealthy,
}

/// One text is the beginning of another one, so the longer one comes first.
const TEXTS: &[(&str, EtcdError)] = &[
    (
        "etcdserver: mvcc: required revision has been compacted",
        EtcdError::Compacted,
    ),
    ("etcdserver: corrupt cluster", EtcdError::Corrupt),
    (
        "required revision is a future revision",
        EtcdError::FutureRevision,
    ),
    (
        "etcdserver: can only promote a learner member which is in sync with leader",
        EtcdError::LearnerNotReady,
    ),
    ("etcdserver: key not found", EtcdError::KeyNotFound),
    ("requested lease not found", EtcdError::LeaseNotFound),
    (
        "etcdserver: can only promote a learner member",
        EtcdError::MemberNotLearner,
    ),
    ("etcdserver: member not found", EtcdError::MemberNotFound),
    ("database space exceeded", EtcdError::NoSpace),
    ("etcdserver: not leader", EtcdError::NotLeader),
    ("user name is empty", EtcdError::NotPermitted),
    ("revision of auth store is old", EtcdError::NotPermitted),
    ("permission denied", EtcdError::NotPermitted),
    ("request is too large", EtcdError::TooLarge),
    // gRPC refuses a much larger request before etcd sees it.
    ("larger than max", EtcdError::TooLarge),
    ("too many requests", EtcdError::TooManyRequests),
    ("etcdserver: unhealthy cluster", EtcdError::Unhealthy),
];

impl EtcdError {
    /// The error that this message of a member names, such as the message of a [`Status`](crate::grpc::Status).
    pub fn in_message(message: &str) -> Option<EtcdError> {
        let found = TEXTS.iter().find(|(text, _)| message.contains(text));
        found.map(|(_, error)| *error)
    }
}

impl Error {
    /// Whether a member has responded with this error.
    pub fn is(&self, error: EtcdError) -> bool {
        EtcdError::in_message(&self.to_string()) == Some(error)
    }
}

#[cfg(test)]
mod tests {
    use super::TEXTS;
    use crate::calls::refused;

    #[test]
    fn each_text_is_one_error() {
        for (text, sent) in TEXTS {
            let error = refused("Call", &tonic::Status::failed_precondition(*text));
            for (_, other) in TEXTS {
                assert_eq!(error.is(*other), other == sent, "{text}");
            }
        }
    }
}
