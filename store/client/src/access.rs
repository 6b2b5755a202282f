//! Users, roles and permissions: etcd's Auth API.
//!
//! A role has permissions on ranges of keys, and a user has roles. The role `root` may do everything.
//! Permissions apply only after [`Access::enable`].
//!
//! ```no_run
#![doc = include_str!("../examples/access.rs")]
//! ```
//!
//! Reads are retried on other members. A change is sent once, like every write of [`Client`]. After
//! [`Error::OutcomeUnknown`], check the result with [`Access::user`] or [`Access::role`] before you
//! send the change again. Users without the role `root` may only read their own user and roles; other
//! calls fail with [`Refusal::PermissionDenied`].

mod permission;
mod refusal;

use std::future::Future;
use std::time::Duration;

use mainstay_proto::authpb::{Permission as Wire, UserAddOptions};
use mainstay_proto::etcdserverpb::auth_client::AuthClient;
use mainstay_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest, AuthenticateRequest,
};
use tonic::{Response, Status};

use crate::calls::{CallKind, MemberChannel};
use crate::client::Client;
use crate::error::Error;

pub use permission::{Permission, Rights};
pub use refusal::Refusal;

/// Reads and changes the users and roles of a cluster.
#[derive(Clone, Debug)]
pub struct Access {
    client: Client,
    within: Duration,
}

/// Whether authentication is enabled, and the revision of users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthStatus {
    pub enabled: bool,
    /// Increases with every change of a user, password, role or permission. If two responses have the
    /// same revision, users and roles have not changed between them.
    pub revision: u64,
}

impl Client {
    /// Manages users, roles and permissions. The client's namespace does not apply here: permissions
    /// use the full keys.
    pub fn access(&self) -> Access {
        Access {
            client: self.clone(),
            within: self.deadline(),
        }
    }
}

fn auth(channel: MemberChannel) -> AuthClient<MemberChannel> {
    AuthClient::new(channel)
}

impl Access {
    /// Sets the deadline of each call. The default is the client's deadline.
    #[must_use]
    pub fn within(mut self, deadline: Duration) -> Access {
        self.within = deadline;
        self
    }

    async fn call<R, A, F>(&self, call: &'static str, kind: CallKind, send: A) -> Result<R, Error>
    where
        A: Fn(MemberChannel) -> F,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        self.client
            .calls()
            .call(call, kind, self.within, send)
            .await
    }

    /// The client needs no user for this call, even while authentication is enabled.
    pub async fn status(&self) -> Result<AuthStatus, Error> {
        let send = |channel| async move { auth(channel).auth_status(AuthStatusRequest {}).await };
        let response = self.call("AuthStatus", CallKind::Read, send).await?;
        Ok(AuthStatus {
            enabled: response.enabled,
            revision: response.auth_revision,
        })
    }

    /// Enables authentication: from now on every call needs a user, except a login and [`Access::status`].
    ///
    /// # Errors
    /// [`Refusal::RootUserMissing`] and [`Refusal::RootRoleMissing`]: the user `root` must exist and have the
    /// role `root`, so that somebody can disable authentication again.
    pub async fn enable(&self) -> Result<(), Error> {
        let send = |channel| async move { auth(channel).auth_enable(AuthEnableRequest {}).await };
        self.call("AuthEnable", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// Disables authentication. Users and roles stay.
    pub async fn disable(&self) -> Result<(), Error> {
        let send = |channel| async move { auth(channel).auth_disable(AuthDisableRequest {}).await };
        self.call("AuthDisable", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// Adds a user with a password.
    ///
    /// # Errors
    /// [`Refusal::UserExists`], [`Refusal::NameEmpty`], and [`Refusal::PasswordTooLong`].
    pub async fn add_user(&self, name: &str, password: &str) -> Result<(), Error> {
        self.add(name, password, false).await
    }

    /// Adds a user that cannot log in with a password. It authenticates with a client certificate whose
    /// common name is the user's name. To give it a password, delete the user and add it again.
    ///
    /// # Errors
    /// [`Refusal::UserExists`], and [`Refusal::NameEmpty`].
    pub async fn add_user_without_password(&self, name: &str) -> Result<(), Error> {
        self.add(name, "", true).await
    }

    async fn add(&self, name: &str, password: &str, no_password: bool) -> Result<(), Error> {
        let request = AuthUserAddRequest {
            name: name.to_owned(),
            password: password.to_owned(),
            options: Some(UserAddOptions { no_password }),
            ..AuthUserAddRequest::default()
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).user_add(request).await }
        };
        self.call("UserAdd", CallKind::Write, send).await.map(drop)
    }

    /// Deletes a user. Its tokens become invalid.
    ///
    /// # Errors
    /// [`Refusal::UserMissing`]; [`Refusal::InvalidManagement`] for `root` while authentication is enabled.
    pub async fn delete_user(&self, name: &str) -> Result<(), Error> {
        let request = AuthUserDeleteRequest {
            name: name.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).user_delete(request).await }
        };
        self.call("UserDelete", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// The names of all users.
    pub async fn users(&self) -> Result<Vec<String>, Error> {
        let send = |channel| async move { auth(channel).user_list(AuthUserListRequest {}).await };
        let response = self.call("UserList", CallKind::Read, send).await?;
        Ok(response.users)
    }

    /// The roles of a user; `None` if the user does not exist.
    pub async fn user(&self, name: &str) -> Result<Option<Vec<String>>, Error> {
        let request = AuthUserGetRequest {
            name: name.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).user_get(request).await }
        };
        let response = self.call("UserGet", CallKind::Read, send).await;
        none_if(
            response.map(|response| response.roles),
            Refusal::UserMissing,
        )
    }

