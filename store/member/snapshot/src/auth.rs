//! Users and roles in a backup.
//!
//! [`Auth`] has them as plain structs. It converts them from and to two formats: the rows of etcd's
//! buckets `auth`, `authUsers` and `authRoles`, and the rows of `store/member/auth`.

use bytes::Bytes;
use mainstay_auth::row::{self, FIRST_REVISION, State};
use mainstay_mvcc::{FrozenStore, Loader};
use mainstay_proto::authpb;
use prost::Message;

use crate::{Error, schema};

/// Prefixes of bcrypt hashes. etcd cannot verify other hashes.
const BCRYPT: [&[u8]; 4] = [b"$2a$", b"$2b$", b"$2x$", b"$2y$"];

#[derive(Debug, Clone, PartialEq)]
pub struct Auth {
    pub enabled: bool,
    pub revision: u64,
    pub users: Vec<authpb::User>,
    pub roles: Vec<authpb::Role>,
}

/// A row's key and value.
type Row = (Vec<u8>, Vec<u8>);

impl Default for Auth {
    fn default() -> Auth {
        Auth {
            enabled: false,
            revision: FIRST_REVISION,
            users: Vec::new(),
            roles: Vec::new(),
        }
    }
}

impl Auth {
    /// Reads users and roles from a store.
    pub fn from_store(store: &FrozenStore<'_>) -> Result<Auth, Error> {
        let State { enabled, revision } = State::decode(store.meta(row::STATE)?.as_deref())?;
        let users = store.meta_scan(row::USERS)?.into_iter();
        let users = users.map(|(key, value)| row::user_of(&key, value));
        let roles = store.meta_scan(row::ROLES)?.into_iter();
        let roles = roles.map(|(key, value)| row::role_of(&key, value));
        Ok(Auth {
            enabled,
            revision,
            users: users.collect::<Result<_, _>>()?,
            roles: roles.collect::<Result<_, _>>()?,
        })
    }

    /// Writes users and roles into a new store.
    pub fn into_store(self, loader: &mut Loader) -> Result<(), Error> {
        if self == Auth::default() {
            return Ok(());
        }
        let (enabled, revision) = (self.enabled, self.revision);
        let state = State { enabled, revision };
        loader.put_meta(row::STATE, &state.encode())?;
        for role in &self.roles {
            let (key, value) = row::role(role);
            loader.put_meta(&key, &value)?;
        }
        for user in &self.users {
            let (key, value) = row::user(user);
            loader.put_meta(&key, &value)?;
        }
        Ok(())
    }

    /// Names of the users whose password etcd cannot verify, because etcd supports only bcrypt.
    pub fn users_without_bcrypt_hash(&self) -> Vec<String> {
        let not_bcrypt = |user: &&authpb::User| {
            let bcrypt = BCRYPT
                .iter()
                .any(|prefix| user.password.starts_with(prefix));
            !user.password.is_empty() && !bcrypt
        };
        let names = self.users.iter().filter(not_bcrypt);
        names
            .map(|user| String::from_utf8_lossy(&user.name).into_owned())
            .collect()
    }

    /// Rows of the bucket `auth`. As in etcd, there is no row `authEnabled` if authentication is
    /// disabled.
    pub fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        if self.enabled {
            rows.push((schema::AUTH_ENABLED.to_vec(), vec![1]));
        }
        let revision = self.revision.to_be_bytes().to_vec();
        rows.push((schema::AUTH_REVISION.to_vec(), revision));
        rows
    }

    /// Rows of the bucket `authUsers`, sorted.
    pub fn user_rows(&self) -> Vec<Row> {
        let row = |user: &authpb::User| (user.name.to_vec(), user.encode_to_vec());
        sorted(self.users.iter().map(row))
    }

    /// Rows of the bucket `authRoles`, sorted.
    pub fn role_rows(&self) -> Vec<Row> {
        let row = |role: &authpb::Role| (role.name.to_vec(), role.encode_to_vec());
        sorted(self.roles.iter().map(row))
    }

    /// Reads a row of the bucket `auth`, `authUsers` or `authRoles`.
    pub(crate) fn read_row(
        &mut self,
        bucket: &[u8],
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Error> {
        let damaged = |error| {
            Error::damaged(format!(
                "a row of a user or role cannot be decoded: {error}"
            ))
        };
        match bucket {
            schema::AUTH_USERS => {
                let value = Bytes::copy_from_slice(value);
                let mut user = authpb::User::decode(value).map_err(damaged)?;
                check_name(key, &user.name)?;
                // Sorted for binary search, as in etcd.
                user.roles.sort_unstable();
                self.users.push(user);
            }
            schema::AUTH_ROLES => {
                let value = Bytes::copy_from_slice(value);
                let role = authpb::Role::decode(value).map_err(damaged)?;
                check_name(key, &role.name)?;
                self.roles.push(role);
            }
            _ if key == schema::AUTH_ENABLED => self.enabled = value == [1],
            _ if key == schema::AUTH_REVISION => {
                let revision = value.try_into().map(u64::from_be_bytes);
                self.revision =
                    revision.map_err(|_| Error::damaged("authRevision has the wrong length"))?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Checks that the key of a row equals the name in its value, and that the name is valid UTF-8.
fn check_name(key: &[u8], name: &[u8]) -> Result<(), Error> {
    match key == name && std::str::from_utf8(name).is_ok() {
        true => Ok(()),
        false => Err(Error::damaged(format!(
            "the name in a row of a user or role differs from its key {}",
            key.escape_ascii()
        ))),
    }
}

fn sorted(rows: impl Iterator<Item = Row>) -> Vec<Row> {
    let mut rows: Vec<Row> = rows.collect();
    rows.sort();
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip() {
        let auth = Auth {
            enabled: true,
            revision: 9,
            users: vec![authpb::User {
                name: "root".into(),
                password: "hash".into(),
                roles: vec!["root".into()],
                options: None,
            }],
            roles: vec![authpb::Role {
                name: "root".into(),
                key_permission: Vec::new(),
            }],
        };
        let mut decoded = Auth::default();
        for (bucket, rows) in [
            (schema::AUTH, auth.rows()),
            (schema::AUTH_USERS, auth.user_rows()),
            (schema::AUTH_ROLES, auth.role_rows()),
        ] {
            for (key, value) in rows {
                decoded.read_row(bucket, &key, &value).unwrap();
            }
        }
        assert_eq!(decoded, auth);
        assert!(decoded.read_row(schema::AUTH_USERS, b"x", &[0xff]).is_err());
        assert!(
            decoded
                .read_row(schema::AUTH, schema::AUTH_REVISION, b"1")
                .is_err()
        );
    }

    #[test]
    fn without_users_the_rows_equal_those_of_etcd() {
        let row = (b"authRevision".to_vec(), vec![0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(Auth::default().rows(), [row]);
        assert!(Auth::default().user_rows().is_empty());
    }
}
