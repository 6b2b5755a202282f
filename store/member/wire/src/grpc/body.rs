//! The body of a response: one gRPC message, a stream of messages, or HTTP content.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt};
use http::{HeaderMap, HeaderValue};
use http_body::{Body as _, Frame, SizeHint};
use tokio::time::Sleep;
use tonic::{Code, Status};

use super::{Call, Chunk, Encoding, PREFIX_BYTES, Piece, compress, prefix};
use crate::budget::{
    ActiveRequest, BacklogGate, ConnectionState, Reservation, UnreadBytes, UnreadStream,
};
use crate::error::WireError;
use crate::limits::{COALESCE_BYTES, UNCOPIED_BYTES};

/// Encoded messages without their prefixes, followed by an error if the call fails.
pub type MessageStream<T = Bytes> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// HTTP content in parts.
pub type Chunks = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// The body of any response of this server.
pub struct Body {
    kind: Kind,
    /// Adds the body to the unread bytes of its connection. `None` for short bodies.
    read_tracker: Option<ReadTracker>,
    /// Marks an HTTP/1 connection as busy until the body is dropped.
    _active_request: Option<ActiveRequest>,
    /// Memory of the response while an unauthenticated client has not read it.
    _reservation: Option<Reservation>,
    is_urgent: bool,
}

/// Counts the bytes of a body that its client has not read.
struct ReadTracker {
    connection: Arc<ConnectionState>,
    /// Counts the whole body at once, if its content is known from the start.
    whole_body: Option<UnreadBytes>,
    /// Counts a body that is sent in parts. Created for the first counted part.
    stream: Option<Arc<UnreadStream>>,
    /// Bytes of small chunks that are not counted yet.
    uncounted_bytes: usize,
    gate: Option<BacklogGate>,
}

enum Kind {
    Empty,
    /// HTTP content.
    Full(Bytes),
    /// One message with its prefix, then status OK.
    Message(Bytes),
    /// The status OK after the message.
    Ok,
    Stream(Box<StreamState>),
    /// HTTP content in parts.
    Chunks(Chunks),
    /// The body of a tonic service (reflection).
    Tonic(Box<tonic::body::Body>),
}

struct StreamState {
    source: MessageStream<Piece>,
    encoding: Encoding,
    call: Call,
    /// Small messages that are sent in one frame.
    small_messages: BytesMut,
    /// A large message that is sent after the small ones.
    large_message: Option<Chunk>,
    /// Whether the next piece continues a message.
    is_in_message: bool,
    /// The status that ends the stream. It is sent after all messages.
    end: Option<Status>,
    /// The deadline of the client.
    timeout: Option<Pin<Box<Sleep>>>,
}

impl From<Kind> for Body {
    fn from(kind: Kind) -> Body {
        Body {
            kind,
            read_tracker: None,
            _active_request: None,
            _reservation: None,
            is_urgent: false,
        }
    }
}

impl Body {
    pub fn empty() -> Body {
        Kind::Empty.into()
    }

    pub fn full(content: impl Into<Bytes>) -> Body {
        Kind::Full(content.into()).into()
    }

    /// One message with its prefix.
    pub fn message(prefixed: Bytes) -> Body {
        Kind::Message(prefixed).into()
    }

    pub fn stream(source: MessageStream<Piece>, encoding: Encoding, call: Call) -> Body {
        let timeout = call.deadline();
        let timeout = timeout.map(|deadline| Box::pin(tokio::time::sleep_until(deadline)));
        let stream = Box::new(StreamState {
            source,
            encoding,
            call,
            small_messages: BytesMut::new(),
            large_message: None,
            is_in_message: false,
            end: None,
            timeout,
        });
        Kind::Stream(stream).into()
    }

    pub fn chunks(chunks: impl Stream<Item = Bytes> + Send + 'static) -> Body {
        Body::try_chunks(chunks.map(Ok))
    }

