//! Read-only txns. They read one revision of the store and need no log entry.

use mainstay_mvcc::{PinnedRead, RangeResult, Store, work::ReadMemory};
use mainstay_proto::etcdserverpb::{
    RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest, TxnResponse,
    request_op::Request, response_op::Response,
};

use super::{compare::Branch, context::header};
use crate::{ApplyError, error::Failure, reply::outcome::check_size};

/// Whether both branches contain only ranges. A nested txn counts as a write, as in etcd.
pub fn is_read_only(txn: &TxnRequest) -> bool {
    let is_range = |op: &RequestOp| matches!(op.request, Some(Request::RequestRange(_)));
    txn.success.iter().chain(&txn.failure).all(is_range)
}

/// Executes a read-only txn (see [`is_read_only`]) at one revision of the store. An operation
/// other than a range is refused with `KeyNotFound`, like an empty operation.
pub fn read_txn(
    store: &Store,
    txn: &TxnRequest,
    memory: &dyn ReadMemory,
) -> Result<TxnResponse, ApplyError> {
    loop {
        let pinned = store
            .pin(0)
            .map_err(|error| Failure::from(error).of_read())?;
        match read_at(store, &pinned, txn, memory) {
            // The revision was compacted during the read. This can happen only after newer writes, so
            // the next attempt reads a newer revision.
            Err(Failure::Refused(ApplyError::Compacted))
                if store.compact_revision() > pinned.revision() =>
            {
                memory.keep(0)
            }
            result => return result.map_err(Failure::of_read),
        }
    }
}

/// The response to a range, without a header.
pub(crate) fn range_response(result: RangeResult) -> RangeResponse {
    let RangeResult {
        kvs,
        count,
        more,
        revision: _,
    } = result;
    RangeResponse {
        header: None,
        kvs,
        more,
        count,
    }
}

/// Refuses a revision that is compacted or in the future. Outside a txn, 0 and negative revisions mean
/// the latest one. Inside a txn, etcd also refuses a negative revision if it is below the compact
/// revision. The compact revision is -1 if nothing was compacted.
pub(crate) fn check_revision(
    requested: i64,
    current: i64,
    compacted: i64,
) -> Result<(), ApplyError> {
    if requested > current {
        return Err(ApplyError::FutureRevision);
    }
    if requested != 0 && requested < compacted {
        return Err(ApplyError::Compacted);
    }
    Ok(())
}

fn read_at(
    store: &Store,
    pinned: &PinnedRead,
    txn: &TxnRequest,
    memory: &dyn ReadMemory,
) -> Result<TxnResponse, Failure> {
    let (branch, revision) = (Branch::choose(pinned, txn)?, pinned.revision());
    let ops = branch.ops(txn);
    for op in ops {
        check_revision(
            range_request(op)?.revision,
            revision,
            store.compact_revision(),
        )?;
    }
    let mut responses = Vec::with_capacity(ops.len());
    for op in ops {
        let mut request = range_request(op)?.clone();
        if request.revision <= 0 {
            request.revision = revision;
        }
        check_size(store, memory)?;
        let mut response = range_response(store.range_within(&request, memory)?);
        response.header = header(revision);
        responses.push(ResponseOp {
            response: Some(Response::ResponseRange(response)),
        });
    }
    Ok(TxnResponse {
        header: header(revision),
        succeeded: branch.succeeded,
        responses,
    })
}

fn range_request(op: &RequestOp) -> Result<&RangeRequest, ApplyError> {
    match &op.request {
        Some(Request::RequestRange(range)) => Ok(range),
        _ => Err(ApplyError::KeyNotFound),
    }
}
