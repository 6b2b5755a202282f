//! Reads what a txn would return before it is proposed. Otherwise it could delete values that its response has no room for.

use bytes::Bytes;
use mainstay_mvcc::{
    PinnedRead, Store,
    work::{KEY_MEMORY, ReadMemory},
};
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::{RangeRequest, TxnRequest, request_op::Request};

use crate::command::{compare::Branch, response_reads::range_of};
use crate::reply::outcome::{RANGES_BYTES_MIN, check_size};
use crate::{ApplyError, Tenant, error::Failure};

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

    /// Estimates from the index how large the response to a write would be now.
    pub fn response_bytes(&self, body: &Body) -> usize {
        let of_range = |range: RangeRequest| expected_bytes(&self.store(), &range);
        match body {
            Body::Put(put) if put.prev_kv => of_range(range_of(&put.key, &Bytes::new())),
            Body::DeleteRange(delete) if delete.prev_kv => {
                of_range(range_of(&delete.key, &delete.range_end))
            }
            Body::Txn(txn) => sum_of_ranges(txn, &of_range),
            _ => 0,
        }
    }
}

fn expected_bytes(store: &Store, range: &RangeRequest) -> usize {
    let size = store.estimate(&range.key, &range.range_end);
    let keys = match range.limit {
        _ if range.count_only => 0,
        ..=0 => size.keys,
        limit => size.keys.min(limit.unsigned_abs()),
    };
    let bytes = size.key_bytes + if range.keys_only { 0 } else { size.value_bytes };
    keys as usize * (KEY_MEMORY + (bytes / size.keys.max(1)) as usize)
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
    sum_of_ranges(txn, &of_range)
}

fn sum_of_ranges(txn: &TxnRequest, of_range: &impl Fn(RangeRequest) -> usize) -> usize {
    let ops = txn.success.iter().chain(&txn.failure);
    let sizes = ops.flat_map(|op| &op.request).map(|request| match request {
        Request::RequestTxn(inner) => sum_of_ranges(inner, of_range),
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

struct Span {
    from: Bytes,
    /// `None` for all later keys.
    end: Option<Bytes>,
}

impl Span {
    fn new(key: &Bytes, range_end: &Bytes) -> Span {
        let end = match range_end[..] {
            [] => Some(PinnedRead::next_key(key)),
            [0] => None,
            _ => Some(range_end.clone()),
        };
        Span {
            from: key.clone(),
            end,
        }
    }
}

/// Reads the parts of a range that lie in no gap. The gaps are sorted by their beginning.
fn read_around(
    store: &Store,
    mut rest: RangeRequest,
    gaps: &[Span],
    memory: &dyn ReadMemory,
) -> Result<(), Failure> {
    let Span { end, .. } = Span::new(&rest.key, &rest.range_end);
    let is_before_end = |key: &Bytes| end.as_ref().is_none_or(|end| key < end);
    for gap in gaps.iter().take_while(|gap| is_before_end(&gap.from)) {
        if rest.key < gap.from {
            let part = RangeRequest {
                range_end: gap.from.clone(),
                ..rest.clone()
            };
            let found = store.range_within(&part, memory)?.kvs.len() as i64;
            match rest.limit {
                ..=0 => {}
                limit if limit == found => return Ok(()),
                _ => rest.limit -= found,
            }
            rest.key = gap.from.clone();
        }
        match gap.end.clone().filter(is_before_end) {
            Some(after) => rest.key = rest.key.max(after),
            None => return Ok(()),
        }
    }
    store.range_within(&rest, memory)?;
    Ok(())
}

/// Takes the memory of the response that the txn would have now. The caller must have the permissions for the txn.
pub fn rehearse(
    store: &Store,
    txn: &TxnRequest,
    memory: &dyn ReadMemory,
) -> Result<(), ApplyError> {
    let read = || {
        let branch = Branch::choose(&store.pin(0)?, txn)?;
        let mut deleted: Vec<Span> = Vec::new();
        for request in branch.requests(txn) {
            if let Some(range) = returned_range(request) {
                check_size(store, memory)?;
                let gaps = if range.revision > 0 {
                    &[]
                } else {
                    deleted.as_slice()
                };
                read_around(store, range, gaps, memory)?;
            }
            if let Request::RequestDeleteRange(delete) = request {
                let span = Span::new(&delete.key, &delete.range_end);
                deleted.insert(deleted.partition_point(|it| it.from < span.from), span);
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
