//! Routes a gRPC request to the function that handles it.
//!
//! The request is looked up in the table of RPCs, counted, and passed through `grpc_request.rs` to
//! its handler. The most frequent handlers are awaited directly. The others are boxed: otherwise the
//! future of every request would be as large as that of the largest handler.

mod grpc_request;

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt;
use http::{
    Extensions, HeaderMap, HeaderName, HeaderValue, Method as HttpMethod, Request, Response,
    StatusCode, Version, header::CONTENT_TYPE,
};
use http_body_util::BodyExt;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status};

pub use grpc_request::{authenticate, header_bytes, waiting_call_bytes};

use mainstay_logins::credentials::Credentials;
use mainstay_wire::budget::ConnectionState;
use mainstay_wire::grpc::{self, Body, Encoding, IncomingBody};
use mainstay_wire::shorten::shorten;

use crate::context::{Context, STORE_HEADER};
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::outcome::CallWrites;
use crate::rights::{self, InStandby, Learner, Method, Rpc, RpcKind, Scope};
use crate::services::{
    archive, auth, cluster, downgrade, election, health, kv, lease, lock, maintenance, migration,
    reflection, replicas, snapshot, stores, usage, watch,
};
use grpc_request::GrpcRequest;

/// Whether a request is gRPC. As in etcd, only HTTP/2 requests count as gRPC. Otherwise a web page could
/// make gRPC calls: with DNS rebinding, it can send HTTP/1.1 requests with any content type to this member.
pub fn is_grpc<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_2
        && (grpc::resembles_grpc(request.headers()) || rights::find(request.uri().path()).is_some())
}

/// Answers a gRPC request of this connection.
pub async fn grpc<B: IncomingBody>(
    context: Arc<Context>,
    connection: Arc<ConnectionState>,
    request: Request<B>,
    writes: &CallWrites,
) -> Response<Body> {
    let headers = request.headers();
    if !grpc::is_valid_content_type(headers) {
        let content = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        let content = String::from_utf8_lossy(content.unwrap_or_default());
        let content = shorten(&content);
        let text = format!("invalid gRPC request content-type {content:?}");
        let status = Status::new(Code::InvalidArgument, text);
        return grpc::http_error(StatusCode::UNSUPPORTED_MEDIA_TYPE, &status);
    }
    let deadline = match grpc::timeout(headers) {
        Ok(timeout) => timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
        Err(status) => return grpc::http_error(StatusCode::BAD_REQUEST, &status),
    };
    if request.method() != HttpMethod::POST {
        let method = shorten(request.method().as_str());
        let text = format!("Received a HEADERS frame with :method {method:?} which should be POST");
        let status = Status::new(Code::Internal, text);
        return grpc::http_error(StatusCode::METHOD_NOT_ALLOWED, &status);
    }
    let path = request.uri().path();
    let Some(rpc) = rights::find(path) else {
        return grpc::error_response(&Status::new(
            Code::Unimplemented,
            rights::unknown_method_text(path),
        ));
    };
    let spans = context.spans.as_ref();
    let span = spans.and_then(|spans| spans.start(rpc, headers, request.extensions()));
    let call = context.calls.start(rpc.method as usize);
    let mut call = call.with_span(span).with_deadline(deadline);
    let encoding = match Encoding::from_headers(headers) {
        Ok(encoding) => encoding,
        Err(status) => {
            call.end_with(&status);
            let mut response = grpc::error_response(&status);
            let name = HeaderName::from_static("grpc-accept-encoding");
            response
                .headers_mut()
                .insert(name, grpc::ACCEPTED_ENCODINGS);
            return response;
        }
    };
    let mut context = context;
    if headers.contains_key(STORE_HEADER) {
        match Box::pin(context.visit(rpc, headers, request.extensions())).await {
            Ok(visit) => context = visit,
            Err(status) => {
                call.end_with(&status);
                return grpc::error_response(&status);
            }
        }
    } else if (rpc.standby == InStandby::Closed
        || (rpc.standby == InStandby::Host && !context.is_host()))
        && let Some(status) = context.refusal().map(Status::from)
    {
        // Before all other checks: the client may have a token of the source, and must try its next endpoint.
        call.end_with(&status);
        if rpc.method == Method::LeaseKeepAlive {
            Box::pin(wait_for_first_message(request.into_body())).await;
        }
        return grpc::error_response(&status);
    }
    let request = GrpcRequest {
        response_encoding: encoding.for_response(headers),
        context,
        connection,
        rpc,
        encoding,
        call,
        writes: writes.clone(),
        request,
    };
    // Pinned because the future is large, and would otherwise be stored twice: once for each branch
    // of the `match` below.
    let mut response = pin!(AssertUnwindSafe(route(request)).catch_unwind());
    let ended = match deadline {
        None => Ok(response.as_mut().await),
        Some(deadline) => timeout_at(deadline, response.as_mut()).await,
    };
    let error = match ended {
        Ok(Ok(response)) => return response,
        // Otherwise h2 would reset the stream with CANCEL, and etcd's client would repeat the call.
        Ok(Err(_panic)) => Error::Internal,
        Err(_elapsed) => Error::DeadlineExceeded,
    };
    grpc::error_response(&writes.answer(error.into()))
}

