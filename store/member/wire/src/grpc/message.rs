//! Reads the messages of a request body.
//!
//! A message is decoded only when it is complete and has passed three checks: of its length, of its
//! client, and of the number of its elements (`request_limits.rs`).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;
use prost::Message;
use tokio::task::coop::consume_budget;
use tonic::{Code, Status};

use super::{PREFIX_BYTES, ReceivedCounter, RequestLimits, gzip::Encoding};
use crate::budget::{ClientClass, RequestMemory};
use crate::error::WireError;
use crate::limits::{QUOTED_BYTES, UNAUTHENTICATED_MESSAGE_BYTES};

/// Reads the messages of one request body. Dropping a pending [`MessageReader::next`] loses no
/// data.
pub struct MessageReader<B> {
    body: B,
    /// The unread part of the most recent frame. A frame usually holds one complete message.
    frame: Bytes,
    /// All received bytes that were not read yet, if a message arrives in several frames. Then
    /// `frame` is empty.
    buffer: BytesMut,
    encoding: Encoding,
    ended: bool,
    /// The client disconnected before the end of its request.
    disconnected: bool,
    /// The message of a unary request, until the end of the request has arrived and the client was
    /// checked.
    unary_message: Option<RawMessage>,
    received_counter: ReceivedCounter,
    limits: RequestLimits,
    /// The message of a unary request after it was decoded, for the log.
    decoded: Bytes,
    /// Gets a copy of each short message, if the handler of a stream owns this reader.
    last_message: Option<Arc<Mutex<Bytes>>>,
}

/// A complete message, possibly compressed.
struct RawMessage {
    flag: u8,
    bytes: Bytes,
}

/// The size of the first message, known before it is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestSize {
    Short,
    /// Compressed, or larger than the limit for unauthenticated clients.
    Long,
}

