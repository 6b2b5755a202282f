//! Reads what a txn would return before it is proposed. Otherwise it could delete values that its response has no room for.

use std::collections::HashSet;

use mainstay_mvcc::{
    Store,
    work::{KEY_MEMORY, ReadMemory},
};
use mainstay_proto::etcdserverpb::{RangeRequest, TxnRequest, request_op::Request};

use crate::read::{RANGES_BYTES_MIN, check_size};
use crate::{ApplyError, Tenant, error::Failure, response_reads::range_of, txn::Branch};

impl Tenant {
    /// Whether the response could exceed `bytes_max` or the bound for its ranges, if no record has more than `record_bytes`.
    pub fn may_return_too_much(
        &self,
        txn: &TxnRequest,
        record_bytes: usize,
        bytes_max: usize,
    ) -> bool {
        let exceeds = |store_bytes: usize, ranges_max: usize| {
            most_bytes(txn, KEY_MEMORY + record_bytes, store_bytes) > bytes_max.min(ranges_max)
        };
        // The first test needs no lock, and is enough for the txns of Kubernetes.
        exceeds(usize::MAX, RANGES_BYTES_MIN) && {
            let store_bytes = self.store().list_bytes();
            exceeds(store_bytes, RANGES_BYTES_MIN.max(2 * store_bytes))
        }
    }
}

fn most_bytes(txn: &TxnRequest, record_bytes: usize, store_bytes: usize) -> usize {
    let of_range = |range: RangeRequest| {
        let keys = match range.limit {
            _ if range.range_end.is_empty() || range.count_only => 1,
            ..=0 => usize::MAX,
            limit => limit as usize,
        };
        keys.saturating_mul(record_bytes).min(store_bytes)
    };
    let ops = txn.success.iter().chain(&txn.failure);
    let sizes = ops.flat_map(|op| &op.request).map(|request| match request {
        Request::RequestTxn(inner) => most_bytes(inner, record_bytes, store_bytes),
        request => returned_range(request).map_or(0, of_range),
    });
    sizes.fold(0, usize::saturating_add)
}

fn returned_range(request: &Request) -> Option<RangeRequest> {
    match request {
        Request::RequestRange(range) => Some(range.clone()),
        Request::RequestPut(put) if put.prev_kv => Some(range_of(&put.key, &Default::default())),
        Request::RequestDeleteRange(delete) if delete.prev_kv => {
            Some(range_of(&delete.key, &delete.range_end))
        }
        _ => None,
    }
}

/// Takes the memory of the response that the txn would have now. The caller must have the permissions for the txn.
pub fn rehearse(
    store: &Store,
    txn: &TxnRequest,
    memory: &dyn ReadMemory,
) -> Result<(), ApplyError> {
    let read = || {
        let branch = Branch::choose(&store.pin(0)?, txn)?;
        let mut deleted = HashSet::new();
        for request in branch.requests(txn) {
            if let Some(range) = returned_range(request)
                && (range.revision > 0 || !deleted.contains(&(&*range.key, &*range.range_end)))
            {
                check_size(store, memory)?;
                store.range_within(&range, memory)?;
            }
            if let Request::RequestDeleteRange(delete) = request {
                deleted.insert((&*delete.key, &*delete.range_end));
            }
        }
        Ok(())
    };
    match read().map_err(Failure::of_read) {
        // Only apply knows whether a revision exists at the txn's place in the log.
        Err(ApplyError::Compacted | ApplyError::FutureRevision) => Ok(()),
        result => result,
    }
}
