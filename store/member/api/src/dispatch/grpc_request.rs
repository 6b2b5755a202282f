//! Decodes a gRPC request, checks its client, calls the handler, and sends the response.
//!
//! A short request that arrives complete is decoded immediately, and its handler checks the
//! permissions. For any other request, the headers are checked first. An unauthenticated client may
//! use only little memory. So the server reads at most a short message before it checks the credentials.

use std::future::Future;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use http::{Extensions, HeaderMap, Request, Response};
use mainstay_admission::limits::WAITING_CALL_BYTES;
use mainstay_auth::Caller;
use mainstay_logins::credentials::Credentials;
use mainstay_proto::admin::ReplayRequest;
use mainstay_wire::budget::{ClientClass, ConnectionState, names};
use mainstay_wire::grpc::{
    self, Body, Call, Encoding, IncomingBody, MessageReader, MessageStream, Piece, Reply,
    RequestLimits, RequestSize,
};
use mainstay_wire::limits::{HEADER_BYTES, UNAUTHENTICATED_MESSAGE_BYTES};
use prost::Message;
use tonic::{Code, Status};

use super::admit;
use crate::check::CountMode;
use crate::context::{Context, OpenCall, Reserved};
use crate::error::Error;
use crate::load::OpenStream;
use crate::metadata::RequestMetadata;
use crate::outcome::CallWrites;
use crate::request_log::{LoggedRequest, UnaryCall, log_refusal};
use crate::rights::{Method, Right, Rpc, RpcKind};
use crate::services::{auth_monitor::AuthMonitor, large_response, watch};

pub struct GrpcRequest<B> {
    pub context: Arc<Context>,
    pub connection: Arc<ConnectionState>,
    pub rpc: &'static Rpc,
    /// Compression of the request.
    pub encoding: Encoding,
    /// Compression of the response.
    pub response_encoding: Encoding,
    pub call: Call,
    pub writes: CallWrites,
    pub request: Request<B>,
}

async fn admit_and_authorize(
    context: &Context,
    rpc: &'static Rpc,
    parts: &http::request::Parts,
    request_bytes: usize,
    writes: &CallWrites,
) -> Result<(RequestMetadata, OpenCall), Status> {
    let metadata = admit(
        context,
        rpc,
        &parts.headers,
        &parts.extensions,
        writes.clone(),
    )?;
    if rpc.kind != RpcKind::Unary {
        Box::pin(context.wait_for_room()).await;
    }
    let open_call = context.open_call(rpc, || {
        waiting_call_bytes(&parts.headers) + request_bytes.min(UNAUTHENTICATED_MESSAGE_BYTES)
    })?;
    // A store at its limit must keep its leases, and be able to free space.
    match rpc.method {
        Method::LeaseKeepAlive | Method::Compact => {}
        Method::Watch => Box::pin(context.wait_for_watch_rate()).await,
        _ => context.wait_for_rate(request_bytes).await?,
    }
    if context.logins.registry().is_enabled() {
        // Boxed. Otherwise the future of every request would be larger, even while authentication is off.
        Box::pin(authorize_by_method(context, rpc, &metadata)).await?;
    }
    Ok((metadata, open_call))
}

/// While authentication is off, a connection counts as authenticated from its first RPC that would need
/// credentials. The RPC does not have to succeed. Otherwise a connection that only writes would stay
/// unauthenticated while the cluster has no quorum, because all its writes fail. The server reads unauthenticated
/// connections slowly, so the client would get its errors too late.
fn mark_if_auth_is_off(context: &Context, rpc: &Rpc, connection: &ConnectionState) {
    if !connection.is_authenticated()
        && !context.logins.registry().is_enabled()
        && rpc.right != Right::Public
    {
        connection.mark_authenticated();
    }
}

/// Marks the connection as authenticated after a success, unless anybody could have made that call.
fn mark_if_proven(
    context: &Context,
    rpc: &Rpc,
    parts: &http::request::Parts,
    connection: &ConnectionState,
) {
    let is_stranger = || {
        context.has_only_strange_certificate(&Credentials::from_request(
            &parts.headers,
            &parts.extensions,
        ))
    };
    if !connection.is_authenticated() && rpc.right != Right::Public && !is_stranger() {
        connection.mark_authenticated();
    }
}

/// Checks the permissions that depend on the method only.
async fn authorize_by_method(
    context: &Context,
    rpc: &Rpc,
    metadata: &RequestMetadata,
) -> Result<(), Status> {
    // The permit is not needed here. A handler that returns keys, users or roles gets its own permit.
    let _ = match rpc.right {
        Right::Token => {
            context
                .permit(metadata, |check| check.authenticated())
                .await?
        }
        Right::Root => context.permit(metadata, |check| check.root()).await?,
        Right::Public | Right::Keys | Right::LeaseKeys | Right::RootOrOwn => return Ok(()),
    };
    Ok(())
}