    /// An error breaks the response.
    pub fn try_chunks(chunks: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Body {
        Kind::Chunks(Box::pin(chunks)).into()
    }

    pub fn tonic(body: tonic::body::Body) -> Body {
        Kind::Tonic(Box::new(body)).into()
    }

    pub fn with_active_request(self, active_request: Option<ActiveRequest>) -> Body {
        Body {
            _active_request: active_request,
            ..self
        }
    }

    /// For a stream whose source must be polled whatever the backlog holds.
    pub fn urgent(self, is_urgent: bool) -> Body {
        Body { is_urgent, ..self }
    }

    pub fn with_reservation(self, reservation: Option<Reservation>) -> Body {
        Body {
            _reservation: reservation,
            ..self
        }
    }

    /// The size of the body, or 0 if it is sent in parts. `None` for an empty body.
    pub fn unread_bytes(&self) -> Option<usize> {
        match &self.kind {
            Kind::Empty => None,
            Kind::Full(bytes) | Kind::Message(bytes) => Some(bytes.len()),
            _ => Some(0),
        }
    }

    /// Adds the body to the unread bytes of its connection until the client has read it.
    pub fn count_unread(mut self, connection: &Arc<ConnectionState>) -> Body {
        let bytes_min = connection.budget().unread_bytes_min();
        let whole_body = match &self.kind {
            Kind::Empty | Kind::Ok => return self,
            Kind::Full(bytes) | Kind::Message(bytes) => match bytes.len().max(bytes_min) {
                ..UNCOPIED_BYTES => return self,
                counted => Some(UnreadBytes::complete(connection, counted)),
            },
            Kind::Stream(_) | Kind::Chunks(_) | Kind::Tonic(_) => None,
        };
        self.read_tracker = Some(ReadTracker {
            connection: connection.clone(),
            whole_body,
            stream: None,
            uncounted_bytes: bytes_min,
            gate: (!self.is_urgent).then(BacklogGate::default),
        });
        self
    }
}

impl ReadTracker {
    /// Counts a chunk, together with the small ones before it.
    fn count(&mut self, chunk: &mut Chunk) {
        chunk.unread = self.whole_body.take();
        if chunk.unread.is_some() {
            return;
        }
        if let Some(gate) = &mut self.gate {
            gate.record_sent(&self.connection.budget().backlog, chunk.remaining());
        }
        self.uncounted_bytes += chunk.remaining();
        if self.uncounted_bytes >= UNCOPIED_BYTES {
            let bytes = std::mem::take(&mut self.uncounted_bytes);
            let new_stream = || UnreadStream::new(&self.connection);
            let stream = self.stream.get_or_insert_with(new_stream);
            chunk.unread = Some(UnreadBytes::of_stream(stream, bytes));
        }
    }
}

impl http_body::Body for Body {
    type Data = Chunk;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk>, Status>>> {
        if let Some(tracker) = &mut self.read_tracker
            && let Some(gate) = &mut tracker.gate
        {
            let has_unread = tracker.stream.as_ref().is_some_and(|it| it.has_unread());
            ready!(gate.poll(cx, &tracker.connection, has_unread));
        }
        let mut polled = ready!(self.kind.poll(cx));
        if let Some(read_tracker) = &mut self.read_tracker
            && let Some(Ok(frame)) = &mut polled
            && let Some(chunk) = frame.data_mut()
        {
            read_tracker.count(chunk);
        }
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.kind, Kind::Empty)
    }

    fn size_hint(&self) -> SizeHint {
        match &self.kind {
            Kind::Empty => SizeHint::with_exact(0),
            Kind::Full(content) => SizeHint::with_exact(content.len() as u64),
            _ => SizeHint::default(),
        }
    }
}

impl Kind {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, Status>>> {
        match self {
            Kind::Empty => Poll::Ready(None),
            Kind::Full(content) => {
                let content = std::mem::take(content);
                *self = Kind::Empty;
                Poll::Ready(Some(Ok(Frame::data(Chunk::unprefixed(content)))))
            }
            Kind::Message(message) => {
                let message = std::mem::take(message);
                *self = Kind::Ok;
                Poll::Ready(Some(Ok(Frame::data(Chunk::unprefixed(message)))))
            }
            Kind::Ok => {
                *self = Kind::Empty;
                let mut trailers = HeaderMap::with_capacity(1);
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                Poll::Ready(Some(Ok(Frame::trailers(trailers))))
            }
            Kind::Stream(stream) => {
                let frame = ready!(stream.poll(cx));
                if !frame.as_ref().is_ok_and(Frame::is_data) {
                    *self = Kind::Empty;
                }
                Poll::Ready(Some(frame))
            }
            Kind::Chunks(chunks) => {
                let chunk = ready!(chunks.as_mut().poll_next(cx));
                Poll::Ready(chunk.map(|chunk| Ok(Frame::data(Chunk::unprefixed(chunk?)))))
            }
            Kind::Tonic(body) => {
                let frame = ready!(Pin::new(body.as_mut()).poll_frame(cx));
                Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(Chunk::unprefixed))))
            }
        }
    }
}

