//! Reasons to refuse a request.

/// Errors for the client. For the same log entry, every member gets the same error. The API translates
/// the errors into etcd's codes and texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request has no credentials, or it adds a user without a name.
    #[error("user name is empty")]
    UserEmpty,
    #[error("role name is empty")]
    RoleEmpty,
    #[error("user already exists")]
    UserExists,
    #[error("user not found")]
    UserNotFound,
    #[error("role already exists")]
    RoleExists,
    #[error("role not found")]
    RoleNotFound,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("the request does not say which permission to grant")]
    PermissionNotGiven,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// The change would lock out root, or it grants a permission for an invalid range.
    #[error("invalid change of users or roles")]
    InvalidManagement,
    #[error("the user root does not exist")]
    RootUserMissing,
    #[error("the user root does not have the role root")]
    RootRoleMissing,
    #[error("authentication is not enabled")]
    NotEnabled,
    /// Wrong password or unknown user. The error does not reveal which.
    #[error("authentication failed")]
    Failed,
    /// The credentials were verified before the last change of users or roles.
    #[error("the credentials are older than the last change of users or roles")]
    OldRevision,
    #[error("permission denied")]
    Denied,
}
