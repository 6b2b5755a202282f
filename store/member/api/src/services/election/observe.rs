//! Follows an election: sends each new leader and each value that it proclaims.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use mainstay_proto::etcdserverpb::ResponseHeader;
use mainstay_proto::mvccpb::{KeyValue, event::EventType};
use mainstay_proto::v3electionpb::{LeaderRequest, LeaderResponse};
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream};
use prost::Message;
use tonic::Status;

use crate::context::{Context, Reserved};
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::services::auth_monitor::AuthMonitor;
use crate::services::contest::{self, with_code_unknown};
use crate::services::key_watch::KeyWatch;
use crate::services::leader;

/// Opens the stream. It ends when its client disconnects.
pub async fn observe<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream, Status> {
    let request: LeaderRequest = messages.single().await?;
    let prefix = contest::prefix(&request.name);
    let auth_monitor = AuthMonitor::new(context.clone(), metadata.clone());
    let leaders = follow(context.clone(), metadata.clone(), prefix.clone());
    let first_key = contest::first_key_request(&prefix);
    let leaders = auth_monitor.guard(move |check| check.range(&first_key), Box::pin(leaders));
    let member = context.clone();
    let leaders = leaders.map(move |leader| match leader {
        Err(_) if member.has_stop_begun() => Err(Error::Stopped.into()),
        other => other.map_err(with_code_unknown),
    });
    Ok(leader::guard(context, metadata, Box::pin(leaders)))
}

fn follow(
    context: Arc<Context>,
    metadata: RequestMetadata,
    prefix: Bytes,
) -> impl futures::Stream<Item = Result<Bytes, Status>> + Send {
    async_stream::try_stream! {
        loop {
            let found = current_or_next_leader(&context, &metadata, &prefix).await?;
            let Some((header, leader)) = found else {
                continue;
            };
            let (key, from) = (Bytes::copy_from_slice(&leader.value.key), header.revision.saturating_add(1));
            yield encode_response(header, leader);
            let mut watch = KeyWatch::open(&context, key, Bytes::new(), from).await?;
            while let Some((header, event)) = watch.next().await? {
                if event.r#type() == EventType::Delete {
                    break;
                }
                if let Some(kv) = event.kv {
                    yield encode_response(header, reserve(&context, kv).await);
                }
            }
        }
    }
}

/// Returns the current leader, or waits for the next one. Returns `None` if the required history
/// was compacted.
async fn current_or_next_leader(
    context: &Arc<Context>,
    metadata: &RequestMetadata,
    prefix: &Bytes,
) -> Result<Option<(ResponseHeader, Reserved<KeyValue>)>, Status> {
    let ((header, found), memory) = contest::read_leader(context, metadata, prefix)
        .await?
        .split();
    let header = header.unwrap_or_default();
    if let Some(kv) = found {
        return Ok(Some((header, memory.with(kv))));
    }
    let range_end = contest::first_key_request(prefix).range_end;
    let from = header.revision.saturating_add(1);
    let mut watch = KeyWatch::open(context, prefix.clone(), range_end, from).await?;
    while let Some((header, event)) = watch.next().await? {
        if event.r#type() == EventType::Put
            && let Some(kv) = event.kv
        {
            // The header of the watch response can have a later revision than this event. Return the
            // revision of the event, because the next watch must start directly after it.
            let revision = kv.mod_revision;
            return Ok(Some((
                ResponseHeader { revision, ..header },
                reserve(context, kv).await,
            )));
        }
    }
    Ok(None)
}

async fn reserve(context: &Context, kv: KeyValue) -> Reserved<KeyValue> {
    let memory = context.response_limits.reserve(kv.encoded_len()).await;
    memory.with(kv)
}

fn encode_response(header: ResponseHeader, kv: Reserved<KeyValue>) -> Bytes {
    let (kv, memory) = kv.split();
    let response = LeaderResponse {
        header: Some(header),
        kv: Some(kv),
    };
    memory
        .with(Bytes::from(response.encode_to_vec()))
        .into_bytes()
}
