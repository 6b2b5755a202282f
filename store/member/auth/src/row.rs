//! The rows of users and roles in the store. The registry, backup and restore use them.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use mainstay_mvcc::Error;
use mainstay_proto::authpb;
use prost::Message;

/// Key of the row with the encoded [`State`].
pub const STATE: &[u8] = b"auth/state";
/// Rows of users: this prefix, then the name. The value is the encoded [`authpb::User`].
pub const USERS: &[u8] = b"auth/user/";
/// Rows of roles: this prefix, then the name. The value is the encoded [`authpb::Role`].
pub const ROLES: &[u8] = b"auth/role/";

/// Rows of credentials: this prefix, then the name of the user. The value is the auth revision at
/// which the current password was set, 8 bytes, big-endian.
pub const CREDENTIALS: &[u8] = b"auth/credentials/";

/// The auth revision before the first change (as in etcd).
pub const FIRST_REVISION: u64 = 1;

/// First byte of the encoded state. Then come `enabled` (1 byte) and the revision (8 bytes, big-endian).
const VERSION: u8 = 1;

/// Whether authentication is enabled, and the auth revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct State {
    pub enabled: bool,
    /// Grows with every change of users and roles.
    pub revision: u64,
}

impl Default for State {
    fn default() -> State {
        State {
            enabled: false,
            revision: FIRST_REVISION,
        }
    }
}

impl State {
    pub fn encode(self) -> Bytes {
        let mut value = BytesMut::with_capacity(10);
        value.put_u8(VERSION);
        value.put_u8(u8::from(self.enabled));
        value.put_u64(self.revision);
        value.freeze()
    }

    /// `value` is `None` if the store has no state row yet. The result is then the default state.
    pub fn decode(value: Option<&[u8]>) -> Result<State, Error> {
        let Some(mut value) = value else {
            return Ok(State::default());
        };
        match (value.len(), value.try_get_u8(), value.try_get_u8()) {
            (10, Ok(VERSION), Ok(enabled @ (0 | 1))) => {
                let revision = value
                    .try_get_u64()
                    .map_err(|_| corrupt("the auth state is too short".to_owned()))?;
                let enabled = enabled == 1;
                Ok(State { enabled, revision })
            }
            _ => Err(corrupt("the auth state cannot be decoded".to_owned())),
        }
    }
}

/// Key and value of a user's row.
pub fn user(user: &authpb::User) -> (Bytes, Bytes) {
    (key(USERS, &user.name), user.encode_to_vec().into())
}

/// Key and value of a role's row.
pub fn role(role: &authpb::Role) -> (Bytes, Bytes) {
    (key(ROLES, &role.name), role.encode_to_vec().into())
}

/// Key of a row: prefix and name.
pub fn key(prefix: &[u8], name: &[u8]) -> Bytes {
    [prefix, name].concat().into()
}

/// Decodes a user's row. Fails if the name in the key differs from the name in the value.
pub fn user_of(key: &[u8], value: Bytes) -> Result<authpb::User, Error> {
    match authpb::User::decode(value) {
        Ok(user) if key.strip_prefix(USERS) == Some(&user.name) => Ok(user),
        _ => Err(unreadable("user", key)),
    }
}

/// Decodes a role's row. Fails if the name in the key differs from the name in the value.
pub fn role_of(key: &[u8], value: Bytes) -> Result<authpb::Role, Error> {
    match authpb::Role::decode(value) {
        Ok(role) if key.strip_prefix(ROLES) == Some(&role.name) => Ok(role),
        _ => Err(unreadable("role", key)),
    }
}

/// The value of a credentials row.
pub fn credentials(revision: u64) -> Bytes {
    Bytes::copy_from_slice(&revision.to_be_bytes())
}

/// Decodes a credentials row: the auth revision at which the password was set. Returns 0 if the row is missing. A user has
/// no such row if it was restored from a backup in etcd's format, or was added by a version of Mainstay that did not write
/// these rows.
pub fn password_revision_of(key: &[u8], value: Option<Bytes>) -> Result<u64, Error> {
    let Some(value) = value else { return Ok(0) };
    let value = <[u8; 8]>::try_from(&value[..]).map_err(|_| unreadable("credentials", key))?;
    Ok(u64::from_be_bytes(value))
}

/// Converts a name to a string. The API accepts only UTF-8 names.
pub(crate) fn name(bytes: &[u8]) -> Result<String, Error> {
    let text = std::str::from_utf8(bytes).map_err(|_| unreadable("name", bytes))?;
    Ok(text.to_owned())
}

fn unreadable(what: &str, key: &[u8]) -> Error {
    corrupt(format!(
        "{what} record {} cannot be read",
        key.escape_ascii()
    ))
}

fn corrupt(what: String) -> Error {
    Error::Corrupt { what }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_round_trip_and_invalid_ones_are_refused() {
        for enabled in [false, true] {
            let state = State {
                enabled,
                revision: u64::MAX - 1,
            };
            let value = state.encode();
            assert_eq!(State::decode(Some(&value)).unwrap(), state);
            for length in 0..value.len() {
                assert!(State::decode(Some(&value[..length])).is_err());
            }
            let mut invalid = value.to_vec();
            invalid[1] = 2;
            assert!(State::decode(Some(&invalid)).is_err());
        }
        assert_eq!(State::decode(None).unwrap(), State::default());
    }

    #[test]
    fn a_record_under_another_name_is_refused() {
        let root = authpb::User {
            name: "root".into(),
            ..Default::default()
        };
        let (key, value) = user(&root);
        assert_eq!(user_of(&key, value.clone()).unwrap(), root);
        assert!(user_of(b"auth/user/other", value.clone()).is_err());
        assert!(role_of(&key, value).is_err());
        assert!(name(&[0xff]).is_err());
        assert_eq!(password_revision_of(&key, Some(credentials(7))).unwrap(), 7);
        assert_eq!(password_revision_of(&key, None).unwrap(), 0);
        assert!(password_revision_of(&key, Some(Bytes::from_static(b"7"))).is_err());
    }
}
