//! Reads the messages and the status of a gRPC response.

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use tonic::{Code, Status};

use crate::error::WireError;
use crate::grpc::{Body, PREFIX_BYTES};

/// Reads one response, and no further than its caller asks.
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

    /// The length of the next message. After the last one, this returns the error of the call, or `None`.
    pub async fn begin_message(&mut self) -> Result<Option<usize>, Status> {
        if !self.fill_buffer().await? {
            return Ok(None);
        }
        let mut prefix = self.read(PREFIX_BYTES).await?;
        prefix.advance(1);
        Ok(Some(prefix.get_u32() as usize))
    }

    /// The next bytes of the message.
    pub async fn read(&mut self, length: usize) -> Result<Bytes, Status> {
        if self.buffer.len() >= length {
            return Ok(self.buffer.split_to(length));
        }
        let mut piece = BytesMut::with_capacity(length);
        while piece.len() < length {
            if !self.fill_buffer().await? {
                return Err(WireError::Internal.into());
            }
            let missing = length - piece.len();
            piece.extend_from_slice(&self.buffer.split_to(missing.min(self.buffer.len())));
        }
        Ok(piece.freeze())
    }

    /// Returns false at the end of the response.
    async fn fill_buffer(&mut self) -> Result<bool, Status> {
        while self.buffer.is_empty() {
            if let Some(end) = &mut self.end {
                return std::mem::replace(end, Ok(())).map(|()| false);
            }
            match self.body.frame().await {
                None => self.end = Some(Err(WireError::Internal.into())),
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
        Ok(true)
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
    use crate::grpc::{self, CallMetrics, Encoding};

    async fn read_all(response: Response<Body>) -> (Vec<Bytes>, Option<Status>) {
        let mut reader = ResponseReader::new(response);
        let mut messages = Vec::new();
        while let Some(length) = reader.begin_message().await.transpose() {
            match length {
                Ok(length) => messages.push(reader.read(length).await.unwrap()),
                Err(status) => return (messages, Some(status)),
            }
        }
        assert!(reader.begin_message().await.unwrap().is_none());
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
