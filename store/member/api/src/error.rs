//! All errors that a client can receive, with their gRPC code and the exact text of etcd.
//!
//! Clients compare these texts, so they must not change. Only the wire layer has a few more.
//! Other crates have their own error types, and `error/translate.rs` converts them.

mod translate;

use mainstay_wire::error::{self as wire_error, WireError};
use tonic::{Code, Status};

macro_rules! errors {
    (
        etcd { $($name:ident => $code:ident, $text:expr;)* }
        own { $($own:ident => $own_code:ident, $own_text:expr;)* }
    ) => {
        /// An error of etcd's API.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Error {
            $($name,)*
            $($own,)*
        }

        impl Error {
            /// All errors, for tests.
            pub const ALL: &[Error] = &[$(Error::$name,)* $(Error::$own,)*];

            /// The gRPC code.
            pub fn code(self) -> Code {
                match self { $(Error::$name => Code::$code,)* $(Error::$own => Code::$own_code,)* }
            }

            /// The [code](mainstay_proto::error_code) of our own errors is their name, so that must not change.
            fn own_code(self) -> Option<&'static str> {
                match self { $(Error::$own => Some(stringify!($own)),)* _ => None }
            }

            /// The full text that clients receive.
            pub fn text(self) -> &'static str {
                match self { $(Error::$name => $text,)* $(Error::$own => $own_text,)* }
            }
        }
    };
}

