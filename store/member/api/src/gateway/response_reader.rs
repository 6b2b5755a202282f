//! Reads the messages and the status of a gRPC response.

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::{Code, Status};

use crate::context::{Reserved, ResponseLimits};
use crate::error::Error;
use crate::wire::grpc::{Body, PREFIX_BYTES};

/// The fields before and after the list of a long message are shorter than this.
const OTHER_FIELDS_BYTES: usize = 128;

/// A message, or some fields of one that arrives in pieces. Such a message has one list, and each part has items of it.
pub struct Part {
    pub bytes: Bytes,
    pub is_first: bool,
    pub is_last: bool,
    /// For its conversion, unless `bytes` has that memory.
    pub memory: Option<Reserved<()>>,
}

impl From<Bytes> for Part {
    fn from(bytes: Bytes) -> Part {
        Part {
            bytes,
            is_first: true,
            is_last: true,
            memory: None,
        }
    }
}

/// Reads one response. It reads no further than the next part.
pub struct ResponseReader {
    body: Body,
    /// Received bytes that are not returned yet.
    buffer: Bytes,
    long: Option<LongMessage>,
    /// `None` if the RPC has taken the memory for JSON itself.
    limits: Option<ResponseLimits>,
    /// The status, once the response has ended.
    end: Option<Result<(), Status>>,
}

struct LongMessage {
    received: BytesMut,
    /// The length of the whole fields at the start of `received`.
    whole_bytes: usize,
    /// The length of all that is not returned yet.
    rest: usize,
    is_first: bool,
    memory: Option<Reserved<()>>,
}

impl LongMessage {
    fn take_part(&mut self, bytes_min: usize) -> Option<Part> {
        while let Some(end) = end_of_field(&self.received, self.whole_bytes)
            && end + OTHER_FIELDS_BYTES < self.rest
        {
            self.whole_bytes = end;
        }
        let is_last = self.received.len() == self.rest;
        let length = if is_last { self.rest } else { self.whole_bytes };
        if !is_last && length < bytes_min {
            return None;
        }
        self.rest -= length;
        self.whole_bytes = 0;
        let bytes = self.received.split_to(length).freeze();
        self.received = BytesMut::from(&self.received[..]);
        Some(Part {
            bytes,
            memory: self.memory.take(),
            is_first: std::mem::take(&mut self.is_first),
            is_last,
        })
    }
}

/// `None` if the field is not complete.
fn end_of_field(message: &[u8], start: usize) -> Option<usize> {
    let mut rest = message.get(start..)?;
    let (number, kind) = decode_key(&mut rest).ok()?;
    skip_field(kind, number, &mut rest, DecodeContext::default()).ok()?;
    Some(message.len() - rest.len())
}

impl ResponseReader {
    pub fn new(response: Response<Body>, limits: Option<ResponseLimits>) -> ResponseReader {
        let (head, body) = response.into_parts();
        ResponseReader {
            body,
            buffer: Bytes::new(),
            long: None,
            limits,
            // A response without messages has its status in the headers.
            end: status(&head.headers),
        }
    }

    /// After the last part, this returns the error of the call, or `None`.
    pub async fn next(&mut self) -> Option<Result<Part, Status>> {
        loop {
            if let Some(part) = self.take_part().await {
                return Some(Ok(part));
            }
            if let Some(end) = &mut self.end {
                return std::mem::replace(end, Ok(())).err().map(Err);
            }
            match self.body.frame().await {
                None => self.end = Some(Err(Error::Internal.into())),
                Some(Err(status)) => self.end = Some(Err(status)),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(mut chunk) => self.buffer = chunk.copy_to_bytes(chunk.remaining()),
                    Err(frame) => {
                        let trailers = frame.into_trailers().unwrap_or_default();
                        self.end = Some(status(&trailers).unwrap_or(Ok(())));
                    }
                },
            }
        }
    }

    /// Returns `None` only with an empty buffer, because no chunk ends within a prefix.
    async fn take_part(&mut self) -> Option<Part> {
        if self.long.is_none() {
            let &[_, a, b, c, d] = self.buffer.first_chunk::<PREFIX_BYTES>()?;
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            self.buffer.advance(PREFIX_BYTES);
            if self.buffer.len() >= length {
                return Some(self.buffer.split_to(length).into());
            }
            self.long = Some(LongMessage {
                received: BytesMut::new(),
                whole_bytes: 0,
                rest: length,
                is_first: true,
                memory: None,
            });
        }
        let long = self.long.as_mut()?;
        if let (Some(limits), None) = (&self.limits, &long.memory) {
            long.memory = Some(
                limits
                    .reserve(long.rest.min(limits.whole_bytes_max()))
                    .await,
            );
        }
        // The next message begins in a chunk of its own.
        long.received
            .extend_from_slice(&std::mem::take(&mut self.buffer));
        // Clients such as etcd3gw expect each message of a stream in one HTTP chunk.
        let part = long.take_part(
            self.limits
                .as_ref()
                .map_or(OTHER_FIELDS_BYTES, ResponseLimits::whole_bytes_max),
        )?;
        self.long.take_if(|_| part.is_last);
        Some(part)
    }
}

/// The status in headers or trailers, if there is one.
fn status(headers: &HeaderMap) -> Option<Result<(), Status>> {
    let status = Status::from_header_map(headers)?;
    Some(match status.code() {
        Code::Ok => Ok(()),
        _ => Err(status),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::grpc::{self, CallMetrics, Encoding};

    async fn read_all(response: Response<Body>) -> (Vec<Bytes>, Option<Status>) {
        let mut reader = ResponseReader::new(response, None);
        let mut messages = Vec::new();
        while let Some(message) = reader.next().await {
            match message {
                Ok(message) => messages.push(message.bytes),
                Err(status) => return (messages, Some(status)),
            }
        }
        assert!(reader.next().await.is_none());
        (messages, None)
    }

    #[tokio::test]
    async fn unary_responses_and_errors_are_read() {
        let unary = grpc::unary(Bytes::from_static(b"\0\0\0\0\x02hi"), Encoding::Identity);
        assert_eq!(read_all(unary).await.0, ["hi"]);
        let (messages, status) = read_all(grpc::error_response(&Status::not_found("a\nb"))).await;
        assert!(messages.is_empty());
        assert_eq!(status.unwrap().message(), "a\nb");
    }

    #[tokio::test]
    async fn streams_end_with_their_status() {
        let large = Bytes::from(vec![7; 100_000]);
        let messages = [
            Ok("one".into()),
            Ok(large.clone()),
            Ok(Bytes::new()),
            Err(Status::unavailable("gone")),
        ];
        let call = CallMetrics::new(1, false).start(0);
        let source = Box::pin(futures::stream::iter(
            messages.map(|message| message.map(grpc::Piece::from)),
        ));
        let response = grpc::stream_response(source, Encoding::Identity, call);
        let (messages, status) = read_all(response).await;
        assert_eq!(messages, ["one".into(), large, Bytes::new()]);
        assert_eq!(status.unwrap().message(), "gone");
    }
}
