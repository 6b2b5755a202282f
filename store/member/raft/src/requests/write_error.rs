//! What is known of a write that has failed. Proposals and changes of members both return it.

use mainstay_apply::ApplyError;

use crate::membership::rules::MembershipRefusal;

#[derive(Debug, PartialEq, thiserror::Error)]
pub enum WriteError {
    /// No member has applied the write, and none ever will. Only then may somebody send it again.
    #[error(transparent)]
    NotApplied(#[from] Refusal),
    /// The write may have been applied, or may be applied later.
    #[error(transparent)]
    Unknown(#[from] Doubt),
}

/// Why a write was not applied.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    #[error("no leader took the write before the deadline")]
    NoLeader,
    #[error("too many requests are waiting")]
    TooManyRequests,
    #[error("the request is too large")]
    TooLarge,
    #[error("this member has not sent the request, because it stops or its volume is full")]
    TryAnotherMember,
    #[error(transparent)]
    Apply(ApplyError),
    #[error(transparent)]
    Membership(MembershipRefusal),
}

/// Why the outcome of a write is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    #[error("the write was sent, but not applied before the deadline")]
    Timeout,
    #[error("the leader was lost before the write was committed")]
    LeaderLost,
}

impl From<ApplyError> for WriteError {
    fn from(error: ApplyError) -> WriteError {
        Refusal::Apply(error).into()
    }
}

impl From<MembershipRefusal> for WriteError {
    fn from(refusal: MembershipRefusal) -> WriteError {
        Refusal::Membership(refusal).into()
    }
}
