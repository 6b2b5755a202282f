//! The Auth service: logins, and enabling or disabling authentication. The RPCs for users are in
//! `auth/users.rs`, those for roles in `auth/roles.rs`.
//!
//! Every change is a log entry, and apply decides whether it is allowed. Passwords are hashed before
//! the entry is proposed.

mod requests;
mod roles;
mod users;

use std::sync::Arc;

use bytes::Bytes;
use mainstay_apply::{ApplyError, Outcome, PermissionCheck};
use mainstay_auth::{Caller, Error as AuthError, Registry};
use mainstay_proto::entry::{self, command::Body};
use mainstay_proto::etcdserverpb::{
    AuthDisableRequest, AuthDisableResponse, AuthEnableRequest, AuthEnableResponse,
    AuthStatusRequest, AuthStatusResponse, AuthenticateResponse, ResponseHeader,
};
use mainstay_raft::{ReadError, Refusal, WriteError};
use tonic::Status;
use zeroize::Zeroizing;

use requests::AuthenticateRequest;
pub use roles::{
    role_add, role_delete, role_get, role_grant_permission, role_list, role_revoke_permission,
};
pub use users::{
    user_add, user_change_password, user_delete, user_get, user_grant_role, user_list,
    user_revoke_role,
};

use mainstay_logins::{self, NewToken, VerifiedPassword};

use super::kv::wrong_outcome;
use crate::context::Context;
use crate::error::Error;
use crate::header;
use crate::metadata::RequestMetadata;

/// The name of a user or a role is a key in a backup, which allows no longer ones.
const NAME_BYTES_MAX: usize = 32_768;

/// Proposes a change of users, roles or authentication itself, and returns the response header.
async fn propose_change(
    context: &Context,
    metadata: &RequestMetadata,
    body: Body,
) -> Result<Option<ResponseHeader>, Status> {
    let name_bytes = match &body {
        Body::UserAdd(user) => user.name.len(),
        Body::RoleAdd(role) => role.name.len(),
        _ => 0,
    };
    if name_bytes > NAME_BYTES_MAX {
        return Err(Error::NameTooLong.into());
    }
    let encoded_bytes = body.encoded_len();
    match context.propose(metadata, body, encoded_bytes).await? {
        Outcome::Auth { revision } => Ok(Some(header::at(&context.node, revision))),
        _ => Err(wrong_outcome("change of users or roles")),
    }
}

/// etcd proposes reads of users and roles, so without a leader they fail like its writes.
async fn read_barrier(context: &Context) -> Result<(), Status> {
    let translate = |error| match error {
        ReadError::Timeout if context.node.leader().is_none() => Error::DeadlineExceeded,
        other => Error::from(other),
    };
    context.admin_barrier_with(translate).await
}

/// Reads users and roles linearizably. Apply can publish a new registry at any time, so this function
/// identifies the caller and checks its permissions with the same registry that it returns.
async fn read_registry(
    context: &Context,
    metadata: &RequestMetadata,
    check_permission: impl FnOnce(&PermissionCheck<'_>) -> Result<(), AuthError>,
) -> Result<Arc<Registry>, Status> {
    read_barrier(context).await?;
    context.ensure_not_standby()?;
    let (caller, registry) = context
        .logins
        .identify_with_registry(&metadata.credentials, context.deadline())
        .await
        .map_err(Error::from)?;
    if registry.is_enabled() {
        let check = PermissionCheck {
            registry: &registry,
            caller: &caller,
            leases: &context.tenant.leases,
        };
        check_permission(&check).map_err(Error::from)?;
    }
    Ok(registry)
}

pub async fn enable(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: AuthEnableRequest,
) -> Result<AuthEnableResponse, Status> {
    let body = Body::AuthEnable(entry::AuthEnable {});
    let header = propose_change(&context, &metadata, body).await?;
    Ok(AuthEnableResponse { header })
}

pub async fn disable(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: AuthDisableRequest,
) -> Result<AuthDisableResponse, Status> {
    let body = Body::AuthDisable(entry::AuthDisable {});
    let header = propose_change(&context, &metadata, body).await?;
    Ok(AuthDisableResponse { header })
}

/// Needs no credentials. But a request with an invalid token is refused, as in etcd.
pub async fn status(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: AuthStatusRequest,
) -> Result<AuthStatusResponse, Status> {
    read_barrier(&context).await?;
    context.identify(&metadata).await?;
    let registry = context.tenant.auth.registry();
    Ok(AuthStatusResponse {
        header: Some(context.header()),
        enabled: registry.is_enabled(),
        auth_revision: registry.revision(),
    })
}

/// Logs a user in. A token or certificate of the client is ignored.
pub async fn authenticate(
    context: Arc<Context>,
    metadata: RequestMetadata,
    mut request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Status> {
    let password = mainstay_logins::take_password(&mut request.password);
    let name = request.name;
    context.admin_barrier().await?;
    loop {
        let verified = context
            .logins
            .verify(&name, &password, &metadata.credentials)
            .await
            .map_err(Error::from)?;
        if let Some(token) = context.logins.sign_token(&name, &verified).await {
            return Ok(AuthenticateResponse {
                header: Some(context.header()),
                token: token.map_err(Error::from)?.to_string(),
            });
        }
        // If users have changed since the password was verified, the loop verifies the password again.
        if let Some(response) = propose_token(&context, &name, verified).await? {
            return Ok(response);
        }
    }
}

/// Proposes an entry with the hash of a new token. Returns `None` if users have changed since the
/// password was verified.
async fn propose_token(
    context: &Context,
    name: &str,
    verified: VerifiedPassword,
) -> Result<Option<AuthenticateResponse>, Status> {
    let new_token = NewToken::new().map_err(Error::from)?;
    let body = Body::Authenticate(entry::Authenticate {
        name: name.to_owned(),
        token_hash: Bytes::copy_from_slice(&new_token.hash()),
        auth_revision: verified.auth_revision,
    });
    let proposal = context.node.propose_for(
        context.tenant.id,
        Caller::Unauthenticated,
        body,
        context.deadline(),
    );
    match proposal.await {
        Ok(Outcome::Authenticated { index, revision }) => Ok(Some(AuthenticateResponse {
            header: Some(header::at(&context.node, revision)),
            token: new_token.token(index),
        })),
        Ok(_) => Err(wrong_outcome("login")),
        Err(WriteError::NotApplied(Refusal::Apply(ApplyError::Auth(AuthError::OldRevision)))) => {
            Ok(None)
        }
        Err(error) => Err(Error::from(error).into()),
    }
}

/// Hashes a password for an entry.
async fn hash_password(context: &Context, password: Zeroizing<Vec<u8>>) -> Result<Bytes, Error> {
    Ok(context.logins.hash(password).await?)
}
