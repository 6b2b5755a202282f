//! Limits the messages of one request: their size, the memory they use, and the time between their
//! parts.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::time::{Instant, Sleep};
use tonic::{Code, Status};

use super::gzip;
use crate::budget::{ClientClass, ConnectionState, RequestMemory, decoded_bytes, names};
use crate::error::WireError;
use crate::limits::{STALLED_REQUEST_TIME, UNAUTHENTICATED_MESSAGE_BYTES};

/// A message that is being decompressed outside the client thread.
type Decompression = Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send>>;

/// Counts the elements of an encoded message, so that their memory is known before it is decoded.
#[derive(Clone, Copy)]
pub struct ElementCounter {
    /// Gets the message and `list_max`. Fails if a list is too long.
    pub count: fn(&[u8], usize) -> Result<usize, Status>,
    pub list_max: usize,
}

/// The limits of one request.
pub struct RequestLimits {
    /// The maximum size of a message in bytes, compressed and decompressed.
    limit: usize,
    elements: ElementCounter,
    pub memory: RequestMemory,
    decompression: Option<Decompression>,
    timeout: Option<Pin<Box<Sleep>>>,
}

impl RequestLimits {
    /// Starts with the limits of authenticated clients. For other clients,
    /// [`RequestLimits::count_waiting_call`] changes them. Reserves nothing yet.
    pub fn new(
        connection: Arc<ConnectionState>,
        limit: usize,
        elements: ElementCounter,
    ) -> RequestLimits {
        RequestLimits {
            limit,
            elements,
            memory: RequestMemory::new(connection, ClientClass::Authenticated, 0),
            decompression: None,
            timeout: None,
        }
    }

    /// Counts the memory of a call that waits for the first message of its client.
    pub fn count_waiting_call(&mut self, class: ClientClass, bytes: usize) -> Result<(), Status> {
        self.memory = RequestMemory::new(self.memory.connection().clone(), class, bytes);
        Ok(self.memory.count_incomplete(0)?)
    }

    /// Call this after the client has been authenticated.
    pub fn mark_authenticated(&mut self) -> Result<(), Status> {
        Ok(self.memory.mark_authenticated()?)
    }

    /// Records in the metrics that the limit with the name `limit` has refused a request.
    pub fn count_refusal(&self, limit: &'static str) {
        self.memory.connection().count_refusal(limit);
    }

    fn log_too_large(&self) {
        let connection = self.memory.connection();
        connection.count_refusal(names::MAX_REQUEST_BYTES);
    }

    /// Fails if the length in the prefix of a message is above the limit.
    pub fn check_length(&self, length: usize) -> Result<(), Status> {
        let limit = match self.memory.class() {
            ClientClass::Authenticated => self.limit,
            ClientClass::Unauthenticated => self.limit.min(UNAUTHENTICATED_MESSAGE_BYTES),
        };
        if length <= limit {
            return Ok(());
        }
        if limit < self.limit {
            self.count_refusal(names::UNAUTHENTICATED_MESSAGE);
        } else {
            self.log_too_large();
        }
        let text = format!("grpc: received message larger than max ({length} vs. {limit})");
        Err(Status::new(Code::ResourceExhausted, text))
    }

    /// Waits for the memory of a compressed message. Its trailer names its length; a false one only moves the wait.
    pub async fn wait_to_decompress(&mut self, compressed: &[u8]) -> Result<(), Status> {
        let named = compressed
            .last_chunk()
            .map_or(0, |length| u32::from_le_bytes(*length));
        let length = (named as usize).min(self.limit).max(compressed.len());
        Ok(self.memory.wait_to_expand(compressed.len(), length).await?)
    }

    /// Counts this many bytes for the current message, in addition to the memory of the call.
    pub fn count_message_bytes(&mut self, bytes: usize) -> Result<(), Status> {
        Ok(self.memory.count_incomplete(bytes)?)
    }

    /// The memory of a complete message after it is decoded. Fails if it has too many elements.
    pub fn decoded_bytes(&self, message: &[u8]) -> Result<usize, Status> {
        let elements = (self.elements.count)(message, self.elements.list_max)?;
        Ok(decoded_bytes(message.len(), elements))
    }

    /// Counts the memory that a complete message will use after it is decoded. Call this before decoding.
    pub fn count_complete(&mut self, message: &[u8]) -> Result<(), Status> {
        let bytes = self.decoded_bytes(message)?;
        Ok(self.memory.count_complete(bytes)?)
    }

    /// Decompresses a message. Returns it immediately if it is short. Otherwise this returns `None`,
    /// and [`RequestLimits::poll_decompressed`] returns the message later.
    pub fn decompress(&mut self, compressed: Bytes) -> Result<Option<Bytes>, Status> {
        if let Some(message) =
            gzip::decompress_if_short(&compressed, UNAUTHENTICATED_MESSAGE_BYTES.min(self.limit))?
        {
            return Ok(Some(message));
        }
        // The message is above the limit for unauthenticated clients. So fail unless the client is authenticated.
        self.check_length(UNAUTHENTICATED_MESSAGE_BYTES + 1)?;
        let (connection, limit) = (self.memory.connection().clone(), self.limit);
        self.decompression = Some(Box::pin(async move {
            let budget = connection.budget();
            let permit = budget.decompressions.take(budget.owner, 1).await;
            let task = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                gzip::decompress(&compressed, limit)
            });
            task.await.unwrap_or_else(|error| {
                let text = format!("grpc: failed to decompress the received message: {error}");
                Err(Status::new(Code::Internal, text))
            })
        }));
        Ok(None)
    }

    /// Returns the message that is decompressed in the background, if there is one.
    pub fn poll_decompressed(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Status>>> {
        let Some(decompression) = &mut self.decompression else {
            return Poll::Ready(None);
        };
        let decompressed = std::task::ready!(decompression.as_mut().poll(cx));
        self.decompression = None;
        if matches!(&decompressed, Err(status) if status.code() == Code::ResourceExhausted) {
            self.log_too_large();
        }
        Poll::Ready(Some(decompressed))
    }

    /// Restarts the time limit after the client has sent something.
    pub fn reset_timeout(&mut self) {
        self.timeout = None;
    }

    /// Ready when the client has sent nothing for too long.
    pub fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        self.memory.poll_slow_upload(cx);
        let timeout = self.timeout.get_or_insert_with(|| {
            Box::pin(tokio::time::sleep_until(
                Instant::now() + STALLED_REQUEST_TIME,
            ))
        });
        std::task::ready!(timeout.as_mut().poll(cx));
        self.count_refusal(names::STALLED_REQUEST);
        Poll::Ready(WireError::RequestStalled.into())
    }
}
