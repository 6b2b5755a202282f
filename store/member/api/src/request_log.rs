//! Logs requests that were slow, denied, or refused by a limit, and administrative requests. At the level `debug`, it logs all.
//!
//! Any other request only reads the clock twice. Its message is decoded again, and its user is
//! looked up, only for a line that is really written.

mod content;

use std::fmt::{self, Display, Formatter};
use std::time::{Duration, Instant};

use bytes::Bytes;
use mainstay_apply::describe::Text;
use mainstay_logins::credentials::Credentials;
use mainstay_proto::admin::Load;
use mainstay_wire::budget::{log_limit, names};
use mainstay_wire::grpc::Reply;
use tonic::Status;
use tracing::Level;

use crate::audit::Line;
use crate::context::Context;
use crate::error::Error;
use crate::load;
use crate::rights::{Method, Rpc};
use content::Content;

/// The errors for a client that has no permission, or no valid credentials.
const DENIALS: [(Error, &str); 4] = [
    (Error::PermissionDenied, "permission denied"),
    (Error::InvalidAuthToken, "invalid auth token"),
    (Error::UserEmpty, "no credentials"),
    (
        Error::AuthOldRevision,
        "the token is older than the users and roles",
    ),
];

/// The errors with which a handler reports a limit, and the names of these limits.
const LIMITS: [(Error, &str); 14] = [
    (Error::RequestTooLarge, names::MAX_REQUEST_BYTES),
    (Error::TooManyOps, "max-txn-ops"),
    (Error::NoSpace, "quota-backend-bytes"),
    (Error::TooManyRequests, "waiting_requests"),
    (Error::TooManyCalls, "open_calls_of_store"),
    (Error::TooManyStreams, "streams_of_member"),
    (Error::TooMuchWork, "work_of_request"),
    (Error::StoreMemoryExceeded, "memory_of_store"),
    (Error::PasswordTooCostly, "max-store-password-cost"),
    (Error::ResponseTooLarge, "response_bytes"),
    (Error::ResponseLost, "response_bytes"),
    (Error::TxnTooLarge, "txn_memory"),
    (Error::TooManyAlarms, "alarms"),
    (Error::PasswordTooLong, "password_bytes"),
];

/// The level of a line must be a constant.
macro_rules! request_stats {
    ($level:expr, $request:expr, $took:expr, $response_bytes:expr, $error:expr) => {
        tracing::event!(
            $level,
            "time spent" = ?$took,
            remote = %$request.credentials().remote(),
            user = %User($request.context, &$request.credentials()),
            "response type" = format_args!("/{}/{}", $request.rpc.service, $request.rpc.name),
            "request size" = $request.message.len(),
            "response size" = $response_bytes,
            "request content" = %$request.content(),
            error = $error,
            "request stats"
        )
    };
}

/// A unary call that is being served. Dropping it before its end logs it if it was slow: the client
/// has then cancelled the call, or its deadline has passed.
pub struct UnaryCall<'a> {
    request: LoggedRequest<'a>,
    /// `None` once the call has ended.
    started_at: Option<Instant>,
    /// Made at the start, because the request can delete its own user.
    audit: Option<Box<Line>>,
}

/// What the log says about a request.
pub struct LoggedRequest<'a> {
    pub context: &'a Context,
    pub rpc: &'static Rpc,
    pub parts: &'a http::request::Parts,
    /// The encoded message. Empty if it was not read.
    pub message: Bytes,
}

impl<'a> UnaryCall<'a> {
    pub fn start(request: LoggedRequest<'a>) -> UnaryCall<'a> {
        let started_at = Some(Instant::now());
        UnaryCall {
            audit: request.audit_line(),
            request,
            started_at,
        }
    }

    pub fn end(mut self, response: &Result<Reply, Status>) {
        if let Some(line) = &mut self.audit {
            line.end(response.as_ref().err());
        }
        match response {
            Ok(response) => {
                self.measure(response.bytes(), None);
                self.request.log_if_administrative();
            }
            Err(status) => {
                self.measure(0, Some(status.message()));
                self.request.log_if_refused(status);
            }
        }
    }

    fn measure(&mut self, response_bytes: usize, error: Option<&str>) {
        let Some(started_at) = self.started_at.take() else {
            return;
        };
        let (took, limits) = (started_at.elapsed(), &self.request.context.limits);
        if took > limits.slow_request.min(limits.slow_apply) {
            self.request.log_slow(took, response_bytes, error);
        }
        let LoggedRequest {
            context,
            rpc,
            message,
            ..
        } = &self.request;
        if took <= limits.slow_request {
            request_stats!(Level::DEBUG, self.request, took, response_bytes, error);
        }
        if context.meter.is_on() {
            let load = Load {
                calls: 1,
                errors: error.is_some().into(),
                received_bytes: message.len() as u64,
                sent_bytes: response_bytes as u64,
                microseconds: took.as_micros() as u64,
                streams: 0,
            };
            load::count_call(context, rpc, &self.request.credentials(), message, load);
        }
        if let Some((line, log)) = self.audit.take().zip(context.audit.as_ref()) {
            log.add(&line);
        }
    }
}

impl Drop for UnaryCall<'_> {
    fn drop(&mut self) {
        self.measure(0, Some("the client has stopped waiting"));
    }
}

