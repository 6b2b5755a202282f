//! The RPCs for roles and their permissions.

use std::sync::Arc;

use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleAddResponse, AuthRoleDeleteRequest, AuthRoleDeleteResponse,
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleGrantPermissionRequest,
    AuthRoleGrantPermissionResponse, AuthRoleListRequest, AuthRoleListResponse,
    AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse,
};
use tonic::Status;

use super::{propose_change, read_registry};
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;

pub async fn role_add(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthRoleAddRequest,
) -> Result<AuthRoleAddResponse, Status> {
    let header = propose_change(&context, &metadata, Body::RoleAdd(request)).await?;
    Ok(AuthRoleAddResponse { header })
}

pub async fn role_delete(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthRoleDeleteRequest,
) -> Result<AuthRoleDeleteResponse, Status> {
    let header = propose_change(&context, &metadata, Body::RoleDelete(request)).await?;
    Ok(AuthRoleDeleteResponse { header })
}

pub async fn role_grant_permission(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthRoleGrantPermissionRequest,
) -> Result<AuthRoleGrantPermissionResponse, Status> {
    let header = propose_change(&context, &metadata, Body::RoleGrantPermission(request)).await?;
    Ok(AuthRoleGrantPermissionResponse { header })
}

pub async fn role_revoke_permission(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthRoleRevokePermissionRequest,
) -> Result<AuthRoleRevokePermissionResponse, Status> {
    let header = propose_change(&context, &metadata, Body::RoleRevokePermission(request)).await?;
    Ok(AuthRoleRevokePermissionResponse { header })
}

/// Root can read every role. Other users can read only their own roles.
pub async fn role_get(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AuthRoleGetRequest,
) -> Result<AuthRoleGetResponse, Status> {
    let registry = read_registry(&context, &metadata, |check| {
        check.root().or_else(|refusal| {
            let has_role = check.registry.has_role(check.caller, &request.role);
            has_role.then_some(()).ok_or(refusal)
        })
    })
    .await?;
    let perm = registry.permissions(&request.role).map_err(Error::from)?;
    Ok(AuthRoleGetResponse {
        header: Some(context.header()),
        perm,
    })
}

pub async fn role_list(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: AuthRoleListRequest,
) -> Result<AuthRoleListResponse, Status> {
    let registry = read_registry(&context, &metadata, |check| check.root()).await?;
    Ok(AuthRoleListResponse {
        header: Some(context.header()),
        roles: registry.role_names(),
    })
}
