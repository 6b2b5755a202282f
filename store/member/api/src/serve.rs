//! Serves connections: HTTP/2 for gRPC, HTTP/1 for the rest, and websockets.

mod rotation;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use ::http::{Extensions, Request, Response, StatusCode, Version};
use futures::FutureExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use mainstay_logins::credentials::{CertificateName, ClientAddress};
use mainstay_transport::{RemoteAddress, Slot, host_network};
use mainstay_wire::budget::{ActiveRequest, ConnectionExecutor, ConnectionState, CpuLimiter};
use mainstay_wire::grpc::{self, Body, RequestBody};
use mainstay_wire::http::{builder, limit_of_hyper};
use mainstay_wire::socket::Socket;
use mainstay_wire::write_buffer::{Switch, WriteBuffer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::sleep;
use tracing::Instrument;

use self::rotation::{Refusals, SentAway};
use crate::context::Context;
use crate::dispatch::{self, header_bytes};
use crate::gateway::UpgradeTask;
use crate::http::{self, Listener, Protocols};
use crate::limits::{CONNECTION_ROOM_TIME, DEPARTURE_TIME};
use crate::outcome::CallWrites;
use crate::spans::LocalAddress;

/// The API of one member. Cloning is cheap.
#[derive(Clone)]
pub struct Api {
    context: Arc<Context>,
    /// Limits the CPU time of unauthenticated connections at the client URLs.
    client_limiter: Arc<CpuLimiter>,
    /// The same at the metrics URLs.
    metrics_limiter: Arc<CpuLimiter>,
    sent_away: Arc<SentAway>,
}

/// What the listener knows about a connection.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    pub remote: RemoteAddress,
    /// The common name of the client certificate. The handshake has verified that the client has
    /// the private key of the certificate.
    pub certificate_name: Option<Arc<str>>,
    /// The local address of the connection.
    pub local: Option<SocketAddr>,
    /// Counts the connection against the connection limits of the listener.
    pub slot: Option<Arc<Slot>>,
}

impl ConnectionInfo {
    /// Adds these properties to a request of the connection. Only this function inserts these
    /// extensions, so a client cannot set them.
    fn add_to(&self, extensions: &mut Extensions) {
        if let RemoteAddress::Tcp(address) = self.remote {
            extensions.insert(ClientAddress(address));
        }
        if let Some(name) = &self.certificate_name {
            extensions.insert(CertificateName(name.clone()));
        }
        if let Some(local) = self.local {
            extensions.insert(LocalAddress(local));
        }
    }
}

/// Why a connection ended.
#[derive(Debug)]
pub enum ConnectionEnd {
    /// Closed by the client, or by the server after the last request.
    Closed,
    /// The connection failed, or the client did not speak HTTP.
    Broken(String),
}

impl Api {
    pub fn new(context: Arc<Context>) -> Api {
        Api {
            context,
            client_limiter: CpuLimiter::new(),
            metrics_limiter: CpuLimiter::new(),
            sent_away: Arc::default(),
        }
    }

    fn cpu_limiter(&self, listener: Listener) -> &Arc<CpuLimiter> {
        match listener {
            Listener::Client { .. } => &self.client_limiter,
            Listener::Metrics => &self.metrics_limiter,
        }
    }