errors! {
    etcd {
        EmptyKey => InvalidArgument, "etcdserver: key is not provided";
        KeyNotFound => InvalidArgument, "etcdserver: key not found";
        ValueProvided => InvalidArgument, "etcdserver: value is provided";
        LeaseProvided => InvalidArgument, "etcdserver: lease is provided";
        TooManyOps => InvalidArgument, WireError::NestedTooDeep.text();
        DuplicateKey => InvalidArgument, "etcdserver: duplicate key given in txn request";
        InvalidClientApiVersion => InvalidArgument, "etcdserver: invalid client api version";
        InvalidSortOption => InvalidArgument, "etcdserver: invalid sort option";
        MemberBadUrls => InvalidArgument, "etcdserver: given member URLs are invalid";
        RequestTooLarge => InvalidArgument, "etcdserver: request is too large";
        WrongDowngradeFormat => InvalidArgument,
            "etcdserver: wrong downgrade target version format";
        InvalidDowngradeTarget => InvalidArgument, "etcdserver: invalid downgrade target version";
        UserEmpty => InvalidArgument, "etcdserver: user name is empty";
        RoleEmpty => InvalidArgument, "etcdserver: role name is empty";
        PermissionNotGiven => InvalidArgument, "etcdserver: permission not given";
        InvalidAuthMgmt => InvalidArgument, "etcdserver: invalid auth management";
        AuthOldRevision => InvalidArgument, "etcdserver: revision of auth store is old";
        AuthFailed => InvalidArgument,
            "etcdserver: authentication failed, invalid user ID or password";
        Compacted => OutOfRange, "etcdserver: mvcc: required revision has been compacted";
        FutureRevision => OutOfRange, "etcdserver: mvcc: required revision is a future revision";
        LeaseTtlTooLarge => OutOfRange, "etcdserver: too large lease TTL";
        NoSpace => ResourceExhausted, "etcdserver: mvcc: database space exceeded";
        TooManyRequests => ResourceExhausted, "etcdserver: too many requests";
        LeaseNotFound => NotFound, "etcdserver: requested lease not found";
        MemberNotFound => NotFound, "etcdserver: member not found";
        MemberExists => FailedPrecondition, "etcdserver: member ID already exist";
        PeerUrlExists => FailedPrecondition, "etcdserver: Peer URLs already exists";
        MemberNotLearner => FailedPrecondition, "etcdserver: can only promote a learner member";
        LearnerNotReady => FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader";
        TooManyLearners => FailedPrecondition, "etcdserver: too many learner members in cluster";
        // etcd's own table of errors has the code FailedPrecondition for this text, but etcd sends Unknown.
        NotEnoughStarted => Unknown,
            "etcdserver: re-configuration failed due to not enough started members";
        LeaseExists => FailedPrecondition, "etcdserver: lease already exists";
        RootUserNotExist => FailedPrecondition, "etcdserver: root user does not exist";
        RootRoleNotExist => FailedPrecondition, "etcdserver: root user does not have root role";
        UserAlreadyExist => FailedPrecondition, "etcdserver: user name already exists";
        UserNotFound => FailedPrecondition, "etcdserver: user name not found";
        RoleAlreadyExist => FailedPrecondition, "etcdserver: role name already exists";
        RoleNotFound => FailedPrecondition, "etcdserver: role name not found";
        RoleNotGranted => FailedPrecondition, "etcdserver: role is not granted to the user";
        PermissionNotGranted => FailedPrecondition,
            "etcdserver: permission is not granted to the role";
        AuthNotEnabled => FailedPrecondition, "etcdserver: authentication is not enabled";
        NotLeader => FailedPrecondition, "etcdserver: not leader";
        NotSupportedForLearner => FailedPrecondition, "etcdserver: rpc not supported for learner";
        BadLeaderTransferee => FailedPrecondition, "etcdserver: bad leader transferee";
        ClusterVersionUnavailable => FailedPrecondition,
            "etcdserver: cluster version not found during downgrade";
        DowngradeInProcess => FailedPrecondition,
            "etcdserver: cluster has a downgrade job in progress";
        PermissionDenied => PermissionDenied, "etcdserver: permission denied";
        InvalidAuthToken => Unauthenticated, "etcdserver: invalid auth token";
        NoLeader => Unavailable, "etcdserver: no leader";
        LeaderChanged => Unavailable, "etcdserver: leader changed";
        Stopped => Unavailable, "etcdserver: server stopped";
        Timeout => Unavailable, "etcdserver: request timed out";
        TimeoutLeaderFail => Unavailable,
            "etcdserver: request timed out, possibly due to previous leader failure";
        TimeoutConnectionLost => Unavailable,
            "etcdserver: request timed out, possibly due to connection lost";
        TimeoutWaitApplied => Unavailable,
            "etcdserver: request timed out, waiting for the applied index took too long";
        Unhealthy => Unavailable, "etcdserver: unhealthy cluster";
        Corrupt => DataLoss, "etcdserver: corrupt cluster";
        WatchCanceled => Cancelled, "etcdserver: watch canceled";
        // These errors come from Go's package `context`, so they have no prefix.
        DeadlineExceeded => DeadlineExceeded, WireError::DeadlineExceeded.text();
        ContextCanceled => Cancelled, "context canceled";
        TimeoutLeaderTransfer => Unknown,
            "etcdserver: request timed out, leader transfer took too long";
        UnknownMethod => Unknown, "etcdserver: unknown method";
        SessionExpired => Unknown, "mutex: session is expired";
        LeaderNotGiven => Unknown, "\"leader\" field must be provided";
        ElectionNotLeader => Unknown, "election: not leader";
        ElectionNoLeader => Unknown, "election: no leader";
        StreamSort => Unimplemented, "RangeStream does not support custom sort orders";
        StreamFilter => Unimplemented, "RangeStream does not support revision filters";
        // Authentication errors without a gRPC code in etcd.
        NoPasswordUser => Unknown,
            "auth: authentication failed, password was given for no password user";
        VerifyOnly => Unknown, "auth: token signing attempted with verify-only key";
        PasswordTooLongForBcrypt => Unknown, "bcrypt: password length exceeds 72 bytes";
        // Not in etcd, which crashes on such a request. See `docs/reference/differences-from-etcd.md`.
        UnknownAlarmAction => InvalidArgument, "etcdserver: unknown alarm action";
        // After these two texts, etcd's Go client repeats even a write, at its next endpoint.
        Standby => Unavailable, "there is no connection available";
        TryAnotherMember => Unavailable, "there is no address available";
    }
    own {
        // Not in etcd, which hashes all passwords with bcrypt. Released client libraries search for the second text.
        NameTooLong => InvalidArgument, "mainstay: the name is longer than 32768 bytes";
        PasswordTooLong => InvalidArgument, "mainstay: password is longer than 512 bytes";
        // Not in etcd, which has no limit for alarms.
        TooManyAlarms => ResourceExhausted, "mainstay: too many alarms";
        // Not in etcd, which sends old data. After the code Unavailable, etcdctl would try for ever.
        BackupUnconfirmed => FailedPrecondition,
            "mainstay: no quorum has confirmed that this member has the newest data; ask another member, or accept older data with `mainstay snapshot save --without-quorum`";
        // Not in etcd, which waits for the client for ever.
        BackupStalled => Aborted, "mainstay: the client has stopped reading the backup";
        // Not in etcd, which runs out of memory.
        ResponseTooLarge => ResourceExhausted, "mainstay: the response is too large; ask for fewer keys at a time";
        // These follow a write that may have been applied; see `outcome.rs`.
        OutcomeUnknown => Unknown, "mainstay: the call has failed, but its write may have been applied";
        ResponseLost => Unknown, "mainstay: the write has succeeded, but its response is too large";
        ResponseTooCostly => Unknown, "mainstay: the write has succeeded, but its ranges visit more than its store allows";
        ResponseTooLate => Unknown, "mainstay: the write has succeeded, but its response was not read in time";
        TxnTooLarge => ResourceExhausted,
            "mainstay: the txn deletes or rewrites more than fits into the memory of this member; split it, or delete outside a txn";
        // Not in etcd, which has no such call.
        InvalidUsageRequest => InvalidArgument,
            "mainstay: usage needs a separator of one byte, a depth of at most 16, a share from 0.1 to 100 percent and a sample of at most a minute";
        InvalidTopRequest => InvalidArgument, "mainstay: top needs a depth of at most 16 and a sample of at most a minute";
        StampMissing => InvalidArgument, "mainstay: the request has no stamp";
        // Not in etcd, which has one store.
        InvalidStoreName => InvalidArgument,
            "mainstay: the name of a store has up to 128 lower-case letters, digits, dashes and dots, like a DNS name, and is not default";
        InvalidStoreClient => InvalidArgument,
            "mainstay: a store has up to 32 clients, each with a name of 1 to 256 bytes of text that is not root";
        StoreExists => AlreadyExists, "mainstay: a store with this name exists";
        StoreClientExists => AlreadyExists,
            "mainstay: a name cannot be the client of two stores, or a client of a store and a user of the default store";
        StoreNotFound => NotFound, "mainstay: store not found";
        TooManyStores => ResourceExhausted, "mainstay: a cluster has at most 2000 stores";
        StoresNeedAuth => FailedPrecondition,
            "mainstay: a cluster with stores needs authentication in its default store";
        StoreChanged => FailedPrecondition, "mainstay: the store was changed, restored or deleted in the meantime";
        StoreDeleted => Unavailable, "mainstay: the store was deleted or restored";
        StoreMemoryExceeded => ResourceExhausted,
            "mainstay: the keys, leases and users of the store exceed its memory; delete keys and compact";
        TooMuchWork => ResourceExhausted,
            "mainstay: the request visits more keys or values than its store allows; split it, or ask for more memory";
        TooManyCalls => ResourceExhausted, "mainstay: the store has too many open calls or watches on this member";
        TooManyStreams => Unavailable, "mainstay: the memory of this member allows no more streams";
        ListStalled => Unavailable, "mainstay: the client has stopped reading the response";
        PasswordTooCostly => InvalidArgument, "mainstay: the hash of the password costs more than a store may use";
        AlarmOfCluster => PermissionDenied, "mainstay: this alarm is of the cluster, and only its administrator can disarm it";
        NotInOtherStore => InvalidArgument, "mainstay: this call does not accept the header mainstay-store";
        RevisionMustRise => InvalidArgument, "mainstay: a backup that replaces a store cannot keep its revision";
        StandbyDiverged => FailedPrecondition, "mainstay: the events do not continue the history of the standby";
        OtherStore => FailedPrecondition, "mainstay: another store has this name now";
        StoreSwitching => FailedPrecondition, "mainstay: the store is in a switch; end that with `migrate switch`, `cancel` or `open`, or see `store delete --help`";
        InvalidStandbyState => InvalidArgument, "mainstay: the state of a standby needs a new version, and a phase that can follow its present one";
        NoRefill => FailedPrecondition, "mainstay: only a standby outside a switch can be filled anew, and the default store only without other stores";
        MemberTooOld => FailedPrecondition, "mainstay: a member needs a newer release";
        MemberSilent => FailedPrecondition, "mainstay: a member does not say which formats it knows";
        SwitchRefused => FailedPrecondition, "mainstay: the voters were not switched";
        SwitchNeedsConsent => FailedPrecondition,
            "mainstay: the cluster would have fewer voters; consent with `mainstay replica switch --accept-fewer-voters`";
        SwitchInterrupted => Unknown, "mainstay: the switch has stopped before its end";
        ReplicaIsVoter => FailedPrecondition, "mainstay: the member is a voter; only a switch turns it into a replica";
        DamagedBackup => InvalidArgument, "mainstay: the leases, users or alarms of the backup are damaged";
        NoSpaceForBackup => ResourceExhausted, "mainstay: the disk of this member has no space for the backup";
        // Not in etcd: a failure or a bug of this member. The log has the cause.
        Internal => Internal, WireError::Internal.text();
    }
}

