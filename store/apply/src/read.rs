//! Read-only txns. They read one revision of the store and need no log entry.

use mainstay_mvcc::{RangeResult, Store};
use mainstay_proto::{
    etcdserverpb::{
        RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest, TxnResponse,
        request_op::Request, response_op::Response,
    },
    mvccpb::KeyValue,
};

use crate::{ApplyError, compare::Reader, context::header, error::Failure, txn::Branch};

/// Whether both branches contain only ranges. A nested txn counts as a write, as in etcd.
pub fn is_read_only(txn: &TxnRequest) -> bool {
    let is_range = |op: &RequestOp| matches!(op.request, Some(Request::RequestRange(_)));
    txn.success.iter().chain(&txn.failure).all(is_range)
}

/// Executes a read-only txn (see [`is_read_only`]) at one revision of the store. An operation
/// other than a range is refused with `KeyNotFound`, like an empty operation.
pub fn read_txn(store: &Store, txn: &TxnRequest) -> Result<TxnResponse, ApplyError> {
    loop {
        let reader = StoreAtRevision {
            store,
            revision: store.revision(),
        };
        match reader.txn(txn) {
            Ok(response) => return Ok(response),
            // The revision was compacted during the read. This can happen only after newer writes, so
            // the next attempt reads a newer revision.
            Err(Failure::Refused(ApplyError::Compacted))
                if store.compact_revision() > reader.revision => {}
            Err(Failure::Refused(error)) => return Err(error),
            Err(Failure::Fatal(error)) => return Err(ApplyError::Store(error.to_string())),
        }
    }
}

/// The response to a range, without a header.
pub fn range_response(result: RangeResult) -> RangeResponse {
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

/// Reads the store at a fixed revision while writes continue.
struct StoreAtRevision<'a> {
    store: &'a Store,
    revision: i64,
}

impl StoreAtRevision<'_> {
    fn txn(&self, txn: &TxnRequest) -> Result<TxnResponse, Failure> {
        let branch = Branch::choose(self, txn)?;
        let ops = branch.ops(txn);
        for op in ops {
            let requested = self.range_request(op)?.revision;
            check_revision(requested, self.revision, self.store.compact_revision())?;
        }
        let mut responses = Vec::with_capacity(ops.len());
        for op in ops {
            let mut response = range_response(self.range(self.range_request(op)?)?);
            response.header = header(self.revision);
            responses.push(ResponseOp {
                response: Some(Response::ResponseRange(response)),
            });
        }
        let succeeded = branch.succeeded;
        Ok(TxnResponse {
            header: header(self.revision),
            succeeded,
            responses,
        })
    }

    fn range_request<'a>(&self, op: &'a RequestOp) -> Result<&'a RangeRequest, ApplyError> {
        match &op.request {
            Some(Request::RequestRange(range)) => Ok(range),
            _ => Err(ApplyError::KeyNotFound),
        }
    }
}

impl Reader for StoreAtRevision<'_> {
    fn record(&self, key: &[u8], _want_value: bool) -> Result<Option<KeyValue>, Failure> {
        let key = bytes::Bytes::copy_from_slice(key);
        let result = self.range(&RangeRequest {
            key,
            ..RangeRequest::default()
        })?;
        Ok(result.kvs.into_iter().next())
    }

    fn range(&self, request: &RangeRequest) -> Result<RangeResult, Failure> {
        if request.revision > 0 {
            return Ok(self.store.range(request)?);
        }
        let request = RangeRequest {
            revision: self.revision,
            ..request.clone()
        };
        Ok(self.store.range(&request)?)
    }
}
