//! The reads that only the response of a write needs: the ranges of a txn, and `prev_kv`.
//!
//! Apply does a few short ones itself. It notes the position of each other one, and the request reads there later, on a
//! thread that the other stores do not wait for. A member on which no request waits does none.

use std::sync::Arc;

use bytes::Bytes;
use mainstay_mvcc::{Mutation, Position};
use mainstay_proto::etcdserverpb::RangeRequest;

use crate::reply::outcome::{Parts, Reads};
use crate::{Incomplete, Outcome, Tenant};

/// What apply reads for one response. This covers the requests of Kubernetes. Such a response has no reserved memory, so it
/// must be too short to wait for the rate of its store.
const KEYS_MAX: usize = 8;
const BYTES_MAX: u64 = 192 << 10;

/// Call one of the methods for each range, put and delete, in their order.
pub(crate) struct ResponseReads {
    is_awaited: bool,
    operations: usize,
    keys: usize,
    bytes: u64,
    late: Reads,
}

impl ResponseReads {
    pub fn new(is_awaited: bool) -> ResponseReads {
        ResponseReads {
            is_awaited,
            operations: 0,
            keys: 0,
            bytes: 0,
            late: Reads::new(),
        }
    }

    /// Whether apply must read the previous records of a write. Call this before the write.
    pub fn needs_previous(
        &mut self,
        mutation: &Mutation<'_>,
        (key, range_end): (&Bytes, &Bytes),
        is_wanted: bool,
    ) -> bool {
        if !is_wanted {
            self.operations += 1;
            return false;
        }
        self.needs_range(mutation, &range_of(key, range_end))
    }

    /// Whether apply must read this range.
    pub fn needs_range(&mut self, mutation: &Mutation<'_>, request: &RangeRequest) -> bool {
        self.operations += 1;
        if !self.is_awaited {
            return false;
        }
        if request.range_end.is_empty() && request.revision <= 0 && self.keys < KEYS_MAX {
            let meta = mutation.key_meta(&request.key);
            let bytes =
                self.bytes + meta.map_or(0, |meta| request.key.len() as u64 + meta.value_bytes);
            if bytes <= BYTES_MAX {
                (self.keys, self.bytes) = (self.keys + 1, bytes);
                return true;
            }
        }
        let position = match request.revision {
            ..=0 => mutation.position(),
            revision => Position::after(revision),
        };
        self.late
            .insert(self.operations, (request.clone(), position));
        false
    }

    /// For a long delete, which is the only operation of its revision.
    pub fn of_long_delete((key, range_end): (&Bytes, &Bytes), revision: i64) -> ResponseReads {
        let read = (range_of(key, range_end), Position::after(revision - 1));
        ResponseReads {
            late: Reads::from([(1, read)]),
            ..ResponseReads::new(true)
        }
    }

    /// Call this before a later entry is committed, because that could be a compaction.
    pub fn attach_to(self, outcome: Outcome, tenant: &Tenant) -> Outcome {
        let Some(oldest) = self.late.values().map(|(_, position)| *position).min() else {
            return outcome;
        };
        Outcome::Incomplete(Incomplete(Arc::new(Parts {
            outcome,
            reads: self.late,
            hold: tenant.store().hold(oldest),
        })))
    }
}

pub(crate) fn range_of(key: &Bytes, range_end: &Bytes) -> RangeRequest {
    RangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        ..RangeRequest::default()
    }
}