impl Error {
    /// Whether the status is this error, with or without details.
    pub fn is(self, status: &Status) -> bool {
        let details = status.message().strip_prefix(self.text());
        details.is_some_and(|details| details.is_empty() || details.starts_with(" ("))
    }

    /// This error with a text that has its details.
    pub fn with_text(self, text: impl Into<String>) -> Status {
        wire_error::status(self.code(), self.own_code(), text)
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        error.with_text(error.text())
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.text())
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use mainstay_proto::error_code;

    use super::*;

    #[test]
    fn only_our_own_errors_carry_a_code() {
        for (error, code) in [
            (
                Error::BackupUnconfirmed,
                Some(error_code::BACKUP_UNCONFIRMED),
            ),
            (Error::MemberSilent, Some(error_code::MEMBER_SILENT)),
            (Error::MemberTooOld, Some(error_code::MEMBER_TOO_OLD)),
            (Error::StandbyDiverged, Some(error_code::STANDBY_DIVERGED)),
            (Error::StoreChanged, Some(error_code::STORE_CHANGED)),
            (
                Error::StoreMemoryExceeded,
                Some(error_code::STORE_MEMORY_EXCEEDED),
            ),
            (Error::StoreNotFound, Some(error_code::STORE_NOT_FOUND)),
            (Error::NoSpace, None),
        ] {
            let status = Status::from(error);
            let found = status.metadata().get(error_code::KEY);
            assert_eq!(found.map(|found| found.to_str().unwrap()), code);
        }
    }