/// Fails if neither the headers nor the connection identify a user. Always succeeds while
/// authentication is off.
pub async fn authenticate(
    context: &Context,
    headers: &HeaderMap,
    extensions: &Extensions,
) -> Result<(), Error> {
    if !context.logins.registry().is_enabled() {
        return Ok(());
    }
    let credentials = Credentials::from_request(headers, extensions);
    let deadline = context.deadline();
    match context.logins.identify(&credentials, deadline).await? {
        Caller::User { name, .. } if !name.is_empty() && context.is_stranger(&name) => {
            Err(Error::PermissionDenied)
        }
        Caller::User { name, .. } if !name.is_empty() => Ok(()),
        _ => Err(Error::UserEmpty),
    }
}

/// The memory that headers use.
pub fn header_bytes(headers: &HeaderMap) -> usize {
    let text_lengths = headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len());
    headers.len() * HEADER_BYTES + text_lengths.sum::<usize>()
}

/// The memory that a call uses while it waits for its client.
pub fn waiting_call_bytes(headers: &HeaderMap) -> usize {
    WAITING_CALL_BYTES + header_bytes(headers)
}

/// Counts the memory of a request that is incomplete or long. Authenticates its client before more
/// than a short message is read.
async fn check_incomplete<B: IncomingBody>(
    context: &Context,
    connection: &ConnectionState,
    rpc: &Rpc,
    parts: &http::request::Parts,
    messages: &mut MessageReader<B>,
) -> Result<(), Status> {
    let bytes = waiting_call_bytes(&parts.headers);
    if !context.logins.registry().is_enabled() {
        return messages.count_waiting_call(ClientClass::Authenticated, bytes);
    }
    let reserved = messages.count_waiting_call(ClientClass::Unauthenticated, bytes);
    if rpc.right == Right::Public {
        return reserved;
    }
    // On an authenticated connection, the credentials are probably valid. Check them now, so that the small limits for
    // unauthenticated clients cannot refuse the request.
    let (headers, extensions) = (&parts.headers, &parts.extensions);
    if connection.is_authenticated() && authenticate(context, headers, extensions).await.is_ok() {
        return messages.mark_authenticated();
    }
    if reserved.is_err() || messages.first_size().await? == RequestSize::Long {
        if let Err(error) = authenticate(context, headers, extensions).await {
            messages.count_refusal(names::UNAUTHENTICATED_MESSAGE);
            return Err(error.into());
        }
        messages.mark_authenticated()?;
    }
    Ok(())
}

/// Reads a request that is incomplete or long. If it gets a grant, `context` gets it too.
async fn read_in_turn<Q: Message + Default, B: IncomingBody>(
    context: &mut Arc<Context>,
    connection: &ConnectionState,
    rpc: &Rpc,
    parts: &http::request::Parts,
    messages: &mut MessageReader<B>,
) -> Result<Q, Status> {
    check_incomplete(context, connection, rpc, parts, messages).await?;
    if let Some(of_gateway) = context.response_limits.request.clone() {
        messages.memory().share_grant(of_gateway);
        return messages.single().await;
    }
    context.limit_uploads();
    let message = messages.single_in_turn().await?;
    if let Some(grant) = messages.memory().grant() {
        *context = context.with_request(grant.clone());
    }
    Ok(message)
}

impl<B: IncomingBody> GrpcRequest<B> {
    fn request_limits(&self) -> RequestLimits {
        let limits = &self.context.limits;
        let count_mode = match self.rpc.method {
            Method::Txn => CountMode::TxnOperations(limits.txn_ops),
            _ => CountMode::Fields,
        };
        let has_standby = || {
            self.context
                .applied_state
                .tenants()
                .all()
                .any(|tenant| tenant.is_standby())
        };
        let bytes_max = match self.rpc.method {
            Method::MigrationReplay if self.context.tenant.is_default() && has_standby() => {
                ReplayRequest::BYTES_MAX
            }
            _ => limits.message_bytes(),
        };
        RequestLimits::new(self.connection.clone(), bytes_max, count_mode.counter())
    }

    /// Handles a unary call. The handler does not check permissions: the entry in `rights.rs` is
    /// the only check.
    pub async fn unary<Q, A, F, H>(self, handler: H) -> Response<Body>
    where
        Q: Message + Default,
        A: Message,
        F: Future<Output = Result<A, Status>>,
        H: FnOnce(Arc<Context>, Q) -> F,
    {
        self.unary_with_metadata(|context, _, request| handler(context, request))
            .await
    }

