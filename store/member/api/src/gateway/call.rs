//! One call through the gateway: JSON in, a gRPC call inside this process, JSON out.
//!
//! The call goes through `dispatch`, so permissions, limits, metrics and the service are the same
//! as for gRPC. Long messages are converted outside the client thread.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use http::{Extensions, HeaderMap, Request, Response};
use mainstay_logins::credentials::{CertificateName, ClientAddress, LoggedName};
use mainstay_wire::budget::ConnectionState;
use mainstay_wire::grpc::{Body, Disconnected, RequestBody};
use mainstay_wire::json::headers;
use mainstay_wire::json::{self, MessageTypes};
use parking_lot::Mutex;
use prost_reflect::MessageDescriptor;
use tokio::time::{Instant, sleep_until};
use tonic::{Code, Status};

use super::input::{InputError, JsonInput, TextStream};
use super::output::{JsonOutput, Part};
use super::routes;
use crate::context::Context;
use crate::dispatch;
use crate::error::Error;
use crate::limits::{INLINE_JSON_BYTES, JSON_STREAM_BYTES};
use crate::outcome::CallWrites;
use crate::rights::{Rpc, RpcKind};

/// The messages of a response as JSON, followed by an error if the call fails.
pub type ObjectStream = Pin<Box<dyn Stream<Item = Result<Part, Status>> + Send>>;

/// The response of a call.
pub enum GatewayResponse {
    Object(Bytes),
    /// Lines, or the parts of one long object.
    Stream(ObjectStream),
}

/// A call of one RPC through the gateway.
pub struct GatewayCall {
    context: Arc<Context>,
    connection: Arc<ConnectionState>,
    rpc: &'static Rpc,
    types: MessageTypes,
    headers: HeaderMap,
    /// The address of the connection, and the name in its certificate only for logs: the gateway does not act for that user.
    client: Extensions,
    writes: CallWrites,
}

impl GatewayCall {
    /// Finds the RPC of a path below `/v3/`.
    pub fn find(
        context: &Arc<Context>,
        connection: &Arc<ConnectionState>,
        path: &str,
    ) -> Option<GatewayCall> {
        let rpc = routes::find(path)?;
        Some(GatewayCall {
            context: context.clone(),
            connection: connection.clone(),
            rpc,
            types: MessageTypes::of_method(rpc.service, rpc.name)?,
            headers: HeaderMap::new(),
            client: Extensions::new(),
            writes: CallWrites::default(),
        })
    }

    pub fn with_client(mut self, request: &Extensions) -> GatewayCall {
        if let Some(address) = request.get::<ClientAddress>() {
            self.client.insert(*address);
        }
        if let Some(name) = request.get::<CertificateName>() {
            self.client.insert(LoggedName(name.0.clone()));
        }
        self
    }

    /// The headers and extensions that identify the client.
    pub fn credentials(&self, headers: &HeaderMap) -> (HeaderMap, Extensions) {
        (headers::metadata(headers), self.client.clone())
    }

    /// Makes the call. An error means that nothing was sent to the client yet.
    pub async fn run(
        mut self,
        headers: &HeaderMap,
        text: TextStream,
    ) -> Result<GatewayResponse, Status> {
        let timeout = headers::timeout(headers)?;
        let credentials = self.credentials(headers);
        self.headers = credentials.0.clone();
        let client_can_pause = self.rpc.kind == RpcKind::Bidi;
        let call_bytes = match client_can_pause {
            // The RPC starts before the first object has arrived, so `dispatch` counts the memory of the call.
            true => 0,
            false => dispatch::waiting_call_bytes(headers),
        };
        let mut input = JsonInput::new(
            &self.context,
            &self.connection,
            credentials,
            call_bytes,
            text,
            client_can_pause,
        );
        match self.rpc.kind {
            RpcKind::Unary => {
                let writes = self.writes.clone();
                let (deadline, stop) = (self.context.deadline(), self.context.stop_begun());
                let response = self.unary(input, content_length(headers));
                let response = with_timeout(timeout, delay_outage(response, deadline, stop)).await;
                response.map_err(|error| writes.answer(error))
            }
            RpcKind::ServerStream => {
                let message = self.first_message(input.next().await?).await?;
                let input_error = Arc::default();
                Ok(GatewayResponse::Stream(self.stream(
                    RequestBody::single(message),
                    input_error,
                    timeout,
                )))
            }
            RpcKind::Bidi => {
                let input_error = Arc::new(Mutex::new(None));
                let body = RequestBody::stream(self.messages(input, input_error.clone()));
                Ok(GatewayResponse::Stream(self.stream(
                    body,
                    input_error,
                    timeout,
                )))
            }
        }
    }

    async fn unary(
        mut self,
        mut input: JsonInput,
        length: Option<usize>,
    ) -> Result<GatewayResponse, Status> {
        let message = self.first_message(input.single(length).await?).await?;
        if let Some(grant) = input.grant() {
            self.context = self.context.with_request(grant.clone());
        }
        let response = self.dispatch(RequestBody::single(message)).await;
        let mut output = self.output(response);
        let first = output.next().await?.ok_or(Error::Internal)?;
        if first.is_last {
            return Ok(GatewayResponse::Object(first.bytes));
        }
        Ok(GatewayResponse::Stream(Box::pin(
            async_stream::try_stream! {
                yield first;
                while let Some(part) = output.next().await? {
                    yield part;
                }
            },
        )))
    }

    fn output(&self, response: Response<Body>) -> JsonOutput {
        let (kind, has_lines) = (self.types.response.clone(), self.rpc.kind != RpcKind::Unary);
        JsonOutput::new(self.context.clone(), response, kind, has_lines)
    }

