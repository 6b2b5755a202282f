//! The RangeStream RPC: sends a long list in chunks. All chunks are read at the same revision.
//!
//! hyper asks for the next chunk while it sends one. So reading and sending overlap, and a slow client keeps two chunks in memory.

mod sorted;

use std::sync::Arc;

use bytes::Bytes;
use mainstay_mvcc::{
    PinnedRead,
    work::{KEY_MEMORY, ReadMemory},
};
use mainstay_proto::etcdserverpb::{
    RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader,
};
use mainstay_proto::mvccpb::KeyValue;
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream};
use prost::Message;
use tonic::Status;

use super::auth_monitor::AuthMonitor;
use super::leader;
use crate::context::Context;
use crate::error::Error;
use crate::limits::{STREAM_CHUNK_FACTOR, STREAM_FIRST_CHUNK_KEYS};
use crate::metadata::RequestMetadata;
use crate::{check, header, spans};

pub async fn range_stream<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream, Status> {
    let request: RangeRequest = messages.single().await?;
    check::range_stream(&request)?;
    let metadata = metadata.in_span("range_streaming", || spans::range_stream(&request));
    let auth_monitor = AuthMonitor::new(context.clone(), metadata.clone());
    if !request.serializable {
        context.read_barrier().await?;
    }
    let _ = context
        .permit(&metadata, |check| check.range(&request))
        .await?;
    let checked_request = request.clone();
    let chunks = Box::pin(chunks(context.clone(), request));
    let chunks = auth_monitor.guard(move |check| check.range(&checked_request), chunks);
    Ok(leader::guard(context, metadata, chunks))
}

fn chunks(
    context: Arc<Context>,
    request: RangeRequest,
) -> impl futures::Stream<Item = Result<Bytes, Status>> + Send {
    async_stream::try_stream! {
        let target_bytes = context.limits.request_bytes;
        let ids = header::at(&context.node, 0);
        let mut cursor = context
            .scan(move |store| Cursor::open(store, request, target_bytes))
            .await?;
        loop {
            let limits = context.response_limits.clone();
            let read = context.read(move |_, memory| {
                let mut cursor = cursor.clone();
                let (chunk, is_last) = cursor.chunk(ids, limits.spare_bytes(), memory)?;
                Ok((cursor, chunk, is_last))
            });
            let ((advanced_cursor, chunk, is_last), memory) = read.await?.split();
            cursor = advanced_cursor;
            yield memory.with(chunk).into_bytes();
            if is_last {
                break;
            }
        }
    }
}

/// The position of a stream in its range of keys.
#[derive(Clone)]
struct Cursor {
    pinned: PinnedRead,
    request: RangeRequest,
    /// The first key of the next chunk.
    next_key: Bytes,
    /// The number of keys in the range at the pinned revision.
    count: i64,
    /// The number of keys to send in the whole stream.
    keys_to_send: i64,
    /// The number of keys already sent.
    sent_keys: i64,
    /// The maximum number of keys in the next chunk.
    chunk_keys: usize,
    /// The target size of a chunk in bytes. If a chunk has less than half or more than twice this
    /// size, `chunk_keys` is adjusted for the next chunk.
    target_bytes: usize,
}

impl Cursor {
    fn open(
        store: &mainstay_mvcc::Store,
        request: RangeRequest,
        target_bytes: usize,
    ) -> Result<Cursor, Status> {
        let pinned = store.pin(request.revision).map_err(Error::from)?;
        let count = pinned
            .count(&request.key, &request.range_end)
            .map_err(Error::from)?;
        let limit = if request.limit > 0 {
            request.limit
        } else {
            i64::MAX
        };
        let keys_to_send = if request.count_only {
            0
        } else {
            count.min(limit)
        };
        let next_key = request.key.clone();
        let chunk_keys = STREAM_FIRST_CHUNK_KEYS;
        Ok(Cursor {
            pinned,
            request,
            next_key,
            count,
            keys_to_send,
            sent_keys: 0,
            chunk_keys,
            target_bytes,
        })
    }

    /// Returns the complete list, if it must be sorted and is short enough.
    fn read_sorted(&self, memory: &dyn ReadMemory) -> Result<Option<Vec<KeyValue>>, Status> {
        let Some(by) = sorted::target(&self.request).filter(|_| self.sent_keys == 0) else {
            return Ok(None);
        };
        let [keys_to_send, count] =
            [self.keys_to_send, self.count].map(|n| usize::try_from(n).unwrap_or(0));
        sorted::read(
            &self.pinned,
            &self.request,
            by,
            (keys_to_send, count),
            self.target_bytes,
            memory,
        )
    }

    /// Returns the next message, and whether it is the last. Only the last message has the fields
    /// `header`, `more` and `count`.
    fn chunk(
        &mut self,
        ids: ResponseHeader,
        bytes_max: usize,
        memory: &dyn ReadMemory,
    ) -> Result<(Bytes, bool), Status> {
        let left = self.keys_to_send.saturating_sub(self.sent_keys);
        let max_keys = self
            .chunk_keys
            .min(usize::try_from(left).unwrap_or(usize::MAX));
        let mut response = RangeResponse::default();
        if let Some(kvs) = self.read_sorted(memory)? {
            response.kvs = kvs;
        } else if max_keys > 0 {
            response.kvs = self
                .pinned
                .short_chunk(
                    (&self.next_key, &self.request.range_end),
                    (
                        max_keys.min(bytes_max / KEY_MEMORY),
                        bytes_max.min(STREAM_CHUNK_FACTOR * self.target_bytes),
                    ),
                    self.request.keys_only,
                    memory,
                )
                .map_err(Error::from)?;
        }
        self.sent_keys += response.kvs.len() as i64;
        if let Some(last) = response.kvs.last() {
            self.next_key = PinnedRead::next_key(&last.key);
        }
        let is_last = self.sent_keys >= self.keys_to_send || response.kvs.is_empty();
        let bytes = response.encoded_len();
        self.chunk_keys = next_chunk_keys(self.chunk_keys, bytes, self.target_bytes);
        if is_last {
            let revision = self.pinned.store_revision();
            response.header = Some(ResponseHeader { revision, ..ids });
            response.more = !self.request.count_only && self.sent_keys < self.count;
            response.count = self.count;
        }
        let message = RangeStreamResponse {
            range_response: Some(response),
        };
        Ok((message.encode_to_vec().into(), is_last))
    }
}

/// Returns the number of keys for the next chunk. The number doubles if the previous chunk had less
/// than half of `target_bytes`. It halves if that chunk had more than twice `target_bytes`.
fn next_chunk_keys(keys: usize, bytes: usize, target_bytes: usize) -> usize {
    if bytes < target_bytes / 2 {
        keys.saturating_mul(2)
    } else if bytes > target_bytes.saturating_mul(2) {
        (keys / 2).max(1)
    } else {
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_grow_and_shrink_towards_the_target() {
        assert_eq!(next_chunk_keys(10, 100, 1000), 20);
        assert_eq!(next_chunk_keys(20, 500, 1000), 20);
        assert_eq!(next_chunk_keys(20, 2000, 1000), 20);
        assert_eq!(next_chunk_keys(20, 2001, 1000), 10);
        assert_eq!(next_chunk_keys(1, 9000, 1000), 1);
    }
}