    /// Handles a unary call whose handler checks the permissions.
    pub async fn unary_with_metadata<Q, A, F, H>(self, handler: H) -> Response<Body>
    where
        Q: Message + Default,
        A: Message,
        F: Future<Output = Result<A, Status>>,
        H: FnOnce(Arc<Context>, RequestMetadata, Q) -> F,
    {
        self.unary_encoded(|context, metadata, request, encoding| {
            let response = handler(context, metadata, request);
            async move { grpc::encode(&response.await?, encoding) }
        })
        .await
    }

    /// Handles a unary call whose response can be large.
    pub async fn unary_large<Q, A, F, H>(self, handler: H) -> Response<Body>
    where
        Q: Message + Default,
        A: large_response::LargeResponse,
        F: Future<Output = Result<Reserved<A>, Status>>,
        H: FnOnce(Arc<Context>, RequestMetadata, Q) -> F,
    {
        self.unary_encoded(|context, metadata, request, encoding| async move {
            let response = handler(context.clone(), metadata, request).await?;
            large_response::encode(&context, response, encoding).await
        })
        .await
    }

    /// Handles a unary call whose response can have all users or roles.
    pub async fn unary_of_users<Q, A, F, H>(self, handler: H) -> Response<Body>
    where
        Q: Message + Default,
        A: Message,
        F: Future<Output = Result<A, Status>>,
        H: FnOnce(Arc<Context>, RequestMetadata, Q) -> F,
    {
        self.unary_encoded(|context, metadata, request, encoding| async move {
            let memory = context
                .response_limits
                .reserve(context.tenant.auth.bytes() as usize)
                .await;
            let response = handler(context, metadata, request).await?;
            Ok(memory.with(grpc::encode(&response, encoding)?).into_bytes())
        })
        .await
    }

    /// Handles a unary call whose handler encodes the response itself.
    pub async fn unary_encoded<Q, A, F, H>(self, handler: H) -> Response<Body>
    where
        Q: Message + Default,
        A: Into<Reply> + Send,
        F: Future<Output = Result<A, Status>>,
        H: FnOnce(Arc<Context>, RequestMetadata, Q, Encoding) -> F,
    {
        let request_limits = self.request_limits();
        let (mut context, connection, rpc) = (self.context, self.connection, self.rpc);
        let (encoding, mut call, writes) = (self.response_encoding, self.call, self.writes);
        let (parts, body) = self.request.into_parts();
        // `messages` lives until this function returns, so that the memory of the request counts while it is served.
        let mut messages =
            MessageReader::new(body, self.encoding, call.received_counter(), request_limits);
        let message = match messages.single_if_complete::<Q>().await {
            Some(message) => message,
            None => {
                Box::pin(read_in_turn(
                    &mut context,
                    &connection,
                    rpc,
                    &parts,
                    &mut messages,
                ))
                .await
            }
        };
        let encoded_request = messages.take_decoded();
        let request_bytes = encoded_request.len();
        let logged_call = UnaryCall::start(LoggedRequest {
            context: &context,
            rpc,
            parts: &parts,
            message: encoded_request,
        });
        let mut _of_lock = None;
        let message = message.and_then(|message| {
            mark_if_auth_is_off(&context, rpc, &connection);
            if matches!(rpc.method, Method::Lock | Method::Campaign) {
                _of_lock = Some(
                    messages
                        .memory()
                        .keep(request_bytes)
                        .ok_or(Error::TooManyStreams)?,
                );
            } else if connection.is_authenticated() {
                messages.memory().count_served(request_bytes)?;
            }
            Ok(message)
        });
        let response = match message {
            // The request has too many operations. As in etcd, an error of `admit_and_authorize` comes first.
            Err(status) if status.code() == Code::InvalidArgument => {
                admit_and_authorize(&context, rpc, &parts, 0, &writes)
                    .await
                    .and(Err(status))
            }
            Err(status) => Err(status),
            Ok(message) => {
                match admit_and_authorize(&context, rpc, &parts, request_bytes, &writes).await {
                    Err(status) => Err(status),
                    Ok((metadata, open_call)) => {
                        let metadata = metadata.with_span(call.span());
                        let response = handler(context.clone(), metadata, message, encoding).await;
                        match response.map(A::into) {
                            Ok(Reply::Pieces { bytes, pieces }) => {
                                let pieces = context.clone().at_rate(rpc.method, open_call, pieces);
                                Ok(Reply::Pieces { bytes, pieces })
                            }
                            whole => {
                                let bytes = whole.as_ref().map_or(0, Reply::bytes);
                                context.wait_to_send(bytes).await;
                                whole
                            }
                        }
                    }
                }
            }
        };
        let response = response.map_err(|error| writes.answer(error));
        logged_call.end(&response);
        match response {
            Ok(Reply::Pieces { pieces, .. }) => {
                mark_if_proven(&context, rpc, &parts, &connection);
                let pieces = pieces.map_err(move |error| writes.answer(error));
                // The handler has succeeded, so the deadline has nothing left to end.
                grpc::stream_response(Box::pin(pieces), encoding, call.with_deadline(None))
            }
            Ok(Reply::Whole(encoded)) => {
                mark_if_proven(&context, rpc, &parts, &connection);
                call.count_sent(encoded.len().saturating_sub(grpc::PREFIX_BYTES));
                call.end(Code::Ok);
                grpc::unary(encoded, encoding)
            }
            Err(status) => {
                call.end_with(&status);
                grpc::error_response(&status)
            }
        }
    }

