//! The reasons why a member rejects a request about users and roles. Many of them share one gRPC code,
//! so this module compares the error text (`etcdserver/api/v3rpc/rpctypes` in etcd 3.7).

use crate::error::Error;

/// Generates the enum and its error texts from one table.
macro_rules! refusals {
    ($($(#[doc = $doc:literal])+ $name:ident = $($text:literal)|+,)+) => {
        /// Why a member rejected a request about users and roles. See [`Error::refusal`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Refusal {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Refusal {
            const ALL: &[(Refusal, &str)] = &[$($((Refusal::$name, $text)),+),+];
        }
    };
}

refusals! {
    /// A user with this name exists already.
    UserExists = "user name already exists",
    /// No user has this name.
    UserMissing = "user name not found",
    /// A role with this name exists already.
    RoleExists = "role name already exists",
    /// No role has this name.
    RoleMissing = "role name not found",
    /// The user does not have the role.
    RoleNotGranted = "role is not granted to the user",
    /// The role has no permission on exactly this range.
    PermissionNotGranted = "permission is not granted to the role",
    /// The name of a user or role is empty.
    NameEmpty = "name is empty",
    /// The user does not exist, or the password is wrong.
    WrongPassword = "authentication failed",
    /// The password is too long. etcd hashes passwords with bcrypt, which accepts up to 72 bytes.
    PasswordTooLong = "bcrypt: password length exceeds" | "mainstay: password is longer than",
    /// The user has no permission for this call.
    PermissionDenied = "permission denied",
    /// The call needs authentication, which is disabled.
    AuthNotEnabled = "authentication is not enabled",
    /// Authentication cannot be enabled: there is no user `root`.
    RootUserMissing = "root user does not exist",
    /// Authentication cannot be enabled: the user `root` does not have the role `root`.
    RootRoleMissing = "root user does not have root role",
    /// A permission for an empty range of keys, or a change that would remove the rights of `root`.
    InvalidManagement = "invalid auth management",
}

impl Error {
    /// The reason, if a member rejected a request about users, roles or passwords; otherwise `None`.
    pub fn refusal(&self) -> Option<Refusal> {
        let Error::Refused { message, .. } = self else {
            return None;
        };
        let refusals = Refusal::ALL.iter();
        let mut matches = refusals.filter(|(_, text)| message.contains(text));
        matches.next().map(|(refusal, _)| *refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(message: &str) -> Error {
        Error::Refused {
            call: "UserAdd",
            code: tonic::Code::FailedPrecondition,
            message: message.to_owned(),
        }
    }

    #[test]
    fn each_error_text_has_one_refusal() {
        for (refusal, text) in Refusal::ALL {
            let error = refused(&format!("etcdserver: {text}"));
            assert_eq!(error.refusal(), Some(*refusal), "{text}");
        }
    }

    #[test]
    fn other_errors_have_no_refusal() {
        let unknown = Error::OutcomeUnknown {
            call: "UserAdd",
            reason: "user name already exists".to_owned(),
        };
        assert_eq!(unknown.refusal(), None);
        assert_eq!(
            refused("etcdserver: mvcc: database space exceeded").refusal(),
            None
        );
    }
}
