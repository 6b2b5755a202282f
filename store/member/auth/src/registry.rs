//! The replicated users and roles, and permission checks.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use mainstay_mvcc::{Error as StoreError, Store};
use mainstay_proto::authpb::{self, permission};
use prost::Message;

use crate::row::{self, State};
use crate::{Caller, Error, Interval, KeySet, ROOT};

/// The estimated memory of a user or role, in addition to its encoding.
const RECORD_OVERHEAD: u64 = 256;

/// The estimated memory of a permission in the key sets of one user, in addition to its keys.
const PERMISSION_OVERHEAD: u64 = 128;

/// The kind of access to keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// Users and roles. Cheap to clone, because the records are shared.
#[derive(Debug, Clone, Default)]
pub struct Registry {
    pub(crate) state: State,
    pub(crate) users: BTreeMap<String, Arc<User>>,
    pub(crate) roles: BTreeMap<String, Arc<authpb::Role>>,
}

/// A user with the combined permissions of its roles.
pub struct User {
    pub(crate) record: authpb::User,
    /// The auth revision at which the password was set.
    pub(crate) password_revision: u64,
    pub(crate) is_root: bool,
    pub(crate) read: KeySet,
    pub(crate) write: KeySet,
    /// An upper bound for the memory of the key sets, and for the work to build them.
    key_set_bytes: u64,
}

impl Registry {
    /// Loads the users and roles of a store that was just opened or installed.
    pub fn load(store: &Store) -> Result<Registry, StoreError> {
        let state = State::decode(store.meta(row::STATE)?.as_deref())?;
        let mut registry = Registry {
            state,
            ..Registry::default()
        };
        for (key, value) in store.meta_scan(row::ROLES)? {
            let role = row::role_of(&key, value)?;
            let name = row::name(&role.name)?;
            registry.roles.insert(name, Arc::new(role));
        }
        for (key, value) in store.meta_scan(row::USERS)? {
            let user = row::user_of(&key, value)?;
            let name = row::name(&user.name)?;
            let credentials_key = row::key(row::CREDENTIALS, &user.name);
            let password_revision =
                row::password_revision_of(&credentials_key, store.meta(&credentials_key)?)?;
            let user = registry.build_user(user, password_revision);
            registry.users.insert(name, Arc::new(user));
        }
        Ok(registry)
    }

    /// The estimated memory.
    pub(crate) fn bytes(&self) -> u64 {
        let users = self.users.values().map(|user| user.record.encoded_len());
        let roles = self.roles.values().map(|role| role.encoded_len());
        users
            .chain(roles)
            .map(|bytes| bytes as u64 + RECORD_OVERHEAD)
            .sum()
    }

    /// Each user has its own copy of the permissions of its roles. This is the estimated memory of all copies.
    pub fn key_set_bytes(&self) -> u64 {
        self.users.values().map(|user| user.key_set_bytes).sum()
    }

    /// What [`Registry::key_set_bytes`] gains if a user gets this role.
    pub fn bytes_of_holder(&self, role: &str) -> u64 {
        let permissions = self
            .roles
            .get(role)
            .into_iter()
            .flat_map(|role| &role.key_permission);
        permissions.map(key_set_bytes).sum()
    }

    /// What [`Registry::key_set_bytes`] gains if this role gets the permission.
    pub fn bytes_of_permission(&self, role: &str, permission: &authpb::Permission) -> u64 {
        let holds = |user: &&Arc<User>| user.record.roles.iter().any(|held| held == role);
        self.users.values().filter(holds).count() as u64 * key_set_bytes(permission)
    }

