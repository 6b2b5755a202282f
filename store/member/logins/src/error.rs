//! Why a client is not identified, or a password is not accepted.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// The replicated users and roles refuse the caller.
    Registry(mainstay_auth::Error),
    AuthNotEnabled,
    /// The user is unknown, or the password is wrong.
    AuthFailed,
    InvalidAuthToken,
    NoPasswordUser,
    PasswordTooLong,
    PasswordTooLongForBcrypt,
    PasswordTooCostly,
    /// The member has no key to sign tokens.
    VerifyOnly,
    /// Too many logins have failed, or are waiting.
    TooManyRequests,
    Stopped,
    /// The log has the cause.
    Internal,
}

impl From<mainstay_auth::Error> for Error {
    fn from(error: mainstay_auth::Error) -> Error {
        Error::Registry(error)
    }
}
