//! Calls over a websocket. Each message is a text frame.
//!
//! A browser needs websockets for watch and keep-alive: it cannot send and receive at the same time over
//! plain HTTP. After the response to the handshake, the connection no longer uses HTTP, and a task
//! serves the websocket. This file stores that task in an [`UpgradeTask`], and `serve.rs` runs it.

use std::future::Future;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::ready;

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use mainstay_wire::budget::{BacklogGate, ConnectionState, UnreadBytes, names};
use mainstay_wire::grpc::Body;
use mainstay_wire::json::errors;
use mainstay_wire::limits::UNAUTHENTICATED_MESSAGE_BYTES;
use mainstay_wire::websocket::{Meter, MeteredIo};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::{
    Frame,
    coding::{Data, OpCode},
};
use tokio_tungstenite::tungstenite::{
    Message,
    error::Error as SocketError,
    handshake::derive_accept_key,
    protocol::{Role, WebSocketConfig},
};
use tonic::{Code, Status};

use super::call::{GatewayCall, GatewayResponse};
use super::error_response;
use super::output::Part;
use crate::context::Context;
use crate::dispatch;
use crate::limits::{WEBSOCKET_BUFFER_BYTES, WEBSOCKET_FRAME_BYTES};

/// The task that serves a websocket after the handshake. `None` if no client has asked for one.
pub type UpgradeTask = Arc<Mutex<Option<Pin<Box<dyn Future<Output = ()> + Send>>>>>;

/// The only version of the protocol (RFC 6455).
const VERSION: &[u8] = b"13";
/// A browser cannot set headers of a websocket. It sends its token as a subprotocol:
/// `Bearer, <token>`.
const BEARER: &str = "Bearer";

/// Whether a request asks for a websocket.
pub fn is_upgrade_request<B>(request: &Request<B>) -> bool {
    request.method() == Method::GET
        && has_word(request.headers(), header::CONNECTION, "upgrade")
        && has_word(request.headers(), header::UPGRADE, "websocket")
}

fn has_word(headers: &HeaderMap, name: header::HeaderName, word: &str) -> bool {
    let mut words = headers
        .get_all(name)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    words.any(|found| found.trim().eq_ignore_ascii_case(word))
}

/// Answers the handshake and stores the task that runs the call.
pub fn upgrade<B: Send + 'static>(
    context: &Arc<Context>,
    connection: &Arc<ConnectionState>,
    call: GatewayCall,
    request: Request<B>,
    upgrade_task: &UpgradeTask,
) -> Response<Body> {
    let accept = match accept_key(request.headers()) {
        Ok(accept) => accept,
        Err(status) => return error_response(&status),
    };
    let mut headers = request.headers().clone();
    let token = subprotocol_token(&headers);
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let response_headers = response.headers_mut();
    response_headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    response_headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    response_headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    if let Some(token) = token {
        headers.insert(header::AUTHORIZATION, token);
        let subprotocol = HeaderValue::from_static(BEARER);
        response_headers.insert(header::SEC_WEBSOCKET_PROTOCOL, subprotocol);
    }
    let (context, meter) = (context.clone(), Meter::new(connection));
    let connection = connection.clone();
    let upgrade = hyper::upgrade::on(request);
    *upgrade_task.lock() = Some(Box::pin(async move {
        let Ok(upgraded) = upgrade.await else {
            return;
        };
        // The websocket reads a message before the call checks the client. So authenticate the client
        // here, to choose the size limit.
        let (identity_headers, extensions) = call.credentials(&headers);
        let limit = match dispatch::authenticate(&context, &identity_headers, &extensions).await {
            Ok(()) if meter.mark_authenticated().is_ok() => context.limits.json_bytes(),
            _ => UNAUTHENTICATED_MESSAGE_BYTES,
        };
        let mut buffers = context.budget.streams.grant();
        if limit > UNAUTHENTICATED_MESSAGE_BYTES {
            // The call refuses if there is no room.
            buffers.keep_anyway(WEBSOCKET_BUFFER_BYTES + WEBSOCKET_FRAME_BYTES);
        }
        // Not needed while the websocket is open.
        drop((identity_headers, extensions));
        let config = WebSocketConfig::default()
            .read_buffer_size(WEBSOCKET_BUFFER_BYTES)
            .max_message_size(Some(limit))
            .max_frame_size(Some(limit));
        let io = MeteredIo {
            io: TokioIo::new(upgraded),
            meter: meter.clone(),
        };
        let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
        match exchange_messages(socket, call, headers, &meter, &connection).await {
            Err(SocketError::Capacity(_)) if limit == UNAUTHENTICATED_MESSAGE_BYTES => {
                connection.count_refusal(names::UNAUTHENTICATED_MESSAGE);
            }
            Err(SocketError::Capacity(_)) => connection.count_refusal(names::MAX_REQUEST_BYTES),
            Err(error) => tracing::debug!(%error, "a websocket failed"),
            Ok(()) => {}
        }
    }));
    response
}

/// Checks the handshake of the client, and returns the value of `Sec-WebSocket-Accept`.
fn accept_key(headers: &HeaderMap) -> Result<HeaderValue, Status> {
    let version = headers.get(header::SEC_WEBSOCKET_VERSION);
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    match (version, key) {
        (Some(version), Some(key)) if version.as_bytes() == VERSION => {
            HeaderValue::from_str(&derive_accept_key(key.as_bytes()))
                .map_err(mainstay_wire::json::invalid_request)
        }
        _ => Err(Status::new(
            Code::InvalidArgument,
            "mainstay: the websocket handshake needs a key and version 13",
        )),
    }
}

