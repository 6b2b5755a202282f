//! The errors of etcd's API that programs act on, besides those [about users and roles](crate::access::Refusal).
//!
//! They share their gRPC codes, so the text decides. The texts are part of the API (`api/v3rpc/rpctypes` in etcd 3.7).

use crate::error::Error;

/// See [`Error::is`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EtcdError {
    /// The revision has been compacted.
    Compacted,
    /// A learner cannot be promoted before it has caught up.
    LearnerNotReady,
    /// The member to promote is a voter.
    MemberNotLearner,
    MemberNotFound,
    /// Only the leader accepts this call.
    NotLeader,
    /// The members have not been connected for long enough to change the membership.
    Unhealthy,
}

impl EtcdError {
    fn text(self) -> &'static str {
        match self {
            EtcdError::Compacted => "etcdserver: mvcc: required revision has been compacted",
            EtcdError::LearnerNotReady => {
                "etcdserver: can only promote a learner member which is in sync with leader"
            }
            EtcdError::MemberNotLearner => "etcdserver: can only promote a learner member",
            EtcdError::MemberNotFound => "etcdserver: member not found",
            EtcdError::NotLeader => "etcdserver: not leader",
            EtcdError::Unhealthy => "etcdserver: unhealthy cluster",
        }
    }
}

impl Error {
    /// Whether a member has responded with this error.
    #[doc(hidden)]
    pub fn is(&self, error: EtcdError) -> bool {
        let text = self.to_string();
        // One text is the beginning of another one.
        let is_longer = error == EtcdError::MemberNotLearner && self.is(EtcdError::LearnerNotReady);
        text.contains(error.text()) && !is_longer
    }
}

#[cfg(test)]
mod tests {
    use super::EtcdError::*;
    use crate::calls::refused;

    #[test]
    fn each_text_is_one_error() {
        let all = [
            Compacted,
            LearnerNotReady,
            MemberNotLearner,
            MemberNotFound,
            NotLeader,
            Unhealthy,
        ];
        for sent in all {
            let error = refused("Call", &tonic::Status::failed_precondition(sent.text()));
            assert_eq!(
                Vec::from_iter(all.into_iter().filter(|it| error.is(*it))),
                [sent]
            );
        }
    }
}