impl StreamState {
    /// Returns the next frame: either all small messages that are ready, or one large message.
    ///
    /// Trailers stand only between messages: within one, gRPC for Go ignores their status and reports `unexpected EOF`. So the
    /// deadline waits for the end of the message, and an error of the source resets the stream.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Frame<Chunk>, Status>> {
        loop {
            if self.small_messages.is_empty() {
                if let Some(large) = self.large_message.take() {
                    return Poll::Ready(Ok(Frame::data(large)));
                }
                if let Some(status) = self.end.take() {
                    self.call.end_with(&status);
                    return Poll::Ready(match self.is_in_message {
                        // Without a source, the reset has the code INTERNAL_ERROR, after which no client repeats a write.
                        true => Err(Status::new(status.code(), status.message())),
                        false => Ok(Frame::trailers(trailers(&status))),
                    });
                }
            } else if self.small_messages.len() >= COALESCE_BYTES
                || self.large_message.is_some()
                || self.end.is_some()
            {
                return Poll::Ready(Ok(self.take_small_messages()));
            }
            if let Some(timeout) = &mut self.timeout
                && !self.is_in_message
                && timeout.as_mut().poll(cx).is_ready()
            {
                self.timeout = None;
                self.end = Some(WireError::DeadlineExceeded.into());
                continue;
            }
            match self.source.as_mut().poll_next(cx) {
                Poll::Ready(Some(Ok(piece))) => self.end = self.add(piece).err(),
                Poll::Ready(Some(Err(status))) => self.end = Some(status),
                Poll::Ready(None) => self.end = Some(Status::new(Code::Ok, "")),
                Poll::Pending if self.small_messages.is_empty() => return Poll::Pending,
                Poll::Pending => {
                    return Poll::Ready(Ok(self.take_small_messages()));
                }
            }
        }
    }

    fn take_small_messages(&mut self) -> Frame<Chunk> {
        // The rest of a large buffer would keep all of it in memory for as long as the stream lasts.
        let messages = match self.small_messages.len() {
            ..UNCOPIED_BYTES => self.small_messages.split(),
            _ => std::mem::take(&mut self.small_messages),
        };
        Frame::data(Chunk::unprefixed(messages.freeze()))
    }

    /// A message of several pieces is never compressed, because its length must be known at its start.
    fn add(&mut self, Piece { bytes, rest }: Piece) -> Result<(), Status> {
        if std::mem::replace(&mut self.is_in_message, rest > 0) {
            self.large_message = Some(Chunk::unprefixed(bytes));
            return Ok(());
        }
        let prefix = prefix(bytes.len() + rest)?;
        self.call.count_sent(bytes.len() + rest);
        if self.encoding == Encoding::Gzip && rest == 0 {
            self.small_messages.extend_from_slice(&compress(bytes)?);
        } else if bytes.len() >= UNCOPIED_BYTES || rest > 0 {
            self.large_message = Some(Chunk::prefixed(prefix, bytes));
        } else {
            self.small_messages.reserve(PREFIX_BYTES + bytes.len());
            self.small_messages.put_slice(&prefix);
            self.small_messages.put_slice(&bytes);
        }
        Ok(())
    }
}

/// The trailers for a status.
pub fn trailers(status: &Status) -> HeaderMap {
    let mut map = HeaderMap::with_capacity(2);
    if status.add_header(&mut map).is_err() {
        map.insert("grpc-status", HeaderValue::from_static("2"));
    }
    map
}

#[cfg(test)]
mod tests;
