//! The keys of the contenders for a lock or an election, and the requests that read and write these
//! keys. The keys are the same as in the etcd client library.

use std::sync::Arc;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse,
    compare::{CompareResult, CompareTarget, TargetUnion},
    range_request::{SortOrder, SortTarget},
    request_op::Request,
    response_op::Response,
};
use mainstay_proto::mvccpb::KeyValue;
use tonic::Status;

use crate::context::{Context, Reserved};
use crate::metadata::RequestMetadata;
use crate::services::kv;

/// The prefix of the keys: the name of the lock or election, and a slash. With the slash, the prefix for
/// `a` does not match the keys for `ab`.
pub fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// The end of the key range of a prefix.
fn range_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    if let Some(last) = end.last_mut() {
        // The last byte is a slash, so adding 1 cannot overflow.
        *last = last.saturating_add(1);
    }
    end.into()
}

/// The key of the contender with this lease: the prefix, then the lease id in hexadecimal, as Go prints it.
pub fn key(prefix: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let number = format!("{sign}{:x}", lease.unsigned_abs());
    [prefix, number.as_bytes()].concat().into()
}

/// A request for the key that was created first, without its value. A contender that waits must not hold the values of others.
pub fn first_key_request(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: range_end(prefix),
        limit: 1,
        keys_only: true,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..Default::default()
    }
}

/// The header of a read, and the first key that it has found.
pub type Found = (Option<ResponseHeader>, Option<KeyValue>);

/// Reads the key that was created first, with its value.
pub async fn read_leader(
    context: &Arc<Context>,
    metadata: &RequestMetadata,
    prefix: &Bytes,
) -> Result<Reserved<Found>, Status> {
    let request = RangeRequest {
        keys_only: false,
        ..first_key_request(prefix)
    };
    read(context, metadata, request).await
}

/// Reads linearizably.
pub async fn read(
    context: &Arc<Context>,
    metadata: &RequestMetadata,
    request: RangeRequest,
) -> Result<Reserved<Found>, Status> {
    let request = TxnRequest {
        success: vec![op(Request::RequestRange(request))],
        ..Default::default()
    };
    let (response, memory) = kv::txn(context.clone(), metadata.clone(), request)
        .await?
        .split();
    let header = response.header;
    Ok(memory.with((header, lists(response).into_iter().flatten().next())))
}

pub fn key_request(key: &Bytes) -> RangeRequest {
    RangeRequest {
        key: key.clone(),
        ..Default::default()
    }
}

pub fn put(key: &Bytes, value: Bytes, lease: i64) -> RequestOp {
    op(Request::RequestPut(PutRequest {
        key: key.clone(),
        value,
        lease,
        ..Default::default()
    }))
}

/// A put that changes only the modification revision and the version.
pub fn touch(key: &Bytes) -> RequestOp {
    op(Request::RequestPut(PutRequest {
        key: key.clone(),
        ignore_value: true,
        ignore_lease: true,
        ..Default::default()
    }))
}

pub fn delete(key: &Bytes) -> RequestOp {
    op(Request::RequestDeleteRange(DeleteRangeRequest {
        key: key.clone(),
        ..Default::default()
    }))
}

pub fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// A compare that is true if the key has this create revision. 0 means that the key does not exist.
pub fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Default::default()
    }
}

/// A compare that is true if the key was last written at this revision.
pub fn modified_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        target: CompareTarget::Mod as i32,
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..created_at(key, revision)
    }
}

/// The keys that each operation has read. Empty for writes.
pub fn lists(response: TxnResponse) -> Vec<Vec<KeyValue>> {
    let lists = response.responses.into_iter().map(|op| match op.response {
        Some(Response::ResponseRange(range)) => range.kvs,
        _ => Vec::new(),
    });
    lists.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_etcd_clients() {
        assert_eq!(&key(&prefix(b"l"), 0x3513_a214)[..], b"l/3513a214");
        assert_eq!(&key(&prefix(b""), -1)[..], b"/-1");
        assert_eq!(&range_end(&prefix(b"l"))[..], b"l0");
        assert_eq!(&key(&prefix(b"l"), i64::MIN)[..], b"l/-8000000000000000");
    }

    #[test]
    fn each_operation_has_a_list_which_is_empty_for_writes() {
        let kv = KeyValue {
            key: "k".into(),
            ..Default::default()
        };
        let range = mainstay_proto::etcdserverpb::RangeResponse {
            kvs: vec![kv.clone()],
            ..Default::default()
        };
        let response = TxnResponse {
            responses: vec![
                mainstay_proto::etcdserverpb::ResponseOp { response: None },
                mainstay_proto::etcdserverpb::ResponseOp {
                    response: Some(Response::ResponseRange(range)),
                },
            ],
            ..Default::default()
        };
        assert_eq!(lists(response), [vec![], vec![kv]]);
    }
}
