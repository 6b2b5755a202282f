//! The writes of a client that has won: it changes the value of its key, or deletes the key.

use std::sync::Arc;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::{
    Compare, RangeRequest, RequestOp, ResponseHeader, TxnRequest, TxnResponse, request_op::Request,
};
use tonic::Status;

use super::keys::{created_at, delete, key_request, lists, modified_at, op, put};
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::services::kv;

/// Deletes the key, or with `created` only a key of this create revision.
///
/// If the call fails, its deletion can arrive after the client has won again. So it deletes only a version that it has seen.
pub async fn release(
    context: Arc<Context>,
    metadata: RequestMetadata,
    key: &Bytes,
    created: Option<i64>,
) -> Result<Option<ResponseHeader>, Status> {
    let read = RangeRequest {
        keys_only: true,
        ..key_request(key)
    };
    // If this member is behind, the first txn fails and returns the newest version.
    let local = context.store().range(&read).map_err(Error::from)?;
    let mut seen_at = local.kvs.first().map_or(0, |found| found.mod_revision);
    loop {
        let same_key = created.map(|revision| created_at(key, revision));
        let request = TxnRequest {
            compare: same_key
                .into_iter()
                .chain([modified_at(key, seen_at)])
                .collect(),
            success: vec![delete(key)],
            failure: vec![op(Request::RequestRange(read.clone()))],
        };
        let response = kv::txn(context.clone(), metadata.clone(), request)
            .await?
            .value;
        let header = response.header;
        match lists(response).into_iter().flatten().next() {
            Some(newer) if created.is_none_or(|revision| revision == newer.create_revision) => {
                seen_at = newer.mod_revision;
            }
            _ => return Ok(header),
        }
    }
}

/// Changes the value of the key of a contender if its create revision is `revision`.
pub async fn replace(
    context: Arc<Context>,
    metadata: RequestMetadata,
    key: &Bytes,
    revision: i64,
    value: Bytes,
    lease: i64,
) -> Result<TxnResponse, Status> {
    write_if(
        context,
        metadata,
        created_at(key, revision),
        put(key, value, lease),
    )
    .await
}

pub async fn write_if(
    context: Arc<Context>,
    metadata: RequestMetadata,
    condition: Compare,
    write: RequestOp,
) -> Result<TxnResponse, Status> {
    let request = TxnRequest {
        compare: vec![condition],
        success: vec![write],
        failure: Vec::new(),
    };
    Ok(kv::txn(context, metadata, request).await?.value)
}