    /// Serves one accepted connection until it closes. When `stop` is ready, the connection takes
    /// no new request and closes after the last one. There is no time limit for that: the caller
    /// can drop the future.
    ///
    /// The certificate selects the store of the connection. The connection is cut when it selects another one, and when
    /// the store moves away.
    pub async fn serve<I>(
        &self,
        io: I,
        listener: Listener,
        info: ConnectionInfo,
        stop: impl Future<Output = ()>,
    ) -> ConnectionEnd
    where
        I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let name = info.certificate_name.clone();
        let context = name
            .as_ref()
            .map_or_else(|| self.context.clone(), |name| self.context.of_client(name));
        let moved = async {
            match &name {
                Some(name) => context.wait_until_moved(name).await,
                None => std::future::pending().await,
            }
        };
        let mut departures = context.tenant.departures();
        let mut to_stop = departures.clone();
        let stop = async {
            tokio::select! {
                () = stop => {}
                _ = to_stop.changed() => {}
            }
        };
        let departed = departures.changed().then(|_| sleep(DEPARTURE_TIME));
        tokio::select! {
            biased;
            () = moved => ConnectionEnd::Closed,
            () = departed => ConnectionEnd::Closed,
            end = self.serve_store(context.clone(), io, listener, info, stop).instrument(context.budget.span.clone()) => end,
        }
    }

    async fn serve_store<I>(
        &self,
        context: Arc<Context>,
        io: I,
        listener: Listener,
        info: ConnectionInfo,
        stop: impl Future<Output = ()>,
    ) -> ConnectionEnd
    where
        I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let address = info.remote.ip();
        if listener != Listener::Metrics {
            self.sent_away.hold(&context, address).await;
        }
        let refusals = Arc::new(Refusals::default());
        let (refused, of_store) = (refusals.clone(), context.clone());
        let stop = async {
            tokio::select! {
                () = stop => {}
                () = self.sent_away.until_due(&refused, &of_store, address) => {}
            }
        };
        let memory = context.budget.memory();
        if listener != Listener::Metrics {
            memory.wait_for_room(CONNECTION_ROOM_TIME).await;
        }
        let booked = memory.book_connection();
        if let Some(slot) = info
            .slot
            .as_ref()
            .filter(|_| !booked.fits && listener != Listener::Metrics)
        {
            slot.make_room();
        }
        let _counted = context.budget.connections.hold(1, usize::MAX);
        let connection = ConnectionState::of_client(context.budget.clone(), info.remote);
        if info
            .certificate_name
            .as_ref()
            .is_some_and(|name| !context.is_stranger(name))
        {
            connection.mark_authenticated();
        }
        // Even the idle connections of a store count for that store, so that they displace no others.
        if let Some(slot) = info.slot.as_ref().filter(|_| !context.tenant.is_default()) {
            slot.activate_for(Some(context.tenant.id.0));
        }
        let executor = ConnectionExecutor {
            connection: connection.clone(),
            cpu_limiter: self.cpu_limiter(listener).clone(),
            network: info.remote.ip().map(host_network),
        };
        // Only spans use the local address.
        let local = info.local.filter(|_| context.spans.is_some());
        let info = ConnectionInfo { local, ..info };
        let upgrade_task = UpgradeTask::default();
        let (state, task) = (connection.clone(), upgrade_task.clone());
        let buffering = Switch::default();
        let has_tls = matches!(listener, Listener::Client { secure: true, .. });
        let (write_buffer, io) = WriteBuffer::new(io, buffering.clone(), &connection, has_tls);
        let service = service_fn(move |mut request: Request<Incoming>| {
            let (context, connection, task) = (context.clone(), state.clone(), task.clone());
            refusals.note(&context, &request);
            info.add_to(request.extensions_mut());
            let slot = info.slot.as_ref().filter(|slot| !slot.is_active()).cloned();
            let buffering = (request.version() == Version::HTTP_2).then(|| buffering.clone());
            // Boxed because the future is large, and hyper and the executor move it several times.
            Box::pin(async move {
                let response = respond(context, connection.clone(), request, listener, &task).await;
                // The limits for unauthenticated clients need to see each write that has to wait.
                if let Some(buffering) = buffering.filter(|_| connection.is_authenticated()) {
                    buffering.turn_on();
                }
                // The slot becomes active when the client has authenticated. At the metrics URLs no client
                // has to authenticate, so there the first response activates the slot.
                if let Some(slot) = slot
                    && (connection.is_authenticated() || listener == Listener::Metrics)
                {
                    slot.activate();
                }
                response
            })
        });
        let settings = self.context.limits.of_connections();
        let io = Socket::new(io, connection.clone(), settings.keepalive_min_time);
        let io = TokioIo::new(io.with_stream_limits(settings.concurrent_streams));
        let builder = builder(&settings, &connection, executor.clone());
        let mut http_connection = pin!(builder.serve_connection_with_upgrades(io, service));
        let mut stop = pin!(stop);
        let mut is_stopping = false;
        let result = loop {
            tokio::select! {
                result = write_buffer.drive(executor.limit(http_connection.as_mut())) => {
                    break result.unwrap_or_else(|error| Err(error.into()));
                }
                () = stop.as_mut(), if !is_stopping => {
                    is_stopping = true;
                    http_connection.as_mut().graceful_shutdown();
                }
            }
        };
        drop(write_buffer);
        // A connection that was upgraded to a websocket continues until `stop` is ready.
        let upgraded = upgrade_task.lock().take();
        if let (Some(upgraded), Ok(()), false) = (upgraded, &result, is_stopping) {
            let upgraded = pin!(upgraded);
            let _active_request = ActiveRequest::new(&connection);
            tokio::select! {
                () = executor.limit(upgraded) => {}
                () = stop.as_mut() => {}
            }
        }
        match result {
            Ok(()) => ConnectionEnd::Closed,
            Err(error) => {
                if let Some(limit) = limit_of_hyper(&*error) {
                    connection.count_refusal(limit);
                }
                ConnectionEnd::Broken(error.to_string())
            }
        }
    }
}