impl<B> MessageReader<B>
where
    B: http_body::Body<Data = Bytes> + Unpin,
{
    pub fn new(
        body: B,
        encoding: Encoding,
        received_counter: ReceivedCounter,
        limits: RequestLimits,
    ) -> Self {
        MessageReader {
            body,
            frame: Bytes::new(),
            buffer: BytesMut::new(),
            encoding,
            ended: false,
            disconnected: false,
            unary_message: None,
            received_counter,
            limits,
            decoded: Bytes::new(),
            last_message: None,
        }
    }

    /// The encoded message of a unary request. Empty if it was not decoded.
    pub fn take_decoded(&mut self) -> Bytes {
        std::mem::take(&mut self.decoded)
    }

    /// Returns a place that always has the last short message of a stream.
    pub fn share_last_message(&mut self) -> Arc<Mutex<Bytes>> {
        self.last_message.get_or_insert_default().clone()
    }

    fn decode_single<T: Message + Default>(&mut self, message: Bytes) -> Result<T, Status> {
        self.decoded = message.clone();
        decode(message)
    }

    /// Decodes the next message. Returns `None` when the client has ended its request.
    pub async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        // The client may have sent thousands of short messages. Let other tasks run between them.
        consume_budget().await;
        match poll_fn(|cx| self.poll_next(cx)).await? {
            Some(bytes) => decode(bytes).map(Some),
            None => Ok(None),
        }
    }

    /// Decodes the message of a unary request, after the end of the request.
    pub async fn single<T: Message + Default>(&mut self) -> Result<T, Status> {
        let message = poll_fn(|cx| self.poll_single(cx)).await?;
        self.decode_single(message)
    }

    /// Like `single`, but a long message waits for its memory.
    pub async fn single_in_turn<T: Message + Default>(&mut self) -> Result<T, Status> {
        self.first_size().await?;
        if let Some((_, length)) = self.next_prefix() {
            self.limits.check_length(length)?;
            self.limits.memory.wait_to_read(length).await?;
        }
        poll_fn(|cx| self.poll_end(cx)).await?;
        if let Some(RawMessage { flag: 1, bytes }) = &self.unary_message {
            self.limits.wait_to_decompress(bytes).await?;
        }
        let message = poll_fn(|cx| self.poll_single(cx)).await?;
        let decoded_bytes = self.limits.decoded_bytes(&message)?;
        self.limits
            .memory
            .wait_to_serve(message.len(), decoded_bytes)
            .await?;
        self.decode_single(message)
    }

    pub fn memory(&mut self) -> &mut RequestMemory {
        &mut self.limits.memory
    }

    /// Like `single`, but without waiting. Returns `None` if the request is not complete yet, or so
    /// large that its client must be checked first. Nearly all requests are short and complete.
    pub async fn single_if_complete<T: Message + Default>(&mut self) -> Option<Result<T, Status>> {
        let message = poll_fn(|cx| Poll::Ready(self.poll_short_message(cx))).await?;
        let decoded_bytes = self.limits.decoded_bytes(&message);
        if matches!(decoded_bytes, Ok(bytes) if bytes > UNAUTHENTICATED_MESSAGE_BYTES) {
            let (flag, bytes) = (0, message);
            self.unary_message = Some(RawMessage { flag, bytes });
            return None;
        }
        self.received_counter.count(message.len());
        Some(decoded_bytes.and_then(|_| self.decode_single(message)))
    }

    /// Waits until the size of the first message is known.
    pub async fn first_size(&mut self) -> Result<RequestSize, Status> {
        if self.unary_message.is_some() {
            // `single_if_complete` has found that the message is large.
            return Ok(RequestSize::Long);
        }
        poll_fn(|cx| {
            while self.next_prefix().is_none() && !self.ended {
                match self.read_frame(cx) {
                    Poll::Ready(result) => result?,
                    Poll::Pending => return self.limits.poll_timeout(cx).map(Err),
                }
            }
            Poll::Ready(Ok(match self.next_prefix() {
                Some((flag, length)) if flag != 0 || length > UNAUTHENTICATED_MESSAGE_BYTES => {
                    RequestSize::Long
                }
                _ => RequestSize::Short,
            }))
        })
        .await
    }

    /// Counts the memory of this call while it waits for the first message of its client.
    pub fn count_waiting_call(&mut self, class: ClientClass, bytes: usize) -> Result<(), Status> {
        self.limits.count_waiting_call(class, bytes)
    }

    /// Records in the metrics that the limit with the name `limit` has refused a request.
    pub fn count_refusal(&self, limit: &'static str) {
        self.limits.count_refusal(limit);
    }

    /// Call this once the client is authenticated.
    pub fn mark_authenticated(&mut self) -> Result<(), Status> {
        self.limits.mark_authenticated()
    }

    fn poll_short_message(&mut self, cx: &mut Context<'_>) -> Option<Bytes> {
        while !self.ended && !self.body.is_end_stream() {
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Ready(None) => self.ended = true,
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    // Some clients end a request with an empty frame.
                    Ok(data) if data.is_empty() => {}
                    Ok(data) if self.frame.is_empty() => self.frame = data,
                    Ok(data) => {
                        self.buffer
                            .extend_from_slice(&std::mem::take(&mut self.frame));
                        self.buffer.extend_from_slice(&data);
                        return None;
                    }
                    Err(_) => {}
                },
                Poll::Ready(Some(Err(_))) => {
                    self.disconnected = true;
                    return None;
                }
                Poll::Pending => return None,
            }
        }
        let (flag, length) = self.next_prefix()?;
        if flag != 0
            || length > UNAUTHENTICATED_MESSAGE_BYTES
            || self.frame.len() != PREFIX_BYTES + length
        {
            return None;
        }
        self.frame.advance(PREFIX_BYTES);
        Some(std::mem::take(&mut self.frame))
    }

    /// The compression flag and the length of the next message.
    fn next_prefix(&self) -> Option<(u8, usize)> {
        let (&[flag, a, b, c, d], _) = self.available().split_first_chunk::<PREFIX_BYTES>()?;
        Some((flag, u32::from_be_bytes([a, b, c, d]) as usize))
    }

    /// Returns the message of a unary request. Decompresses it only after the end of the request.
    fn poll_single(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Status>> {
        loop {
            if let Some(decompressed) = ready!(self.limits.poll_decompressed(cx)) {
                return Poll::Ready(self.count_message(decompressed?));
            }
            ready!(self.poll_end(cx))?;
            let Some(message) = self.unary_message.take() else {
                return Poll::Ready(Err(Status::new(
                    Code::Internal,
                    "grpc: the request holds no message",
                )));
            };
            if let Some(message) = self.decompress_if_needed(message)? {
                return Poll::Ready(self.count_message(message));
            }
        }
    }

    /// Receives a unary request up to its end.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if self.unary_message.is_none() {
            self.unary_message = ready!(self.poll_timed(cx))?;
        }
        let ended = self.available().is_empty() && (self.ended || self.body.is_end_stream());
        Poll::Ready(match !ended && ready!(self.poll_timed(cx))?.is_some() {
            true => Err(Status::new(
                Code::Internal,
                "grpc: a unary request holds two messages",
            )),
            false => Ok(()),
        })
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if let Some(decompressed) = ready!(self.limits.poll_decompressed(cx)) {
                return Poll::Ready(self.count_message(decompressed?).map(Some));
            }
            let message = match self.poll_raw(cx) {
                // A client can pause between messages, but not inside a message.
                Poll::Pending if !self.available().is_empty() => {
                    return self.limits.poll_timeout(cx).map(Err);
                }
                polled => ready!(polled)?,
            };
            let Some(message) = message else {
                return Poll::Ready(Ok(None));
            };
            if let Some(message) = self.decompress_if_needed(message)? {
                return Poll::Ready(self.count_message(message).map(Some));
            }
        }
    }

    /// Like `poll_raw`, with a time limit for the client.
    fn poll_timed(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<RawMessage>, Status>> {
        match self.poll_raw(cx) {
            Poll::Pending => self.limits.poll_timeout(cx).map(Err),
            polled => polled,
        }
    }

    /// The next message, possibly compressed.
    fn poll_raw(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<RawMessage>, Status>> {
        loop {
            if let Some(message) = self.take_message()? {
                return Poll::Ready(Ok(Some(message)));
            }
            if self.ended {
                let is_complete = self.available().is_empty();
                return Poll::Ready(if is_complete {
                    Ok(None)
                } else {
                    Err(truncated())
                });
            }
            ready!(self.read_frame(cx))?;
        }
    }

    /// Counts a message in the metrics and against the memory limits, before it is decoded.
    fn count_message(&mut self, message: Bytes) -> Result<Bytes, Status> {
        self.received_counter.count(message.len());
        self.limits.count_complete(&message)?;
        if let Some(last_message) = &self.last_message
            && message.len() <= QUOTED_BYTES
        {
            // Copied, because a slice would keep the network buffer in memory.
            *last_message.lock() = Bytes::copy_from_slice(&message);
        }
        Ok(message)
    }

    /// Reads the next frame of the body, or its end.
    fn read_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let frame = match self.disconnected {
            true => Some(Err(())),
            false => {
                ready!(Pin::new(&mut self.body).poll_frame(cx)).map(|frame| frame.map_err(drop))
            }
        };
        match frame {
            None => self.ended = true,
            // The client has disconnected or reset the stream. Nobody reads the error.
            Some(Err(())) => {
                self.ended = true;
                return Poll::Ready(Err(Status::new(Code::Cancelled, "context canceled")));
            }
            Some(Ok(frame)) => {
                self.limits.reset_timeout();
                if let Ok(data) = frame.into_data() {
                    return Poll::Ready(self.push(data));
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Stores a frame. If there are unread bytes of earlier frames, the frame is appended to them.
    fn push(&mut self, data: Bytes) -> Result<(), Status> {
        if self.frame.is_empty() && self.buffer.is_empty() {
            self.frame = data;
            return Ok(());
        }
        self.limits
            .count_message_bytes(self.frame.len() + self.buffer.len() + data.len())?;
        if !self.frame.is_empty() {
            self.buffer.extend_from_slice(&self.frame);
            self.frame = Bytes::new();
        }
        self.buffer.extend_from_slice(&data);
        Ok(())
    }

    fn available(&self) -> &[u8] {
        if self.buffer.is_empty() {
            &self.frame
        } else {
            &self.buffer
        }
    }

    /// Removes the first message if it is complete.
    fn take_message(&mut self) -> Result<Option<RawMessage>, Status> {
        let Some((flag, length)) = self.next_prefix() else {
            return Ok(None);
        };
        self.limits.check_length(length)?;
        let missing = (PREFIX_BYTES + length).saturating_sub(self.available().len());
        if missing > 0 {
            // Reserve memory in proportion to the bytes that have arrived, not for the whole length in the prefix.
            let additional = missing.min(GROWTH * self.buffer.len());
            self.buffer.reserve(additional);
            return Ok(None);
        }
        let bytes = if self.buffer.is_empty() {
            self.frame.advance(PREFIX_BYTES);
            self.frame.split_to(length)
        } else {
            self.buffer.advance(PREFIX_BYTES);
            self.buffer.split_to(length).freeze()
        };
        Ok(Some(RawMessage { flag, bytes }))
    }

    /// Decompresses a compressed message. Returns `None` if that happens in the background.
    fn decompress_if_needed(&mut self, message: RawMessage) -> Result<Option<Bytes>, Status> {
        match (message.flag, self.encoding) {
            (0, _) => Ok(Some(message.bytes)),
            (1, Encoding::Gzip) => self.limits.decompress(message.bytes),
            (1, Encoding::Identity) => Err(Status::new(
                Code::Internal,
                "grpc: compressed flag set with identity or empty encoding",
            )),
            (flag, _) => Err(Status::new(
                Code::Internal,
                format!("grpc: received unexpected payload format {flag}"),
            )),
        }
    }
}

/// The memory that is reserved for the rest of a message is at most `GROWTH` times the bytes in the buffer.
const GROWTH: usize = 3;

fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Status> {
    T::decode(bytes).map_err(|error| {
        let text = error.to_string();
        // Only nested txns can reach the recursion limit of prost. Return the same error as for any txn
        // deeper than `TXN_DEPTH_MAX`.
        if text.ends_with(NESTED_TOO_DEEP) {
            return WireError::NestedTooDeep.into();
        }
        Status::new(
            Code::Internal,
            format!("grpc: error unmarshalling request: {text}"),
        )
    })
}

/// If messages are nested deeper than 100 levels, the error text of prost ends with these words.
const NESTED_TOO_DEEP: &str = "recursion limit reached";

fn truncated() -> Status {
    Status::new(Code::Internal, "grpc: the request ends inside a message")
}

#[cfg(test)]
mod tests;
