//! Converts the errors of other crates to those that clients receive.

use mainstay_admission::Refusal as TurnRefusal;
use mainstay_apply::{ApplyError, StoreRefusal};
use mainstay_logins::Error as LoginError;
use mainstay_raft::{
    Doubt, LeaseError, MembershipRefusal, ReadError, Refusal, TransferError, WriteError,
};

use super::Error;

impl From<mainstay_mvcc::Error> for Error {
    fn from(error: mainstay_mvcc::Error) -> Error {
        match error {
            mainstay_mvcc::Error::Compacted => Error::Compacted,
            mainstay_mvcc::Error::FutureRevision => Error::FutureRevision,
            mainstay_mvcc::Error::KeyNotFound => Error::KeyNotFound,
            mainstay_mvcc::Error::Replaced => Error::TryAnotherMember,
            mainstay_mvcc::Error::NoMemory => Error::ResponseTooLarge,
            other => {
                tracing::error!(error = %other, "a read from the store failed");
                Error::Internal
            }
        }
    }
}

impl From<ApplyError> for Error {
    fn from(error: ApplyError) -> Error {
        match error {
            ApplyError::KeyNotFound => Error::KeyNotFound,
            ApplyError::LeaseNotFound => Error::LeaseNotFound,
            ApplyError::LeaseExists => Error::LeaseExists,
            ApplyError::TtlTooLarge => Error::LeaseTtlTooLarge,
            ApplyError::NoSpace => Error::NoSpace,
            ApplyError::Corrupt => Error::Corrupt,
            ApplyError::Compacted => Error::Compacted,
            ApplyError::FutureRevision => Error::FutureRevision,
            ApplyError::UnknownAlarmAction => Error::UnknownAlarmAction,
            ApplyError::TooManyAlarms => Error::TooManyAlarms,
            ApplyError::TooDeep => Error::TooManyOps,
            ApplyError::ResponseTooLarge | ApplyError::NoMemory => Error::ResponseTooLarge,
            ApplyError::Replaced => Error::TryAnotherMember,
            ApplyError::Auth(error) => error.into(),
            ApplyError::Stores(refusal) => refusal.into(),
            ApplyError::Store(what) => {
                tracing::error!(what, "a read from the store failed");
                Error::Internal
            }
        }
    }
}

impl From<StoreRefusal> for Error {
    fn from(refusal: StoreRefusal) -> Error {
        match refusal {
            StoreRefusal::InvalidName => Error::InvalidStoreName,
            StoreRefusal::InvalidClient => Error::InvalidStoreClient,
            StoreRefusal::NameExists => Error::StoreExists,
            StoreRefusal::ClientExists => Error::StoreClientExists,
            StoreRefusal::NotFound => Error::StoreNotFound,
            StoreRefusal::TooMany => Error::TooManyStores,
            StoreRefusal::NeedsAuth => Error::StoresNeedAuth,
            StoreRefusal::Changed => Error::StoreChanged,
            StoreRefusal::Deleted => Error::StoreDeleted,
            StoreRefusal::Damaged => Error::DamagedBackup,
            StoreRefusal::NoRefill => Error::NoRefill,
            StoreRefusal::Standby => Error::Standby,
            StoreRefusal::Switching => Error::StoreSwitching,
            StoreRefusal::Diverged => Error::StandbyDiverged,
        }
    }
}

impl From<mainstay_auth::Error> for Error {
    fn from(error: mainstay_auth::Error) -> Error {
        use mainstay_auth::Error as Auth;
        match error {
            Auth::UserEmpty => Error::UserEmpty,
            Auth::RoleEmpty => Error::RoleEmpty,
            Auth::UserExists => Error::UserAlreadyExist,
            Auth::UserNotFound => Error::UserNotFound,
            Auth::RoleExists => Error::RoleAlreadyExist,
            Auth::RoleNotFound => Error::RoleNotFound,
            Auth::RoleNotGranted => Error::RoleNotGranted,
            Auth::PermissionNotGiven => Error::PermissionNotGiven,
            Auth::PermissionNotGranted => Error::PermissionNotGranted,
            Auth::InvalidManagement => Error::InvalidAuthMgmt,
            Auth::RootUserMissing => Error::RootUserNotExist,
            Auth::RootRoleMissing => Error::RootRoleNotExist,
            Auth::NotEnabled => Error::AuthNotEnabled,
            Auth::Failed => Error::AuthFailed,
            Auth::OldRevision => Error::AuthOldRevision,
            Auth::Denied => Error::PermissionDenied,
        }
    }
}

