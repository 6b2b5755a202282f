//! Changes of users and roles. A refused change has no effect.

use std::sync::Arc;

use mainstay_mvcc::Batch;
use mainstay_proto::authpb::{self, Permission};
use mainstay_proto::entry::{UserAdd, UserChangePassword};
use mainstay_proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};

use crate::{Error, ROOT, Registry, row};

impl Registry {
    /// Does nothing if authentication is already enabled. Never changes the auth revision (as in
    /// etcd).
    pub(crate) fn enable(&mut self, batch: &mut Batch<'_>) -> Result<(), Error> {
        if self.state.enabled {
            return Ok(());
        }
        let root = self.users.get(ROOT).ok_or(Error::RootUserMissing)?;
        if !root.record.roles.iter().any(|role| role == ROOT) {
            return Err(Error::RootRoleMissing);
        }
        self.state.enabled = true;
        self.put_state(batch);
        Ok(())
    }

    /// Returns false if authentication was already disabled.
    pub(crate) fn disable(&mut self, batch: &mut Batch<'_>) -> bool {
        let was_enabled = self.state.enabled;
        if was_enabled {
            self.state.enabled = false;
            self.increment_revision(batch);
        }
        was_enabled
    }

    pub(crate) fn add_user(
        &mut self,
        batch: &mut Batch<'_>,
        request: &UserAdd,
    ) -> Result<(), Error> {
        if request.name.is_empty() {
            return Err(Error::UserEmpty);
        }
        if self.users.contains_key(&request.name) {
            return Err(Error::UserExists);
        }
        let options = request.options.unwrap_or_default();
        let mut user = authpb::User {
            name: copied(request.name.as_bytes()),
            options: Some(options),
            ..Default::default()
        };
        if !options.no_password {
            user.password = copied(&request.password_hash);
        }
        self.increment_revision(batch);
        self.put_credentials(batch, user);
        Ok(())
    }

    pub(crate) fn change_password(
        &mut self,
        batch: &mut Batch<'_>,
        request: &UserChangePassword,
    ) -> Result<(), Error> {
        let user = self.users.get(&request.name).ok_or(Error::UserNotFound)?;
        let mut record = user.record.clone();
        record.password = match user.has_no_password() {
            true => bytes::Bytes::new(),
            false => copied(&request.password_hash),
        };
        self.increment_revision(batch);
        self.put_credentials(batch, record);
        Ok(())
    }

    pub(crate) fn delete_user(&mut self, batch: &mut Batch<'_>, name: &str) -> Result<(), Error> {
        if self.state.enabled && name == ROOT {
            return Err(Error::InvalidManagement);
        }
        self.users.remove(name).ok_or(Error::UserNotFound)?;
        batch.put_meta(row::key(row::USERS, name.as_bytes()), None);
        batch.put_meta(row::key(row::CREDENTIALS, name.as_bytes()), None);
        self.increment_revision(batch);
        Ok(())
    }

    /// The role `root` does not have to exist. Granting a role again succeeds without a new revision
    /// (as in etcd).
    pub(crate) fn grant_role(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthUserGrantRoleRequest,
    ) -> Result<(), Error> {
        let user = self.users.get(&request.user).ok_or(Error::UserNotFound)?;
        if request.role != ROOT && !self.roles.contains_key(&request.role) {
            return Err(Error::RoleNotFound);
        }
        let mut record = user.record.clone();
        let Err(at) = record.roles.binary_search(&request.role) else {
            return Ok(());
        };
        record.roles.insert(at, request.role.clone());
        self.put_user(batch, record);
        self.increment_revision(batch);
        Ok(())
    }

    pub(crate) fn revoke_role(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthUserRevokeRoleRequest,
    ) -> Result<(), Error> {
        if self.state.enabled && request.name == ROOT && request.role == ROOT {
            return Err(Error::InvalidManagement);
        }
        let user = self.users.get(&request.name).ok_or(Error::UserNotFound)?;
        let mut record = user.record.clone();
        record.roles.retain(|role| *role != request.role);
        if record.roles.len() == user.record.roles.len() {
            return Err(Error::RoleNotGranted);
        }
        self.put_user(batch, record);
        self.increment_revision(batch);
        Ok(())
    }

    pub(crate) fn add_role(&mut self, batch: &mut Batch<'_>, name: &str) -> Result<(), Error> {
        if name.is_empty() {
            return Err(Error::RoleEmpty);
        }
        if self.roles.contains_key(name) {
            return Err(Error::RoleExists);
        }
        let role = authpb::Role {
            name: copied(name.as_bytes()),
            ..Default::default()
        };
        self.put_role(batch, name, role);
        self.increment_revision(batch);
        Ok(())
    }

    /// Also revokes the role from every user.
    pub(crate) fn delete_role(&mut self, batch: &mut Batch<'_>, name: &str) -> Result<(), Error> {
        if self.state.enabled && name == ROOT {
            return Err(Error::InvalidManagement);
        }
        self.roles.remove(name).ok_or(Error::RoleNotFound)?;
        batch.put_meta(row::key(row::ROLES, name.as_bytes()), None);
        for mut record in self.holders(name) {
            record.roles.retain(|role| role != name);
            self.put_user(batch, record);
        }
        self.increment_revision(batch);
        Ok(())
    }