async fn respond(
    context: Arc<Context>,
    connection: Arc<ConnectionState>,
    request: Request<Incoming>,
    listener: Listener,
    upgrade_task: &UpgradeTask,
) -> Result<Response<Body>, GrpcOnly> {
    let mut request = request.map(RequestBody::from_network);
    if connection.is_paused()
        && let Err(exceeded) =
            Box::pin(connection.wait_until_resumed(request.body_mut().peek_length())).await
    {
        return Ok(match dispatch::is_grpc(&request) {
            true => grpc::error_response(&exceeded.into()),
            false => grpc::text(StatusCode::SERVICE_UNAVAILABLE, format!("{exceeded}\n")),
        });
    }
    let response = match listener {
        Listener::Client { protocols, .. }
            if protocols != Protocols::Http && dispatch::is_grpc(&request) =>
        {
            dispatch::grpc(context, connection.clone(), request, &CallWrites::default()).await
        }
        Listener::Client {
            protocols: Protocols::Grpc,
            ..
        } => http::wrong_port::refuse_not_grpc(&request).ok_or(GrpcOnly)?,
        _ => {
            Box::pin(http_response(
                &context,
                &connection,
                request,
                listener,
                upgrade_task,
            ))
            .await
        }
    };
    Ok(count_unread(response, &connection))
}

/// Counts a response as unread bytes of the connection until the client has read the response.
fn count_unread(response: Response<Body>, connection: &Arc<ConnectionState>) -> Response<Body> {
    if connection.is_authenticated() {
        return response.map(|body| body.count_unread(connection));
    }
    let headers_size = header_bytes(response.headers());
    let reservation = connection.count_response(headers_size, response.body().unread_bytes());
    response.map(|body| body.count_unread(connection).with_reservation(reservation))
}

/// Answers a request that is not gRPC. With HTTP/1, the request counts as active until the response is
/// sent.
async fn http_response(
    context: &Arc<Context>,
    connection: &Arc<ConnectionState>,
    request: Request<RequestBody>,
    listener: Listener,
    upgrade_task: &UpgradeTask,
) -> Response<Body> {
    let active_request =
        (request.version() < Version::HTTP_2).then(|| ActiveRequest::new(connection));
    let response = http::respond(context, connection, request, listener, upgrade_task).await;
    response.map(|body| body.with_active_request(active_request))
}

/// Closes an HTTP/1 connection at a URL that only serves gRPC.
#[derive(Debug, thiserror::Error)]
#[error("this URL only serves gRPC")]
struct GrpcOnly;