impl From<LoginError> for Error {
    fn from(error: LoginError) -> Error {
        match error {
            LoginError::Registry(error) => error.into(),
            LoginError::AuthNotEnabled => Error::AuthNotEnabled,
            LoginError::AuthFailed => Error::AuthFailed,
            LoginError::InvalidAuthToken => Error::InvalidAuthToken,
            LoginError::NoPasswordUser => Error::NoPasswordUser,
            LoginError::PasswordTooLong => Error::PasswordTooLong,
            LoginError::PasswordTooLongForBcrypt => Error::PasswordTooLongForBcrypt,
            LoginError::PasswordTooCostly => Error::PasswordTooCostly,
            LoginError::VerifyOnly => Error::VerifyOnly,
            LoginError::TooManyRequests => Error::TooManyRequests,
            LoginError::Stopped => Error::Stopped,
            LoginError::Internal => Error::Internal,
        }
    }
}

impl From<TurnRefusal> for Error {
    fn from(refusal: TurnRefusal) -> Error {
        match refusal {
            TurnRefusal::TooManyRequests => Error::TooManyRequests,
            TurnRefusal::TooManyCalls => Error::TooManyCalls,
        }
    }
}

/// `outcome.rs` changes the code of the errors with an unknown outcome.
impl From<WriteError> for Error {
    fn from(error: WriteError) -> Error {
        match error {
            WriteError::Unknown(Doubt::Timeout) => Error::Timeout,
            WriteError::Unknown(Doubt::LeaderLost) => Error::TimeoutLeaderFail,
            WriteError::NotApplied(refusal) => match refusal {
                Refusal::NoLeader | Refusal::TryAnotherMember => Error::TryAnotherMember,
                Refusal::TooManyRequests => Error::TooManyRequests,
                Refusal::TooLarge => Error::RequestTooLarge,
                Refusal::Apply(error) => error.into(),
                Refusal::Membership(refusal) => refusal.into(),
            },
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Error {
        match error {
            ReadError::Timeout => Error::Timeout,
            ReadError::TooManyRequests => Error::TooManyRequests,
            ReadError::Stopped => Error::Stopped,
        }
    }
}

impl From<LeaseError> for Error {
    fn from(error: LeaseError) -> Error {
        match error {
            LeaseError::NoLeader => Error::NoLeader,
        }
    }
}

impl From<TransferError> for Error {
    fn from(error: TransferError) -> Error {
        match error {
            TransferError::NotLeader => Error::NotLeader,
            TransferError::BadTarget => Error::BadLeaderTransferee,
            TransferError::Timeout => Error::TimeoutLeaderTransfer,
        }
    }
}

impl From<MembershipRefusal> for Error {
    fn from(refusal: MembershipRefusal) -> Error {
        match refusal {
            // For a removed member etcd reports "not found".
            MembershipRefusal::NotFound | MembershipRefusal::IdRemoved => Error::MemberNotFound,
            MembershipRefusal::IdExists => Error::MemberExists,
            MembershipRefusal::UrlExists => Error::PeerUrlExists,
            MembershipRefusal::NotLearner => Error::MemberNotLearner,
            MembershipRefusal::NotReady => Error::LearnerNotReady,
            MembershipRefusal::TooManyLearners => Error::TooManyLearners,
            MembershipRefusal::NotEnoughStarted => Error::NotEnoughStarted,
            MembershipRefusal::Unhealthy => Error::Unhealthy,
        }
    }
}