async fn wait_for_first_message(mut body: impl IncomingBody) {
    tokio::select! {
        _ = body.frame() => {}
        () = sleep(lease::FIRST_MESSAGE_TIME) => {}
    }
}

/// Checks whether a call is allowed, in the order of etcd: a learner refuses some RPCs, the client
/// version must be valid, and the header `hasleader` requires a leader.
fn admit(
    context: &Context,
    rpc: &Rpc,
    headers: &HeaderMap,
    extensions: &Extensions,
    writes: CallWrites,
) -> Result<RequestMetadata, Error> {
    if rpc.scope == Scope::Cluster && !context.tenant.is_default() {
        return Err(Error::PermissionDenied);
    }
    if rpc.learner == Learner::Refuses && context.node.is_ordinary_learner() {
        return Err(Error::NotSupportedForLearner);
    }
    let version = client_version(headers)?;
    context
        .metrics
        .clients
        .count(rpc.kind != RpcKind::Unary, version);
    let needs_leader = needs_leader(headers);
    if needs_leader && !context.node.has_leader_soon() {
        return Err(Error::NoLeader);
    }
    let credentials = Credentials::from_request(headers, extensions);
    Ok(RequestMetadata::new(needs_leader, credentials, writes))
}

/// Returns the header `client-api-version`, or `unknown`. The value must be UTF-8.
fn client_version(headers: &HeaderMap) -> Result<&str, Error> {
    match headers.get("client-api-version") {
        None => Ok("unknown"),
        Some(value) => {
            std::str::from_utf8(value.as_bytes()).map_err(|_| Error::InvalidClientApiVersion)
        }
    }
}

fn needs_leader(headers: &HeaderMap) -> bool {
    headers
        .get("hasleader")
        .is_some_and(|value| value.as_bytes() == b"true")
}

async fn route<B: IncomingBody>(request: GrpcRequest<B>) -> Response<Body> {
    match request.rpc.method {
        Method::Put => request.unary_large(kv::put).await,
        Method::Range => request.unary_encoded(kv::range).await,
        Method::Txn => request.unary_large(kv::txn).await,
        Method::Watch => Box::pin(request.stream(watch::watch)).await,
        Method::LeaseKeepAlive => Box::pin(request.stream(lease::keep_alive)).await,
        _ => Box::pin(route_infrequent(request)).await,
    }
}

