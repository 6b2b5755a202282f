//! Reads the JSON objects of a request. Their memory counts against the limits of the connection,
//! and only a short text is read before the client is authenticated.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use http::{Extensions, HeaderMap};
use mainstay_wire::budget::{
    ClientClass, ConnectionState, RequestGrant, RequestMemory, decoded_bytes, names,
};
use mainstay_wire::grpc::Disconnected;
use mainstay_wire::json::object_splitter::ObjectSplitter;
use mainstay_wire::limits::{STALLED_REQUEST_TIME, UNAUTHENTICATED_MESSAGE_BYTES};
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::context::Context;
use crate::dispatch;
use crate::error::Error;

/// The body of a request in chunks, or an error if the client disconnects.
pub type TextStream = Pin<Box<dyn Stream<Item = Result<Bytes, Disconnected>> + Send>>;

/// Reads the JSON objects of a request body.
pub struct JsonInput {
    context: Arc<Context>,
    text: TextStream,
    splitter: ObjectSplitter,
    memory: RequestMemory,
    /// `None` after the credentials were checked, or if authentication is off.
    unverified_credentials: Option<(HeaderMap, Extensions)>,
    /// Whether the time between two objects has no limit.
    client_can_pause: bool,
    /// Set if a long object waits for its memory.
    expected_bytes: Option<usize>,
}

/// Why the next object cannot be read.
pub enum InputError {
    Disconnected,
    Refused(Status),
}

impl From<Status> for InputError {
    fn from(status: Status) -> InputError {
        InputError::Refused(status)
    }
}

impl From<InputError> for Status {
    fn from(failure: InputError) -> Status {
        match failure {
            InputError::Disconnected => Error::ContextCanceled.into(),
            InputError::Refused(status) => status,
        }
    }
}

impl JsonInput {
    /// `credentials` identify the client. `call_bytes` is the memory of the call while it waits for
    /// its first object. `client_can_pause` is true for bidirectional streams: the time between two
    /// objects has no limit.
    pub fn new(
        context: &Arc<Context>,
        connection: &Arc<ConnectionState>,
        credentials: (HeaderMap, Extensions),
        call_bytes: usize,
        text: TextStream,
        client_can_pause: bool,
    ) -> JsonInput {
        let needs_authentication = context.logins.registry().is_enabled();
        let class = if needs_authentication {
            ClientClass::Unauthenticated
        } else {
            ClientClass::Authenticated
        };
        JsonInput {
            context: context.clone(),
            text,
            splitter: ObjectSplitter::new(context.limits.json_bytes()),
            memory: RequestMemory::new(connection.clone(), class, call_bytes),
            unverified_credentials: needs_authentication.then_some(credentials),
            client_can_pause,
            expected_bytes: None,
        }
    }

    /// Returns the first object of a unary call, after a long one has waited for its memory. `length` is that of the body.
    pub async fn single(&mut self, length: Option<usize>) -> Result<Option<Bytes>, InputError> {
        let limits = &self.context.limits;
        self.expected_bytes = Some(
            length
                .unwrap_or(limits.message_bytes())
                .min(limits.json_bytes()),
        );
        self.next().await
    }

    pub fn grant(&self) -> Option<&RequestGrant> {
        self.memory.grant()
    }

    /// Returns the next object, or `None` at the end of the body. Call this when the previous
    /// object is no longer in use.
    pub async fn next(&mut self) -> Result<Option<Bytes>, InputError> {
        loop {
            let object = self.splitter.next_object().inspect_err(|status| {
                if status.code() == Code::ResourceExhausted {
                    let connection = self.memory.connection();
                    connection.count_refusal(names::MAX_REQUEST_BYTES);
                }
            });
            if let Some(object) = object? {
                let bytes = decoded_bytes(object.len(), self.splitter.elements());
                if bytes > UNAUTHENTICATED_MESSAGE_BYTES {
                    self.authenticate().await?;
                }
                if self.expected_bytes.is_some() {
                    self.memory
                        .wait_to_serve(object.len(), bytes)
                        .await
                        .map_err(Status::from)?;
                }
                self.memory.count_complete(bytes).map_err(Status::from)?;
                return Ok(Some(object));
            }
            match self.next_chunk().await? {
                Some(chunk) => {
                    let bytes = self.splitter.buffered_bytes() + chunk.len();
                    if bytes > UNAUTHENTICATED_MESSAGE_BYTES {
                        self.count_incomplete(bytes).await?;
                    }
                    self.splitter.push(&chunk);
                }
                None => {
                    self.splitter.end()?;
                    return Ok(None);
                }
            }
        }
    }

    async fn next_chunk(&mut self) -> Result<Option<Bytes>, InputError> {
        let ready_chunk = self.text.next().now_or_never();
        let chunk = match ready_chunk {
            Some(chunk) => chunk,
            None => {
                // Like in gRPC calls, the memory of a short request is counted only if the server
                // must wait for the rest of it.
                self.count_incomplete(self.splitter.buffered_bytes())
                    .await?;
                self.wait_for_chunk().await?
            }
        };
        chunk
            .transpose()
            .map_err(|Disconnected| InputError::Disconnected)
    }

    async fn wait_for_chunk(&mut self) -> Result<Option<Result<Bytes, Disconnected>>, Status> {
        let next = poll_fn(|cx| {
            self.memory.poll_slow_upload(cx);
            self.text.poll_next_unpin(cx)
        });
        if self.client_can_pause && self.splitter.buffered_bytes() == 0 {
            return Ok(next.await);
        }
        timeout(STALLED_REQUEST_TIME, next).await.map_err(|_| {
            self.memory
                .connection()
                .count_refusal(names::STALLED_REQUEST);
            Status::from(Error::DeadlineExceeded)
        })
    }

    /// Counts the memory of an incomplete object. Authenticates the client if the object is long, or
    /// if the memory for unauthenticated clients is used up.
    async fn count_incomplete(&mut self, bytes: usize) -> Result<(), Status> {
        if bytes <= UNAUTHENTICATED_MESSAGE_BYTES {
            let Err(exceeded) = self.memory.count_incomplete(bytes) else {
                return Ok(());
            };
            // If authentication fails, report the exceeded limit and not the missing credentials: a
            // client that is logging in has none yet.
            if self.unverified_credentials.is_none() || self.authenticate().await.is_err() {
                return Err(exceeded.into());
            }
        }
        self.authenticate().await?;
        // Without a length in the headers, the object can be longer than expected.
        if let Some(expected) = self.expected_bytes
            && bytes > UNAUTHENTICATED_MESSAGE_BYTES
            && (self.memory.grant().is_none() || bytes > expected)
        {
            let length = if bytes > expected {
                self.context.limits.json_bytes()
            } else {
                expected
            };
            self.expected_bytes = Some(length);
            self.context.limit_uploads();
            self.memory.wait_to_read(length).await?;
        }
        Ok(self.memory.count_incomplete(bytes)?)
    }

    /// Does nothing if the client is authenticated already.
    async fn authenticate(&mut self) -> Result<(), Status> {
        let Some((headers, extensions)) = self.unverified_credentials.take() else {
            return Ok(());
        };
        let result = dispatch::authenticate(&self.context, &headers, &extensions).await;
        if let Err(error) = result {
            self.memory
                .connection()
                .count_refusal(names::UNAUTHENTICATED_MESSAGE);
            return Err(error.into());
        }
        Ok(self.memory.mark_authenticated()?)
    }
}
