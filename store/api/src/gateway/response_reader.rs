//! Reads the messages and the status of a gRPC response.

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use tonic::{Code, Status};

use crate::error::Error;
use crate::wire::grpc::{Body, PREFIX_BYTES};

/// Reads one response. It reads no further than the next message.
pub struct ResponseReader {
    body: Body,
    /// Received bytes that are not returned yet.
    buffer: Bytes,
    /// The status, once the response has ended.
    end: Option<Result<(), Status>>,
}

impl ResponseReader {
    pub fn new(response: Response<Body>) -> ResponseReader {
        let (head, body) = response.into_parts();
        ResponseReader {
            body,
            buffer: Bytes::new(),
            // A response without messages has its status in the headers.
            end: status(&head.headers),
        }
    }

    /// Returns the next message without its prefix. After the last one it returns the error of the
    /// call, or `None`.
    pub async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        loop {
            if let Some(message) = self.take_message() {
                return Some(Ok(message));
            }
            if let Some(end) = &mut self.end {
                return std::mem::replace(end, Ok(())).err().map(Err);
            }
            match self.body.frame().await {
                None => self.end = Some(Err(Error::Internal.into())),
                Some(Err(status)) => self.end = Some(Err(status)),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(mut chunk) => self.push(chunk.copy_to_bytes(chunk.remaining())),
                    Err(frame) => {
                        let trailers = frame.into_trailers().unwrap_or_default();
                        self.end = Some(status(&trailers).unwrap_or(Ok(())));
                    }
                },
            }
        }
    }

    fn push(&mut self, chunk: Bytes) {
        if self.buffer.is_empty() {
            self.buffer = chunk;
        } else {
            let mut joined = BytesMut::with_capacity(self.buffer.len() + chunk.len());
            joined.extend_from_slice(&self.buffer);
            joined.extend_from_slice(&chunk);
            self.buffer = joined.freeze();
        }
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let (&[_, a, b, c, d], rest) = self.buffer.split_first_chunk::<PREFIX_BYTES>()?;
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        if rest.len() < length {
            return None;
        }
        self.buffer.advance(PREFIX_BYTES);
        Some(self.buffer.split_to(length))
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
        let mut reader = ResponseReader::new(response);
        let mut messages = Vec::new();
        while let Some(message) = reader.next().await {
            match message {
                Ok(message) => messages.push(message),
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
        let source = Box::pin(futures::stream::iter(messages));
        let response = grpc::stream_response(source, Encoding::Identity, call);
        let (messages, status) = read_all(response).await;
        assert_eq!(messages, ["one".into(), large, Bytes::new()]);
        assert_eq!(status.unwrap().message(), "gone");
    }
}
