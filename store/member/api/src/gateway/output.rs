//! Converts a gRPC response to JSON, in parts whose size follows the free memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use mainstay_admission::{Rank, memory::Grant};
use mainstay_wire::grpc::Body;
use mainstay_wire::grpc::ResponseReader;
use mainstay_wire::json::Writer;
use prost_reflect::MessageDescriptor;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::context::{Context, Reserved};
use crate::limits::INLINE_JSON_BYTES;

/// A part is in memory as protobuf, and about twice as long as JSON.
const COPIES: usize = 3;
/// A client is slow if it needs longer for a line. And a line waits this long for memory that other readers hold.
const PATIENCE: Duration = Duration::from_secs(3);

/// The JSON of a message, or a part of it.
pub struct Part {
    pub bytes: Bytes,
    pub is_first: bool,
    pub is_last: bool,
}

impl From<Bytes> for Part {
    fn from(bytes: Bytes) -> Part {
        Part {
            bytes,
            is_first: true,
            is_last: true,
        }
    }
}

pub struct JsonOutput {
    context: Arc<Context>,
    reader: ResponseReader,
    kind: MessageDescriptor,
    /// Each message of a stream becomes a line.
    has_lines: bool,
    /// The message that has begun, and the number of its bytes that are left.
    message: Option<(Writer, usize)>,
    /// When the last part was ready, if it was a long line.
    long_line_since: Option<Instant>,
    /// Whether a long line gets only spare memory.
    is_slow: bool,
}

impl JsonOutput {
    pub fn new(
        context: Arc<Context>,
        response: Response<Body>,
        kind: MessageDescriptor,
        has_lines: bool,
    ) -> JsonOutput {
        JsonOutput {
            context,
            reader: ResponseReader::new(response),
            kind,
            has_lines,
            message: None,
            long_line_since: None,
            is_slow: false,
        }
    }

    /// Call this when the transport has taken the previous part.
    pub async fn next(&mut self) -> Result<Option<Part>, Status> {
        if let Some(since) = self.long_line_since.take() {
            self.is_slow = since.elapsed() > PATIENCE;
        }
        let is_first = self.message.is_none();
        let (mut writer, rest) = match self.message.take() {
            Some(message) => message,
            None => match self.reader.begin_message().await? {
                Some(length) => (Writer::new(self.kind.clone(), length), length),
                None => return Ok(None),
            },
        };
        let is_line = is_first && self.has_lines;
        let (length, grant) = self.reserve(rest, is_line).await;
        let piece = self.reader.read(length).await?;
        let convert = move || {
            let mut text = Vec::with_capacity(length * 3 / 2 + 128);
            if is_line {
                text.extend(b"{\"result\":");
            }
            let written = writer.write(piece, &mut text);
            written.map(|()| (writer, text)).map_err(marshalling_error)
        };
        let (writer, mut text) = match length <= INLINE_JSON_BYTES {
            true => convert()?,
            false => self.context.scan(move |_| convert()).await?,
        };
        let is_last = length == rest;
        if is_last != writer.has_ended() {
            return Err(marshalling_error("a field is not complete"));
        }
        if is_last && self.has_lines {
            text.extend(b"}\n");
        }
        self.message = (!is_last).then_some((writer, rest - length));
        self.long_line_since = (is_line && is_last && grant.is_some()).then(Instant::now);
        Ok(Some(Part {
            bytes: Reserved::count(text, grant),
            is_first,
            is_last,
        }))
    }

    /// Chooses the length of the next part.
    async fn reserve(&mut self, rest: usize, is_line: bool) -> (usize, Option<Grant>) {
        if rest <= INLINE_JSON_BYTES {
            return (rest, None);
        }
        // Clients such as etcd3gw expect each line in one HTTP chunk.
        if is_line && rest <= self.context.response_limits.whole_bytes_max() {
            match self.wait_for_line(COPIES * rest).await {
                Some(grant) => return (rest, Some(grant)),
                None => self.is_slow = true,
            }
        }
        let limits = &self.context.response_limits;
        let length = limits.piece_bytes(0).clamp(INLINE_JSON_BYTES, rest);
        match limits.try_spare(COPIES * length) {
            Some(grant) => (length, Some(grant)),
            None => (INLINE_JSON_BYTES, None),
        }
    }

    /// The watchdog cannot take this memory back. So a slow client gets none that others wait for.
    async fn wait_for_line(&mut self, bytes: usize) -> Option<Grant> {
        if self.is_slow {
            return self.context.response_limits.try_spare(bytes);
        }
        let budget = &self.context.budget;
        let mut grant = pin!(budget.responses.take(bytes, Rank::After(bytes)));
        loop {
            match timeout(PATIENCE, &mut grant).await {
                Ok(grant) => return Some(grant),
                Err(_) if budget.are_readers_in_the_way() => return None,
                Err(_) => {}
            }
        }
    }
}

fn marshalling_error(error: impl std::fmt::Display) -> Status {
    Status::internal(format!("grpc: error marshalling: {error}"))
}
