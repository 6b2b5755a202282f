//! The KV service: Range, Put, DeleteRange, Txn and Compact. RangeStream is in `range_stream.rs`.

use std::sync::Arc;
use std::time::Instant;

use mainstay_apply::{Incomplete, Outcome};
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, TxnRequest, TxnResponse,
};
use prost::Message;
use tokio::sync::oneshot;
use tonic::Status;

use super::list::{self, List};
pub use super::range_stream::range_stream;
use mainstay_wire::grpc::{Encoding, Reply};

use super::{large_response, range, read_txn};
use crate::context::{Context, Reserved};
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::{check, header, spans};

/// The number of `DeleteRangeResponse.prev_kvs`.
const PREV_KVS_FIELD: u32 = 3;

/// Puts one key.
pub async fn put(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: PutRequest,
) -> Result<Reserved<PutResponse>, Status> {
    let started = Instant::now();
    let result = put_key(&context, metadata, request).await;
    context.metrics.put_seconds.observe(started, result.is_ok());
    result
}

async fn put_key(
    context: &Context,
    metadata: RequestMetadata,
    request: PutRequest,
) -> Result<Reserved<PutResponse>, Status> {
    check::put(&request)?;
    let metadata = metadata.in_span("put", || spans::put(&request));
    let encoded_bytes = request.encoded_len();
    let body = Body::Put(request);
    let reserved = context
        .reserve_response(context.tenant.response_bytes(&body))
        .await;
    let outcome = context.propose(&metadata, body, encoded_bytes).await?;
    let (outcome, memory) = context.complete((outcome, reserved)).await?.split();
    match outcome {
        Outcome::Put(mut response) => {
            response.header = header::complete(&context.node, response.header);
            Ok(memory.with(response))
        }
        _ => Err(wrong_outcome("put")),
    }
}

/// Reads keys. By default the result includes every write that was confirmed before the read began.
pub async fn range(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: RangeRequest,
    encoding: Encoding,
) -> Result<Reply, Status> {
    let started = Instant::now();
    let result = range_keys(&context, metadata, request, encoding).await;
    context
        .metrics
        .range_seconds
        .observe(started, result.is_ok());
    result
}

async fn range_keys(
    context: &Context,
    metadata: RequestMetadata,
    request: RangeRequest,
    encoding: Encoding,
) -> Result<Reply, Status> {
    if !request.serializable && context.node.is_ordinary_learner() {
        return Err(Error::NotSupportedForLearner.into());
    }
    check::range(&request)?;
    let metadata = metadata.in_span("range", || spans::range(&request));
    if !request.serializable {
        context.read_barrier().await?;
    }
    let permit = context
        .permit(&metadata, |check| check.range(&request))
        .await?;
    let started = Instant::now();
    let result = range::read_and_encode(context, request, encoding).await;
    context.metrics.reads.observe(started, result.is_ok());
    let result = result?;
    context.ensure_auth_unchanged(permit)?;
    Ok(result)
}

/// Deletes a key or a range.
pub async fn delete_range(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: DeleteRangeRequest,
    encoding: Encoding,
) -> Result<Reply, Status> {
    let ((response, unread), reserved) = delete(&context, metadata, request).await?.split();
    let Some(unread) = unread else {
        return large_response::encode(&context, reserved.with(response), encoding)
            .await
            .map(Reply::Whole);
    };
    let limits = context.response_limits.clone();
    let prepared = context.read_late(reserved, move |memory| {
        let records = unread
            .list(limits.list_format(PREV_KVS_FIELD), memory)
            .map_err(Error::from)?;
        List {
            head: response.encode_to_vec(),
            records,
            tail: Vec::new(),
        }
        .prepare(&limits, encoding, memory)
    });
    Ok(list::reply(&context, prepared.await?))
}

/// Also returns the previous records that apply has not read.
pub(super) async fn delete(
    context: &Context,
    metadata: RequestMetadata,
    request: DeleteRangeRequest,
) -> Result<Reserved<(DeleteRangeResponse, Option<Incomplete>)>, Status> {
    let started = Instant::now();
    let result = delete_keys(context, metadata, request).await;
    context
        .metrics
        .delete_seconds
        .observe(started, result.is_ok());
    let (outcome, reserved) = result?;
    let (outcome, unread) = match outcome {
        Outcome::Incomplete(unread) => (unread.outcome().clone(), Some(unread)),
        outcome => (outcome, None),
    };
    let Outcome::DeleteRange(mut response) = outcome else {
        return Err(wrong_outcome("delete range"));
    };
    response.header = header::complete(&context.node, response.header);
    Ok(reserved.with((response, unread)))
}