    /// Converts the first JSON object to a message. As in etcd, an empty body means an
    /// empty message, and everything after the first object is ignored.
    async fn first_message(&self, object: Option<Bytes>) -> Result<Bytes, Status> {
        let object = object.unwrap_or_else(|| Bytes::from_static(b"{}"));
        to_message(&self.context, object, self.types.request.clone()).await
    }

    /// Converts each JSON object to a message. An invalid object ends the call. For the RPC this looks
    /// like a client that has disconnected, so the real error is stored in `input_error`.
    fn messages(
        &self,
        mut input: JsonInput,
        input_error: Arc<Mutex<Option<Status>>>,
    ) -> impl Stream<Item = Result<Bytes, Disconnected>> + Send + use<> {
        let (context, message_type) = (self.context.clone(), self.types.request.clone());
        async_stream::stream! {
            loop {
                let message = match input.next().await {
                    Ok(None) => break,
                    Ok(Some(object)) => to_message(&context, object, message_type.clone()).await,
                    Err(InputError::Refused(status)) => Err(status),
                    Err(InputError::Disconnected) => {
                        yield Err(Disconnected);
                        break;
                    }
                };
                match message {
                    Ok(message) => yield Ok(message),
                    Err(status) => {
                        *input_error.lock() = Some(status);
                        yield Err(Disconnected);
                        break;
                    }
                }
            }
        }
    }

    fn stream(
        self,
        body: RequestBody,
        input_error: Arc<Mutex<Option<Status>>>,
        timeout: Option<Duration>,
    ) -> ObjectStream {
        let mut memory = self.context.budget.streams.grant();
        Box::pin(async_stream::stream! {
            let timer = async {
                match timeout {
                    Some(timeout) => tokio::time::sleep(timeout).await,
                    None => std::future::pending().await,
                }
            };
            tokio::pin!(timer);
            let response = self.dispatch(body);
            let mut output = tokio::select! {
                response = response => self.output(response),
                () = &mut timer => {
                    yield Err(Error::DeadlineExceeded.into());
                    return;
                }
            };
            // The RPC has found room for its own part, and is the one to refuse.
            memory.keep_anyway(JSON_STREAM_BYTES);
            let mut is_in_message = false;
            loop {
                let next = tokio::select! {
                    next = output.next() => next.transpose(),
                    () = &mut timer, if !is_in_message => Some(Err(Error::DeadlineExceeded.into())),
                };
                let object = match next {
                    None => break,
                    Some(Ok(part)) => Ok(part),
                    Some(Err(status)) => Err(input_error.lock().take().unwrap_or(status)),
                };
                let is_last = object.is_err();
                is_in_message = object.as_ref().is_ok_and(|part| !part.is_last);
                yield object;
                if is_last {
                    break;
                }
            }
        })
    }

    /// Calls the RPC in the same way as for a request from the network.
    async fn dispatch(&self, body: RequestBody) -> Response<Body> {
        let path = format!("/{}/{}", self.rpc.service, self.rpc.name);
        let mut request = Request::new(body);
        *request.method_mut() = http::Method::POST;
        *request.headers_mut() = self.headers.clone();
        *request.extensions_mut() = self.client.clone();
        // This cannot fail: the names in the table of RPCs are valid in a path.
        *request.uri_mut() = path.parse().unwrap_or_default();
        dispatch::grpc(
            self.context.clone(),
            self.connection.clone(),
            request,
            &self.writes,
        )
        .await
    }
}

fn content_length(headers: &HeaderMap) -> Option<usize> {
    headers
        .get(http::header::CONTENT_LENGTH)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

/// Reports that this member cannot serve only after the request timeout, as etcd does. Patroni 3 changes its member only
/// when its own, shorter timeout expires. It would repeat a quickly refused call at this member for ever.
async fn delay_outage<T>(
    response: impl Future<Output = Result<T, Status>>,
    deadline: Instant,
    stop: impl Future<Output = ()>,
) -> Result<T, Status> {
    let response = response.await;
    let is_outage = |status: &Status| {
        let texts = [Error::TryAnotherMember.text(), Error::Timeout.text()];
        status.code() == Code::Unavailable && texts.contains(&status.message())
    };
    if response.as_ref().is_err_and(is_outage) {
        tokio::select! {
            () = sleep_until(deadline) => {}
            () = stop => {}
        }
    }
    response
}

async fn with_timeout<T>(
    timeout: Option<Duration>,
    response: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match timeout {
        None => response.await,
        Some(timeout) => tokio::time::timeout(timeout, response)
            .await
            .unwrap_or_else(|_| Err(Error::DeadlineExceeded.into())),
    }
}

async fn to_message(
    context: &Context,
    object: Bytes,
    message_type: MessageDescriptor,
) -> Result<Bytes, Status> {
    if object.len() <= INLINE_JSON_BYTES {
        return json::to_message(&object, message_type);
    }
    context
        .scan(move |_| json::to_message(&object, message_type))
        .await
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(7);

    async fn delay(response: Result<(), Status>, stop: impl Future<Output = ()>) -> Duration {
        let began = Instant::now();
        let _response = delay_outage(ready(response), began + TIMEOUT, stop).await;
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_outage_is_delayed_and_only_while_the_member_runs() {
        for error in [Error::TryAnotherMember, Error::Timeout] {
            assert_eq!(delay(Err(error.into()), pending()).await, TIMEOUT);
            assert_eq!(delay(Err(error.into()), ready(())).await, Duration::ZERO);
        }
        for response in [
            Ok(()),
            Err(Error::NoLeader.into()),
            Err(Error::PermissionDenied.into()),
            Err(Status::unknown(Error::Timeout.text())),
        ] {
            assert_eq!(delay(response, pending()).await, Duration::ZERO);
        }
    }
}