/// Converts `Sec-WebSocket-Protocol: Bearer, <token>` to the value of `Authorization`.
fn subprotocol_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let value = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let (scheme, token) = value.split_once(',')?;
    if scheme.trim() != BEARER {
        return None;
    }
    HeaderValue::from_str(&format!("{BEARER} {}", token.trim())).ok()
}

/// Sends the frames of the client to the call, and the messages of the call to the client, until
/// one side ends.
async fn exchange_messages<I>(
    mut socket: WebSocketStream<I>,
    call: GatewayCall,
    headers: HeaderMap,
    meter: &Meter,
    connection: &Arc<ConnectionState>,
) -> Result<(), SocketError>
where
    I: AsyncRead + AsyncWrite + Unpin,
{
    let (sender, receiver) = mpsc::channel::<Bytes>(1);
    let mut frames = Box::pin(frames(call, headers, receiver));
    // A frame that is not passed to the call yet. While it waits, no other frame is read from the socket.
    let mut pending: Option<Bytes> = None;
    let mut gate = BacklogGate::default();
    loop {
        let next_frame = poll_fn(|cx| {
            ready!(gate.poll(cx, connection, false));
            frames.poll_next_unpin(cx)
        });
        tokio::select! {
            frame = next_frame => match frame {
                Some(frame) => {
                    gate.record_sent(&connection.budget().backlog, frame.bytes.len());
                    send(&mut socket, frame, connection).await?;
                }
                None => return socket.close(None).await,
            },
            permit = sender.reserve(), if pending.is_some() => {
                let text = pending.take();
                // If the call has stopped reading, the text is dropped.
                if let (Ok(permit), Some(text)) = (permit, text) {
                    permit.send(text);
                }
            }
            message = socket.next(), if pending.is_none() => {
                let Some(message) = message.transpose()? else { return Ok(()) };
                meter.release(&message);
                match message {
                    // The socket has queued its answer.
                    Message::Close(_) => return socket.flush().await,
                    Message::Text(text) => pending = Some(text.into()),
                    Message::Binary(bytes) => pending = Some(bytes),
                    // The socket itself answers pings.
                    _ => {}
                }
            }
        }
    }
}

/// Makes the call, and returns its response as frames.
fn frames(
    call: GatewayCall,
    headers: HeaderMap,
    mut texts: mpsc::Receiver<Bytes>,
) -> impl futures::Stream<Item = Part> + Send {
    async_stream::stream! {
        let text = Box::pin(async_stream::stream! {
            while let Some(text) = texts.recv().await {
                yield Ok(text);
            }
        });
        let result = call.run(&headers, text).await;
        // A stream can stay open for a long time. It must not keep the request headers in memory.
        drop(headers);
        match result {
            Err(status) => yield errors::body(&status).into(),
            Ok(GatewayResponse::Object(object)) => yield object.into(),
            Ok(GatewayResponse::Stream(objects)) => {
                let mut lines = super::lines(objects);
                while let Some(Ok(line)) = lines.next().await {
                    yield line;
                }
            }
        }
    }
}

/// Sends a line without its newline. The socket copies each frame into a buffer that never shrinks, so they are short.
async fn send<I: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<I>,
    line: Part,
    connection: &Arc<ConnectionState>,
) -> Result<(), SocketError> {
    let mut text = line.bytes;
    text.truncate(text.trim_ascii_end().len());
    let mut unread = UnreadBytes::complete(connection, text.len());
    let mut data = if line.is_first {
        Data::Text
    } else {
        Data::Continue
    };
    while !text.is_empty() {
        let length = text.len().min(WEBSOCKET_FRAME_BYTES);
        let frame = Frame::message(
            text.split_to(length),
            OpCode::Data(data),
            line.is_last && text.is_empty(),
        );
        socket.send(Message::Frame(frame)).await?;
        unread.record_written(length);
        data = Data::Continue;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_with(headers: &[(&'static str, &'static str)]) -> Request<()> {
        let mut request = Request::new(());
        for (name, value) in headers {
            let value = HeaderValue::from_static(value);
            request.headers_mut().insert(*name, value);
        }
        request
    }

    #[test]
    fn only_upgrades_to_websocket_are_accepted() {
        let browser = request_with(&[
            ("connection", "keep-alive, Upgrade"),
            ("upgrade", "websocket"),
        ]);
        assert!(is_upgrade_request(&browser));
        assert!(!is_upgrade_request(&request_with(&[
            ("connection", "Upgrade"),
            ("upgrade", "h2c")
        ])));
        assert!(!is_upgrade_request(&request_with(&[(
            "upgrade",
            "websocket"
        )])));
    }

    #[test]
    fn the_handshake_follows_the_rfc() {
        let key = ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
        let good = request_with(&[key, ("sec-websocket-version", "13")]);
        let accept = accept_key(good.headers()).unwrap();
        assert_eq!(accept, "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        let old = request_with(&[key, ("sec-websocket-version", "8")]);
        assert!(accept_key(old.headers()).is_err());
    }

    #[test]
    fn a_token_is_read_from_the_subprotocol() {
        let token =
            |value| subprotocol_token(request_with(&[("sec-websocket-protocol", value)]).headers());
        assert_eq!(token("Bearer, a.1").unwrap(), "Bearer a.1");
        assert_eq!(token("Bearer,a.1").unwrap(), "Bearer a.1");
        assert_eq!(token("chat, a.1"), None);
        assert_eq!(token("Bearer"), None);
    }
}