async fn route_infrequent<B: IncomingBody>(request: GrpcRequest<B>) -> Response<Body> {
    match request.rpc.method {
        Method::RangeStream => request.stream(kv::range_stream).await,
        Method::DeleteRange => request.unary_encoded(kv::delete_range).await,
        Method::Compact => request.unary_with_metadata(kv::compact).await,
        Method::LeaseGrant => request.unary_with_metadata(lease::grant).await,
        Method::LeaseRevoke => request.unary_with_metadata(lease::revoke).await,
        Method::LeaseTimeToLive => request.unary_large(lease::time_to_live).await,
        Method::LeaseLeases => request.unary_large(lease::leases).await,
        Method::MemberAdd => request.unary_with_metadata(cluster::member_add).await,
        Method::MemberRemove => request.unary_with_metadata(cluster::member_remove).await,
        Method::MemberUpdate => request.unary_with_metadata(cluster::member_update).await,
        Method::MemberPromote => request.unary_with_metadata(cluster::member_promote).await,
        Method::MemberList => request.unary(cluster::member_list).await,
        Method::Alarm => request.unary_with_metadata(maintenance::alarm).await,
        Method::Status => request.unary_with_metadata(maintenance::status).await,
        Method::Downgrade => request.unary_with_metadata(downgrade::downgrade).await,
        Method::Defragment => request.unary(maintenance::defragment).await,
        Method::Hash => request.unary(maintenance::hash).await,
        Method::HashKv => request.unary(maintenance::hash_kv).await,
        Method::Snapshot => {
            let confirmation = snapshot::Confirmation::of(request.request.headers());
            let form = snapshot::form(request.request.headers());
            let handler = |context, messages, metadata| {
                snapshot::snapshot(context, messages, metadata, confirmation, form)
            };
            request.stream(handler).await
        }
        Method::MoveLeader => request.unary(maintenance::move_leader).await,
        Method::AuthEnable => request.unary_with_metadata(auth::enable).await,
        Method::AuthDisable => request.unary_with_metadata(auth::disable).await,
        Method::AuthStatus => request.unary_with_metadata(auth::status).await,
        Method::Authenticate => request.unary_with_metadata(auth::authenticate).await,
        Method::UserAdd => request.unary_with_metadata(auth::user_add).await,
        Method::UserGet => request.unary_of_users(auth::user_get).await,
        Method::UserList => request.unary_of_users(auth::user_list).await,
        Method::UserDelete => request.unary_with_metadata(auth::user_delete).await,
        Method::UserChangePassword => {
            request
                .unary_with_metadata(auth::user_change_password)
                .await
        }
        Method::UserGrantRole => request.unary_with_metadata(auth::user_grant_role).await,
        Method::UserRevokeRole => request.unary_with_metadata(auth::user_revoke_role).await,
        Method::RoleAdd => request.unary_with_metadata(auth::role_add).await,
        Method::RoleGet => request.unary_of_users(auth::role_get).await,
        Method::RoleList => request.unary_of_users(auth::role_list).await,
        Method::RoleDelete => request.unary_with_metadata(auth::role_delete).await,
        Method::RoleGrantPermission => {
            request
                .unary_with_metadata(auth::role_grant_permission)
                .await
        }
        Method::RoleRevokePermission => {
            request
                .unary_with_metadata(auth::role_revoke_permission)
                .await
        }
        Method::Lock => request.unary_with_metadata(lock::lock).await,
        Method::Unlock => request.unary_with_metadata(lock::unlock).await,
        Method::Campaign => request.unary_with_metadata(election::campaign).await,
        Method::Proclaim => request.unary_with_metadata(election::proclaim).await,
        Method::Leader => request.unary_large(election::leader).await,
        Method::Observe => request.stream(election::observe).await,
        Method::Resign => request.unary_with_metadata(election::resign).await,
        Method::Usage => request.unary(usage::usage).await,
        Method::Top => request.unary(crate::load::top).await,
        Method::StoreCreate => request.unary_with_metadata(stores::create).await,
        Method::StoreUpdate => request.unary_with_metadata(stores::update).await,
        Method::StoreDelete => request.unary_with_metadata(stores::delete).await,
        Method::StoreList => request.unary_with_metadata(stores::list).await,
        Method::StoreRestore => request.stream(stores::restore).await,
        Method::ReplicaAdd => request.unary_with_metadata(replicas::add).await,
        Method::ReplicaDeclare => request.unary_with_metadata(replicas::declare).await,
        Method::ReplicaList => request.unary(replicas::list).await,
        Method::ReplicaSwitch => request.unary(replicas::switch).await,
        Method::ReplicaForget => request.unary(replicas::forget).await,
        Method::ArchiveChanges => request.unary_encoded(archive::changes).await,
        Method::ArchiveExport => {
            let form = snapshot::form(request.request.headers());
            let handler =
                |context, messages, metadata| archive::export(context, messages, metadata, form);
            request.stream(handler).await
        }
        Method::ArchiveProve => request.unary(archive::prove).await,
        Method::MigrationDescribe => request.unary(migration::describe).await,
        Method::MigrationCheck => request.unary(migration::check).await,
        Method::MigrationSetStandby => request.unary_with_metadata(migration::set_standby).await,
        Method::MigrationReplay => request.unary_with_metadata(migration::replay).await,
        Method::MigrationExportClosed => request.stream(migration::export_closed).await,
        Method::HealthCheck => request.unary(health::check).await,
        Method::HealthWatch => request.stream(health::watch).await,
        Method::Reflection | Method::ReflectionAlpha => {
            let mut call = request.call;
            let response = reflection::respond(
                request.context.budget.owner,
                request.rpc.method,
                request.request,
            )
            .await;
            call.end(Code::Ok);
            response
        }
        // These methods never get here: `route` handles them itself.
        Method::Range | Method::Put | Method::Txn | Method::Watch | Method::LeaseKeepAlive => {
            Box::pin(route(request)).await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_version_must_be_utf8() {
        let mut headers = HeaderMap::new();
        assert_eq!(client_version(&headers), Ok("unknown"));
        headers.insert("client-api-version", HeaderValue::from_static("3.7"));
        assert_eq!(client_version(&headers), Ok("3.7"));
        let invalid = HeaderValue::from_bytes(b"3.\xff").unwrap();
        headers.insert("client-api-version", invalid);
        assert_eq!(
            client_version(&headers),
            Err(Error::InvalidClientApiVersion)
        );
    }

    #[test]
    fn hasleader_requires_the_value_true() {
        let mut headers = HeaderMap::new();
        assert!(!needs_leader(&headers));
        headers.insert("hasleader", HeaderValue::from_static("false"));
        assert!(!needs_leader(&headers));
        headers.insert("hasleader", HeaderValue::from_static("true"));
        assert!(needs_leader(&headers));
    }
}
