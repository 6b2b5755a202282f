//! The caller of a request.

/// The caller, as verified by the member that received the request.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Caller {
    /// A client without credentials.
    #[default]
    Unauthenticated,
    User {
        /// Empty for a client certificate without a common name.
        name: String,
        /// The auth revision at which the credentials were verified. For a signed token, it is the auth
        /// revision that the token contains.
        revision: u64,
    },
    /// The member itself, for example when it revokes an expired lease, starts an automatic compaction
    /// or publishes its name.
    Member,
}

impl Caller {
    /// The user name; `None` if the caller is not a user.
    pub fn name(&self) -> Option<&str> {
        match self {
            Caller::User { name, .. } => Some(name),
            Caller::Unauthenticated | Caller::Member => None,
        }
    }
}