    /// Handles a call that returns a stream.
    pub async fn stream<T, F, H>(self, handler: H) -> Response<Body>
    where
        T: Into<Piece> + Send + 'static,
        F: Future<Output = Result<MessageStream<T>, Status>>,
        H: FnOnce(Arc<Context>, MessageReader<B>, RequestMetadata) -> F,
    {
        let request_limits = self.request_limits();
        let (context, connection, rpc, mut call) =
            (self.context, self.connection, self.rpc, self.call);
        let writes = self.writes;
        let (parts, body) = self.request.into_parts();
        let mut messages =
            MessageReader::new(body, self.encoding, call.received_counter(), request_limits);
        let credentials = Credentials::from_request(&parts.headers, &parts.extensions);
        // A watch stream has many watches, so `watch_rights.rs` logs their denials.
        let last_message = (rpc.method != Method::Watch).then(|| messages.share_last_message());
        let mut open = OpenStream::new(context.clone(), rpc, &credentials, last_message.clone());
        let logged = LoggedRequest {
            context: &context,
            rpc,
            parts: &parts,
            message: Default::default(),
        };
        let audit = logged
            .audit_line()
            .and_then(|line| Some((line, context.audit.clone()?)));
        let log_context = context.clone();
        let log_error = move |status: &Status| {
            let message = last_message.as_ref().map(|message| message.lock().clone());
            log_refusal(
                &log_context,
                rpc,
                &credentials,
                &message.unwrap_or_default(),
                status,
            );
        };
        let stream = match admit_and_authorize(&context, rpc, &parts, 0, &writes).await {
            Err(status) => Err(status),
            Ok((metadata, open_call)) => {
                // As in etcd, an unauthenticated client can open a stream. It gets the error when
                // it asks for something.
                let authenticated = authenticate(&context, &parts.headers, &parts.extensions).await;
                let class = match authenticated {
                    Ok(()) => {
                        mark_if_proven(&context, rpc, &parts, &connection);
                        ClientClass::Authenticated
                    }
                    Err(_) => ClientClass::Unauthenticated,
                };
                match messages.count_waiting_call(class, waiting_call_bytes(&parts.headers)) {
                    // The keys that a user may read are those of the default store, so a visit needs root to its end.
                    Ok(()) if context.is_visit => {
                        let monitor = AuthMonitor::new(context.clone(), metadata.clone());
                        let stream = handler(context, messages, metadata).await;
                        stream.map(|stream| {
                            monitor.guard(|check| check.root(), Box::pin(stream.map_ok(T::into)))
                        })
                    }
                    Ok(()) => {
                        let stream =
                            handler(context.clone(), messages, metadata.with_span(call.span()))
                                .await;
                        stream.map(|stream| {
                            context.at_rate(rpc.method, open_call, Box::pin(stream.map_ok(T::into)))
                        })
                    }
                    Err(status) => Err(status),
                }
            }
        };
        if let Some((mut line, log)) = audit {
            if let Err(status) = &stream {
                line.end(Some(status));
            }
            log.add(&line);
        }
        match stream {
            Ok(stream) => {
                let stream = stream.inspect(move |piece| {
                    open.count(piece.as_ref().ok().map(|piece| piece.bytes.len()));
                    if let Err(status) = piece
                        && rpc.method != Method::Watch
                    {
                        log_error(status);
                    }
                });
                let response =
                    grpc::stream_response(Box::pin(stream), self.response_encoding, call);
                // Leases are renewed only while their stream is polled.
                response.map(|body| body.urgent(rpc.method == Method::LeaseKeepAlive))
            }
            Err(status) => {
                open.count(None);
                log_error(&status);
                let status = match rpc.method {
                    Method::Watch => watch::final_status(status),
                    _ => status,
                };
                call.end_with(&status);
                grpc::error_response(&status)
            }
        }
    }
}