    /// Changes the password of a user. Its tokens become invalid. For a user that was added without a
    /// password this does nothing and returns no error.
    ///
    /// # Errors
    /// [`Refusal::UserMissing`], and [`Refusal::PasswordTooLong`].
    pub async fn change_password(&self, name: &str, password: &str) -> Result<(), Error> {
        let request = AuthUserChangePasswordRequest {
            name: name.to_owned(),
            password: password.to_owned(),
            ..AuthUserChangePasswordRequest::default()
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).user_change_password(request).await }
        };
        let response = self.call("UserChangePassword", CallKind::Write, send).await;
        response.map(drop)
    }

    /// Checks a password: logs in with it and discards the token. Returns false if the password is wrong, or if
    /// the user does not exist or has no password. Logins are slow on purpose (bcrypt), and members limit the
    /// number of failed logins.
    ///
    /// # Errors
    /// [`Refusal::AuthNotEnabled`]: members check no password while authentication is disabled.
    pub async fn verify_password(&self, name: &str, password: &str) -> Result<bool, Error> {
        let request = AuthenticateRequest {
            name: name.to_owned(),
            password: password.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).authenticate(request).await }
        };
        let response = self.call("Authenticate", CallKind::Read, send).await;
        none_if(response, Refusal::WrongPassword).map(|response| response.is_some())
    }

    /// Grants a role to a user. It is no error if the user has the role already.
    ///
    /// # Errors
    /// [`Refusal::UserMissing`] and [`Refusal::RoleMissing`].
    pub async fn grant_role(&self, user: &str, role: &str) -> Result<(), Error> {
        let request = AuthUserGrantRoleRequest {
            user: user.to_owned(),
            role: role.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).user_grant_role(request).await }
        };
        self.call("UserGrantRole", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// # Errors
    /// [`Refusal::UserMissing`] and [`Refusal::RoleNotGranted`].
    pub async fn revoke_role(&self, user: &str, role: &str) -> Result<(), Error> {
        let request = AuthUserRevokeRoleRequest {
            name: user.to_owned(),
            role: role.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).user_revoke_role(request).await }
        };
        self.call("UserRevokeRole", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// Adds a role without permissions.
    ///
    /// # Errors
    /// [`Refusal::RoleExists`], and [`Refusal::NameEmpty`].
    pub async fn add_role(&self, name: &str) -> Result<(), Error> {
        let request = AuthRoleAddRequest {
            name: name.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).role_add(request).await }
        };
        self.call("RoleAdd", CallKind::Write, send).await.map(drop)
    }

    /// Deletes a role and revokes it from all users.
    ///
    /// # Errors
    /// [`Refusal::RoleMissing`]; [`Refusal::InvalidManagement`] for `root` while authentication is enabled.
    pub async fn delete_role(&self, name: &str) -> Result<(), Error> {
        let request = AuthRoleDeleteRequest {
            role: name.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).role_delete(request).await }
        };
        self.call("RoleDelete", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// The names of all roles.
    pub async fn roles(&self) -> Result<Vec<String>, Error> {
        let send = |channel| async move { auth(channel).role_list(AuthRoleListRequest {}).await };
        let response = self.call("RoleList", CallKind::Read, send).await?;
        Ok(response.roles)
    }

    /// The permissions of a role; `None` if the role does not exist.
    pub async fn role(&self, name: &str) -> Result<Option<Vec<Permission>>, Error> {
        let request = AuthRoleGetRequest {
            role: name.to_owned(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).role_get(request).await }
        };
        let response = self.call("RoleGet", CallKind::Read, send).await;
        let Some(response) = none_if(response, Refusal::RoleMissing)? else {
            return Ok(None);
        };
        let permissions = response.perm.into_iter().map(Permission::of);
        permissions.collect::<Result<_, _>>().map(Some)
    }

    /// Grants a permission to a role. If the role already has a permission on exactly the same range, the new
    /// one replaces it.
    ///
    /// # Errors
    /// [`Refusal::RoleMissing`]; [`Refusal::InvalidManagement`] if the range is empty.
    pub async fn grant_permission(&self, role: &str, permission: Permission) -> Result<(), Error> {
        let request = AuthRoleGrantPermissionRequest {
            name: role.to_owned(),
            perm: Some(Wire::from(permission)),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).role_grant_permission(request).await }
        };
        let response = self
            .call("RoleGrantPermission", CallKind::Write, send)
            .await;
        response.map(drop)
    }

    /// Revokes the permission of a role on exactly the range of `permission`. `permission.rights` is ignored.
    ///
    /// # Errors
    /// [`Refusal::RoleMissing`] and [`Refusal::PermissionNotGranted`].
    pub async fn revoke_permission(
        &self,
        role: &str,
        permission: &Permission,
    ) -> Result<(), Error> {
        let request = AuthRoleRevokePermissionRequest {
            role: role.to_owned(),
            key: permission.key.clone(),
            range_end: permission.end.clone(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { auth(channel).role_revoke_permission(request).await }
        };
        let response = self
            .call("RoleRevokePermission", CallKind::Write, send)
            .await;
        response.map(drop)
    }
}

/// Returns `None` if the call failed with the given refusal.
fn none_if<R>(response: Result<R, Error>, refusal: Refusal) -> Result<Option<R>, Error> {
    match response {
        Err(error) if error.refusal() == Some(refusal) => Ok(None),
        response => response.map(Some),
    }
}