impl LoggedRequest<'_> {
    #[cold]
    fn log_slow(&self, took: Duration, response_bytes: usize, error: Option<&str>) {
        // These calls wait for other clients, or for as long as their client has asked.
        if matches!(
            self.rpc.method,
            Method::Lock | Method::Campaign | Method::Usage | Method::Top
        ) {
            return;
        }
        let (limits, credentials) = (&self.context.limits, self.credentials());
        let user = User(self.context, &credentials);
        // etcd applies the limit for applies to reads too, and people search for this text.
        if self.rpc.method == Method::Range && took > limits.slow_apply {
            tracing::warn!(
                ?took,
                "expected-duration" = ?limits.slow_apply,
                prefix = "read-only range ",
                request = %self.content(),
                remote = %credentials.remote(),
                %user,
                error,
                "apply request took too long"
            );
        }
        if took > limits.slow_request {
            request_stats!(Level::WARN, self, took, response_bytes, error);
        }
    }

    /// `None` unless this is an administrative request, and there is an audit log.
    pub fn audit_line(&self) -> Option<Box<Line>> {
        if self.context.audit.is_none()
            || !content::is_audited(self.rpc.method, &self.message, self.context.is_visit)
        {
            return None;
        }
        let credentials = self.credentials();
        let user = self.context.logins.name_of(&credentials);
        let method = match self.rpc.method {
            Method::StoreCreate => "StoreCreate",
            Method::StoreUpdate => "StoreUpdate",
            Method::StoreDelete => "StoreDelete",
            Method::StoreRestore => "StoreRestore",
            Method::ReplicaAdd => "ReplicaAdd",
            Method::ReplicaDeclare => "ReplicaDeclare",
            Method::ReplicaSwitch => "ReplicaSwitch",
            Method::ReplicaForget => "ReplicaForget",
            _ => self.rpc.name,
        };
        let line = Line::new(
            self.context.audit_scope(),
            &credentials,
            user.as_deref(),
            method,
        )?;
        Some(Box::new(Line {
            request: Some(self.content().to_string()),
            ..line
        }))
    }

    /// The state machine logs what has changed. It does not know the address of the client.
    fn log_if_administrative(&self) {
        if content::is_administrative(self.rpc.method, &self.message) {
            let credentials = self.credentials();
            tracing::info!(
                method = self.rpc.name,
                remote = %credentials.remote(),
                user = %User(self.context, &credentials),
                request = %self.content(),
                "an administrative request succeeded"
            );
        }
    }

    fn log_if_refused(&self, status: &Status) {
        let credentials = self.credentials();
        log_refusal(self.context, self.rpc, &credentials, &self.message, status);
    }

    fn credentials(&self) -> Credentials {
        Credentials::from_request(&self.parts.headers, &self.parts.extensions)
    }

    fn content(&self) -> Content<'_> {
        Content(self.rpc.method, &self.message)
    }
}

/// Logs the error of a call if it is a denial, or a refusal by a limit.
pub fn log_refusal(
    context: &Context,
    rpc: &Rpc,
    credentials: &Credentials,
    message: &Bytes,
    status: &Status,
) {
    // `logins.rs` logs failed logins, because only it knows the reason.
    if rpc.method == Method::Authenticate {
        return;
    }
    // Locks and elections change the code of an error, so only the text is compared.
    let is_status = |(error, _): &&(Error, &str)| error.is(status);
    let request = Content(rpc.method, message);
    if let Some((error, _)) = DENIALS.iter().find(is_status) {
        log_denial(context, rpc.name, credentials, &request, *error);
    } else if let Some((error, limit)) = LIMITS.iter().find(is_status) {
        context.record_refusal(*error);
        let user = User(context, credentials);
        let is_volume = *error == Error::NoSpace && context.node.is_volume_full();
        let limit = if is_volume { "volume" } else { limit };
        context.refusals.count(limit);
        log_limit(
            limit,
            credentials.remote(),
            Some((&user, rpc.name, &request)),
        );
    }
}

/// Logs a request that failed for lack of a permission or of valid credentials.
pub fn log_denial(
    context: &Context,
    method: &str,
    credentials: &Credentials,
    request: &dyn Display,
    error: Error,
) {
    // While authentication is off, these errors mean that a request was invalid.
    if !context.logins.registry().is_enabled() {
        return;
    }
    let denial = DENIALS.iter().find(|(denial, _)| *denial == error);
    tracing::warn!(
        reason = denial.map_or(error.text(), |(_, reason)| reason),
        remote = %credentials.remote(),
        user = %User(context, credentials),
        method,
        %request,
        "request denied"
    );
}

/// The name of the user of a request. Empty if the request has no valid credentials.
struct User<'a>(&'a Context, &'a Credentials);

impl Display for User<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = self.0.logins.name_of(self.1).unwrap_or_default();
        Text(name.as_bytes()).fmt(f)
    }
}