async fn delete_keys(
    context: &Context,
    metadata: RequestMetadata,
    request: DeleteRangeRequest,
) -> Result<(Outcome, Reserved<()>), Status> {
    check::delete_range(&request)?;
    let metadata = metadata.in_span("delete_range", || spans::delete_range(&request));
    let encoded_bytes = request.encoded_len();
    // The response has some places of records in memory, a piece, and one whole record.
    let bytes_max = 4 * context.response_limits.spare_bytes() + context.limits.request_bytes;
    let body = Body::DeleteRange(request);
    let reserved = context
        .reserve_response(context.tenant.response_bytes(&body).min(bytes_max))
        .await;
    Ok((
        context.propose(&metadata, body, encoded_bytes).await?,
        reserved,
    ))
}

/// Runs a txn. All its operations have the same revision.
pub async fn txn(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: TxnRequest,
) -> Result<Reserved<TxnResponse>, Status> {
    let started = Instant::now();
    let result = run_txn(&context, metadata, request).await;
    context.metrics.txn_seconds.observe(started, result.is_ok());
    result
}

async fn run_txn(
    context: &Context,
    metadata: RequestMetadata,
    request: TxnRequest,
) -> Result<Reserved<TxnResponse>, Status> {
    check::txn(&request, context.limits.txn_ops)?;
    let is_read_only = mainstay_apply::is_read_only(&request);
    let metadata = metadata.in_span("txn", || spans::txn(&request, is_read_only));
    if is_read_only {
        return read_txn::run(context, &metadata, request).await;
    }
    let bytes_max = context.response_limits.response_bytes_max();
    let (encoded_bytes, record_bytes) = (request.encoded_len(), context.limits.request_bytes);
    let body = Body::Txn(request);
    // The estimate has both branches. For a long response, a rehearsal finds the one that the compares select.
    let estimate = context.tenant.response_bytes(&body);
    let reserved = match &body {
        Body::Txn(txn)
            if estimate > 2 * record_bytes
                || context
                    .tenant
                    .may_return_too_much(txn, record_bytes, bytes_max) =>
        {
            Box::pin(read_txn::rehearse(context, &metadata, txn.clone())).await?
        }
        _ => context.reserve_response(estimate).await,
    };
    let outcome = context.propose(&metadata, body, encoded_bytes).await?;
    let (outcome, memory) = context.complete((outcome, reserved)).await?.split();
    match outcome {
        Outcome::Txn(mut response) => {
            response.header = header::complete(&context.node, response.header);
            Ok(memory.with(response))
        }
        _ => Err(wrong_outcome("txn")),
    }
}

/// Removes the history before a revision.
pub async fn compact(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: CompactionRequest,
) -> Result<CompactionResponse, Status> {
    let metadata = metadata.in_span("compact", || spans::compact(&request));
    let encoded_bytes = request.encoded_len();
    match context
        .propose(&metadata, Body::Compact(request), encoded_bytes)
        .await?
    {
        Outcome::Compact { revision } => {
            if request.physical {
                wait_until_compacted(&context, request.revision).await?;
            }
            Ok(CompactionResponse {
                header: Some(header::at(&context.node, revision)),
            })
        }
        _ => Err(wrong_outcome("compact")),
    }
}

/// Waits until the compacted revisions are removed, without a time limit (as in etcd).
async fn wait_until_compacted(context: &Context, revision: i64) -> Result<(), Status> {
    let (sender, receiver) = oneshot::channel();
    context
        .store()
        .when_compacted(revision, |result| drop(sender.send(result)));
    match receiver.await {
        Ok(result) => Ok(result.map_err(Error::from)?),
        // The store was closed, or replaced by a snapshot from the leader.
        Err(_) => Err(Error::Stopped.into()),
    }
}

/// Reports a bug: apply has returned the outcome of another command type.
pub(super) fn wrong_outcome(command: &'static str) -> Status {
    tracing::error!(command, "apply returned the outcome of another command");
    Error::Internal.into()
}