    /// The texts and codes of etcd, written a second time so that a typing error in either table is
    /// found.
    const EXPECTED: &[(i32, &str)] = &[
        (3, "key is not provided"),
        (3, "key not found"),
        (3, "value is provided"),
        (3, "lease is provided"),
        (3, "too many operations in txn request"),
        (3, "duplicate key given in txn request"),
        (3, "invalid client api version"),
        (3, "invalid sort option"),
        (3, "given member URLs are invalid"),
        (3, "request is too large"),
        (3, "user name is empty"),
        (3, "role name is empty"),
        (3, "authentication failed, invalid user ID or password"),
        (3, "permission not given"),
        (3, "invalid auth management"),
        (3, "revision of auth store is old"),
        (3, "wrong downgrade target version format"),
        (3, "invalid downgrade target version"),
        (11, "mvcc: required revision has been compacted"),
        (11, "mvcc: required revision is a future revision"),
        (11, "too large lease TTL"),
        (8, "mvcc: database space exceeded"),
        (8, "too many requests"),
        (5, "requested lease not found"),
        (5, "member not found"),
        (9, "lease already exists"),
        (9, "member ID already exist"),
        (9, "Peer URLs already exists"),
        (
            // etcd sends Unknown, see `NotEnoughStarted`.
            2,
            "re-configuration failed due to not enough started members",
        ),
        (9, "can only promote a learner member"),
        (
            9,
            "can only promote a learner member which is in sync with leader",
        ),
        (9, "too many learner members in cluster"),
        (9, "root user does not exist"),
        (9, "root user does not have root role"),
        (9, "user name already exists"),
        (9, "user name not found"),
        (9, "role name already exists"),
        (9, "role name not found"),
        (9, "role is not granted to the user"),
        (9, "permission is not granted to the role"),
        (9, "authentication is not enabled"),
        (9, "not leader"),
        (9, "rpc not supported for learner"),
        (9, "bad leader transferee"),
        (9, "cluster version not found during downgrade"),
        (9, "cluster has a downgrade job in progress"),
        (7, "permission denied"),
        (16, "invalid auth token"),
        (14, "no leader"),
        (14, "leader changed"),
        (14, "server stopped"),
        (14, "request timed out"),
        (
            14,
            "request timed out, possibly due to previous leader failure",
        ),
        (14, "request timed out, possibly due to connection lost"),
        (
            14,
            "request timed out, waiting for the applied index took too long",
        ),
        (14, "unhealthy cluster"),
        (15, "corrupt cluster"),
        (1, "watch canceled"),
        (2, "request timed out, leader transfer took too long"),
        (2, "unknown method"),
    ];

    #[test]
    fn texts_and_codes_are_those_of_etcd() {
        for (code, text) in EXPECTED {
            let full_text = format!("etcdserver: {text}");
            let error = Error::ALL.iter().find(|error| error.text() == full_text);
            let error = error.unwrap_or_else(|| panic!("{full_text} is missing"));
            assert_eq!(error.code() as i32, *code, "{full_text}");
        }
    }

    #[test]
    fn context_errors_have_no_prefix() {
        assert_eq!(Error::DeadlineExceeded.text(), "context deadline exceeded");
        assert_eq!(Error::DeadlineExceeded.code() as i32, 4);
    }

    #[test]
    fn every_text_is_unique() {
        for (at, error) in Error::ALL.iter().enumerate() {
            assert!(
                Error::ALL[..at]
                    .iter()
                    .all(|other| other.text() != error.text()),
                "two errors have the text: {error}"
            );
        }
    }
}