    /// If the role already has a permission for the same range, this replaces the type of that permission
    /// (read, write or both). The type is not validated (as in etcd); an unknown type grants nothing.
    pub(crate) fn grant_permission(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthRoleGrantPermissionRequest,
    ) -> Result<(), Error> {
        let requested = request.perm.as_ref().ok_or(Error::PermissionNotGiven)?;
        if !is_valid(requested) {
            return Err(Error::InvalidManagement);
        }
        let role = self.roles.get(&request.name).ok_or(Error::RoleNotFound)?;
        let mut role = authpb::Role::clone(role);
        let same_range =
            |existing: &&mut Permission| has_range(existing, &requested.key, &requested.range_end);
        match role.key_permission.iter_mut().find(same_range) {
            Some(existing) => existing.perm_type = requested.perm_type,
            None => {
                let sorts_before = |existing: &Permission| existing.key <= requested.key;
                let at = role.key_permission.partition_point(sorts_before);
                let permission = Permission {
                    perm_type: requested.perm_type,
                    key: copied(&requested.key),
                    range_end: copied(&requested.range_end),
                };
                role.key_permission.insert(at, permission);
            }
        }
        self.put_role(batch, &request.name, role);
        self.increment_revision(batch);
        Ok(())
    }

    pub(crate) fn revoke_permission(
        &mut self,
        batch: &mut Batch<'_>,
        request: &AuthRoleRevokePermissionRequest,
    ) -> Result<(), Error> {
        let old_role = self.roles.get(&request.role).ok_or(Error::RoleNotFound)?;
        let mut role = authpb::Role::clone(old_role);
        role.key_permission
            .retain(|permission| !has_range(permission, &request.key, &request.range_end));
        if role.key_permission.len() == old_role.key_permission.len() {
            return Err(Error::PermissionNotGranted);
        }
        self.put_role(batch, &request.role, role);
        self.increment_revision(batch);
        Ok(())
    }

    /// The records of all users with this role.
    fn holders(&self, role: &str) -> Vec<authpb::User> {
        let holds = |user: &&Arc<crate::User>| user.record.roles.iter().any(|held| held == role);
        let users = self.users.values().filter(holds);
        users.map(|user| user.record.clone()).collect()
    }

    /// Writes a new user, or a user with a new password. Call `increment_revision` first, so that all
    /// earlier credentials of the user become invalid.
    fn put_credentials(&mut self, batch: &mut Batch<'_>, record: authpb::User) {
        let password_revision = self.state.revision;
        let key = row::key(row::CREDENTIALS, &record.name);
        batch.put_meta(key, Some(row::credentials(password_revision)));
        self.put_user_with(batch, record, password_revision);
    }

    /// Writes a user without changing its password.
    fn put_user(&mut self, batch: &mut Batch<'_>, record: authpb::User) {
        let password_revision = self.password_revision_of(&record);
        self.put_user_with(batch, record, password_revision);
    }

    fn put_user_with(
        &mut self,
        batch: &mut Batch<'_>,
        record: authpb::User,
        password_revision: u64,
    ) {
        let (key, value) = row::user(&record);
        batch.put_meta(key, Some(value));
        let user = Arc::new(self.build_user(record, password_revision));
        self.users.insert(name_of(&user.record), user);
    }

    /// The auth revision at which the user's password was set.
    fn password_revision_of(&self, record: &authpb::User) -> u64 {
        self.users
            .get(&name_of(record))
            .map_or(0, |user| user.password_revision)
    }

    /// Writes the role and updates the permissions of its users.
    fn put_role(&mut self, batch: &mut Batch<'_>, name: &str, role: authpb::Role) {
        let (key, value) = row::role(&role);
        batch.put_meta(key, Some(value));
        self.roles.insert(name.to_owned(), Arc::new(role));
        for record in self.holders(name) {
            let password_revision = self.password_revision_of(&record);
            let user = Arc::new(self.build_user(record, password_revision));
            self.users.insert(name_of(&user.record), user);
        }
    }

    fn increment_revision(&mut self, batch: &mut Batch<'_>) {
        self.state.revision = self.state.revision.saturating_add(1);
        self.put_state(batch);
    }

    fn put_state(&self, batch: &mut Batch<'_>) {
        let key = bytes::Bytes::from_static(row::STATE);
        batch.put_meta(key, Some(self.state.encode()));
    }
}

/// Names come from string fields of requests, so they are valid UTF-8.
fn name_of(user: &authpb::User) -> String {
    String::from_utf8_lossy(&user.name).into_owned()
}

/// Copies the bytes, because a slice would keep the network buffer of the request in memory.
fn copied(bytes: &[u8]) -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(bytes)
}

fn has_range(permission: &Permission, key: &[u8], range_end: &[u8]) -> bool {
    permission.key == key && permission.range_end == range_end
}

/// A valid permission covers one key, a non-empty range, or all keys from a key on.
fn is_valid(permission: &Permission) -> bool {
    let (key, end) = (&permission.key, &permission.range_end);
    !key.is_empty() && (end.is_empty() || key < end || end.as_ref() == b"\0")
}
