//! Users, roles and permissions, and the tokens of logged-in users. Users, roles and permissions are
//! replicated. Tokens are not.
//!
//! Only the crate `mainstay_apply` changes the [`Registry`]. Every member must get the same result, so the
//! changes use no clock, no random number and nothing outside the store. When a member receives a password, it
//! computes the hash before it proposes the entry. The entry of a login has the hash of the new token, not the
//! token. [`Tokens`] keeps the hashes of tokens in memory, with deadlines that are valid only on this member.
//! [`Auth`] is the handle that `mainstay_apply` and the API share.
//!
//! This crate has no access to clear-text passwords and does not know gRPC. The permissions that
//! each request needs are in `store/member/apply/src/command/authorize.rs`. Read `registry.rs` next, then
//! `interval.rs`.

mod auth;
mod caller;
mod change;
mod error;
mod interval;
mod losses;
mod registry;
pub mod row;
mod tokens;

pub use auth::{Auth, AuthUpdate, Options};
pub use caller::Caller;
pub use error::Error;
pub use interval::{Interval, KeySet};
pub use losses::Needs;
pub use registry::{Access, Registry, User};
pub use tokens::{Now, TOKENS_MAX, TokenHash, Tokens};

/// The name of the superuser, and of the role that permits everything.
pub const ROOT: &str = "root";