    pub fn password_hashes(&self) -> impl Iterator<Item = &[u8]> {
        self.users.values().map(|user| user.password_hash())
    }

    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.state.enabled
    }

    /// The auth revision. It grows with every change of users and roles.
    pub fn revision(&self) -> u64 {
        self.state.revision
    }

    /// Refuses a caller without credentials or with credentials from before a password change.
    pub fn check_authenticated(&self, caller: &Caller) -> Result<(), Error> {
        match caller {
            Caller::Unauthenticated if self.state.enabled => Err(Error::UserEmpty),
            _ => self.check_credentials(caller),
        }
    }

    /// Refuses credentials that are older than the user's password, or than the user itself.
    /// No member stores signed tokens, so a password change cannot delete them. Without this check,
    /// a stolen signed token would stay valid. After other changes of users and roles, credentials
    /// stay valid, except for access to keys ([`Registry::check_access`]).
    pub fn check_credentials(&self, caller: &Caller) -> Result<(), Error> {
        let Caller::User { name, revision } = caller else {
            return Ok(());
        };
        match self.users.get(name) {
            Some(user) if self.state.enabled && *revision < user.password_revision => {
                Err(Error::OldRevision)
            }
            _ => Ok(()),
        }
    }

    /// Refuses every caller without the role root.
    pub fn check_root(&self, caller: &Caller) -> Result<(), Error> {
        if !self.state.enabled || *caller == Caller::Member {
            return Ok(());
        }
        self.check_credentials(caller)?;
        let name = caller.name().filter(|name| !name.is_empty());
        let user = self.users.get(name.ok_or(Error::UserEmpty)?);
        match user.ok_or(Error::UserNotFound)?.is_root {
            true => Ok(()),
            false => Err(Error::Denied),
        }
    }

    /// Refuses a caller that does not have `access` to all keys of the range. Also refuses credentials that
    /// are older than the last change of users and roles.
    pub fn check_access(
        &self,
        caller: &Caller,
        access: Access,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Error> {
        if !self.state.enabled {
            return Ok(());
        }
        let (name, revision) = match caller {
            Caller::Member => return Ok(()),
            Caller::Unauthenticated => return Err(Error::UserEmpty),
            Caller::User { name, revision } => (name, *revision),
        };
        if revision < self.state.revision {
            return Err(Error::OldRevision);
        }
        let user = self.users.get(name).ok_or(Error::Denied)?;
        match user.may(access, key, range_end) {
            true => Ok(()),
            false => Err(Error::Denied),
        }
    }

    /// Whether the caller is the user with this name.
    pub fn is_self(&self, caller: &Caller, name: &str) -> bool {
        caller.name() == Some(name)
    }

    /// Whether the caller has the role.
    pub fn has_role(&self, caller: &Caller, role: &str) -> bool {
        let user = caller.name().and_then(|name| self.users.get(name));
        user.is_some_and(|user| user.record.roles.iter().any(|held| held == role))
    }

    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// Names of users, sorted.
    pub fn user_names(&self) -> Vec<String> {
        self.users.keys().cloned().collect()
    }

    /// Names of the users whose password hash begins with `hash_prefix`.
    pub fn user_names_by_hash(&self, hash_prefix: &[u8]) -> Vec<String> {
        let users = self.users.iter();
        users
            .filter(|(_, user)| user.record.password.starts_with(hash_prefix))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Names of roles, sorted.
    pub fn role_names(&self) -> Vec<String> {
        self.roles.keys().cloned().collect()
    }

    /// Permissions of a role. The role root, if it exists, has read and write permission for all
    /// keys.
    pub fn permissions(&self, role: &str) -> Result<Vec<authpb::Permission>, Error> {
        let found = self.roles.get(role).ok_or(Error::RoleNotFound)?;
        if role == ROOT {
            return Ok(vec![authpb::Permission {
                perm_type: permission::Type::Readwrite as i32,
                key: Bytes::new(),
                range_end: Bytes::from_static(b"\0"),
            }]);
        }
        Ok(found.key_permission.clone())
    }

    /// Creates a user from its record and the permissions of its current roles.
    pub(crate) fn build_user(&self, record: authpb::User, password_revision: u64) -> User {
        let roles = record.roles.iter();
        let permissions: Vec<&authpb::Permission> = roles
            .filter_map(|role| self.roles.get(role))
            .flat_map(|role| &role.key_permission)
            .collect();
        let intervals_with = |access: Access| {
            let granted = permissions
                .iter()
                .filter(|permission| grants(permission, access));
            granted
                .map(|permission| Interval::of(&permission.key, &permission.range_end))
                .collect()
        };
        User {
            is_root: record.roles.iter().any(|role| role == ROOT),
            read: intervals_with(Access::Read),
            write: intervals_with(Access::Write),
            key_set_bytes: permissions.iter().copied().map(key_set_bytes).sum(),
            password_revision,
            record,
        }
    }
}

fn key_set_bytes(permission: &authpb::Permission) -> u64 {
    let end_bytes = permission.range_end.len().max(permission.key.len() + 1);
    PERMISSION_OVERHEAD + 2 * (permission.key.len() + end_bytes) as u64
}

/// Whether the permission includes this access. An unknown type grants nothing.
fn grants(permission: &authpb::Permission, access: Access) -> bool {
    match permission::Type::try_from(permission.perm_type) {
        Ok(permission::Type::Readwrite) => true,
        Ok(permission::Type::Read) => access == Access::Read,
        Ok(permission::Type::Write) => access == Access::Write,
        Err(_) => false,
    }
}

impl User {
    fn may(&self, access: Access, key: &[u8], range_end: &[u8]) -> bool {
        let granted = match access {
            Access::Read => &self.read,
            Access::Write => &self.write,
        };
        self.is_root || granted.covers(key, range_end)
    }

    /// Names of the user's roles, sorted.
    pub fn roles(&self) -> &[String] {
        &self.record.roles
    }

    /// The hash of the password; empty for a user without a password.
    pub fn password_hash(&self) -> &[u8] {
        &self.record.password
    }

    /// Whether the user can log in only with a certificate.
    pub fn has_no_password(&self) -> bool {
        let options = self.record.options.as_ref();
        options.is_some_and(|options| options.no_password)
    }
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User")
            .field("name", &self.record.name)
            .field("roles", &self.record.roles)
            .finish_non_exhaustive()
    }
}
