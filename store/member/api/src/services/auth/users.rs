//! The RPCs for users and their roles.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use mainstay_proto::entry::{UserAdd, UserChangePassword, command::Body};
use mainstay_proto::etcdserverpb::{
    AuthUserAddResponse, AuthUserChangePasswordResponse, AuthUserDeleteRequest,
    AuthUserDeleteResponse, AuthUserGetRequest, AuthUserGetResponse, AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse, AuthUserListRequest, AuthUserListResponse,
    AuthUserRevokeRoleRequest, AuthUserRevokeRoleResponse,
};
use tonic::Status;

use super::requests::{AuthUserAddRequest, AuthUserChangePasswordRequest};
use super::{hash_password, propose_change, read_registry};
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;

/// An empty password is valid. With the option `no_password`, the user gets no password at all.
pub async fn user_add(
    context: Arc<Context>,
    metadata: RequestMetadata,
    mut request: AuthUserAddRequest,
) -> Result<AuthUserAddResponse, Status> {
    let password = mainstay_logins::take_password(&mut request.password);
    let no_password = request.options.is_some_and(|options| options.no_password);
    let password_hash = match no_password {
        true => Bytes::new(),
        false => hash_password(&context, password).await?,
    };
    let body = Body::UserAdd(UserAdd {
        name: request.name,
        password_hash,
        options: request.options,
    });
    let header = propose_change(&context, &metadata, body).await?;
    Ok(AuthUserAddResponse { header })
}

/// A request without a password can contain a hash instead, but only special tools send one. As in
/// etcd, if a request has no password and no hash, the user can no longer log in with a password.
pub async fn user_change_password(
    context: Arc<Context>,
    metadata: RequestMetadata,
    mut request: AuthUserChangePasswordRequest,
) -> Result<AuthUserChangePasswordResponse, Status> {
    let password = mainstay_logins::take_password(&mut request.password);
    let password_hash = match password.is_empty() {
        true => {
            let decoded = STANDARD.decode(&request.hashed_password);
            decoded.map_err(|_| Error::NoPasswordUser)?.into()
        }
        false => match context.permit(&metadata, |check| check.root()).await {
            Ok(_) => context
                .logins
                .hash_for(&request.name, password)
                .await
                .map_err(Error::from)?,
            // Apply refuses the change, with etcd's error.
            Err(_) => hash_password(&context, password).await?,
        },
    };
    context
        .logins
        .check_cost(&password_hash)
        .map_err(Error::from)?;
    let body = Body::UserChangePassword(UserChangePassword {
        name: request.name,
        password_hash,
    });
    let header = propose_change(&context, &metadata, body).await?;
    Ok(AuthUserChangePasswordResponse { header })
}

pub async fn user_delete(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthUserDeleteRequest,
) -> Result<AuthUserDeleteResponse, Status> {
    let header = propose_change(&context, &metadata, Body::UserDelete(request)).await?;
    Ok(AuthUserDeleteResponse { header })
}

pub async fn user_grant_role(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthUserGrantRoleRequest,
) -> Result<AuthUserGrantRoleResponse, Status> {
    let header = propose_change(&context, &metadata, Body::UserGrantRole(request)).await?;
    Ok(AuthUserGrantRoleResponse { header })
}

pub async fn user_revoke_role(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthUserRevokeRoleRequest,
) -> Result<AuthUserRevokeRoleResponse, Status> {
    let header = propose_change(&context, &metadata, Body::UserRevokeRole(request)).await?;
    Ok(AuthUserRevokeRoleResponse { header })
}

/// Root can read every user. Other users can read only themselves.
pub async fn user_get(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthUserGetRequest,
) -> Result<AuthUserGetResponse, Status> {
    let registry = read_registry(&context, &metadata, |check| {
        check.root().or_else(|refusal| {
            let is_self = check.registry.is_self(check.caller, &request.name);
            is_self.then_some(()).ok_or(refusal)
        })
    })
    .await?;
    let user = registry.user(&request.name).ok_or(Error::UserNotFound)?;
    Ok(AuthUserGetResponse {
        header: Some(context.header()),
        roles: user.roles().to_vec(),
    })
}

pub async fn user_list(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: AuthUserListRequest,
) -> Result<AuthUserListResponse, Status> {
    let registry = read_registry(&context, &metadata, |check| check.root()).await?;
    Ok(AuthUserListResponse {
        header: Some(context.header()),
        users: registry.user_names(),
    })
}
