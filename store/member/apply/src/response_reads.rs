//! The reads that only the response of a write needs: the ranges of a txn, and `prev_kv`.
//!
//! Apply does a few short ones itself. It notes the position of each other one, and the request reads there later, on a
//! thread that the other stores do not wait for. A member on which no request waits does none.

use std::{collections::BTreeMap, fmt, sync::Arc};

use bytes::Bytes;
use mainstay_mvcc::{Hold, ListFormat, Listing, Mutation, Position, RangeResult, work::ReadMemory};
use mainstay_proto::etcdserverpb::{RangeRequest, ResponseOp, response_op::Response};

use crate::{ApplyError, Outcome, Tenant, error::Failure, read::check_size};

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

/// The reads by the number of their operation.
type Reads = BTreeMap<usize, (RangeRequest, Position)>;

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

/// The outcome of an applied write, without some of its reads. While it exists, the store keeps compacted records.
#[derive(Clone)]
pub struct Incomplete(Arc<Parts>);

struct Parts {
    outcome: Outcome,
    reads: Reads,
    hold: Hold,
}

impl Incomplete {
    /// Without the missing reads.
    pub fn outcome(&self) -> &Outcome {
        &self.0.outcome
    }

    /// The previous records of a plain delete.
    pub fn list(
        &self,
        format: ListFormat,
        memory: &dyn ReadMemory,
    ) -> Result<Listing, mainstay_mvcc::Error> {
        let first = self.0.reads.values().next();
        let (request, position) = first.ok_or(mainstay_mvcc::Error::KeyNotFound)?;
        self.0.hold.list(request, *position, format, memory)
    }

    /// Does the missing reads, which can take long.
    pub fn complete(&self, memory: &dyn ReadMemory) -> Result<Outcome, ApplyError> {
        let mut reader = LateReader {
            parts: &self.0,
            memory,
            operations: 0,
        };
        let mut outcome = self.0.outcome.clone();
        let filled = match &mut outcome {
            Outcome::Put(put) => reader
                .next()
                .map(|found| put.prev_kv = found.and_then(|mut it| it.kvs.pop())),
            Outcome::DeleteRange(delete) => reader
                .next()
                .map(|found| delete.prev_kvs = found.unwrap_or_default().kvs),
            Outcome::Txn(txn) => reader.fill(&mut txn.responses),
            _ => Ok(()),
        };
        filled.map(|()| outcome).map_err(Failure::of_read)
    }
}

struct LateReader<'a> {
    parts: &'a Parts,
    memory: &'a dyn ReadMemory,
    operations: usize,
}

impl LateReader<'_> {
    /// `None` if the next operation is complete already.
    fn next(&mut self) -> Result<Option<RangeResult>, Failure> {
        self.operations += 1;
        let Some((request, position)) = self.parts.reads.get(&self.operations) else {
            return Ok(None);
        };
        let hold = &self.parts.hold;
        check_size(hold.store(), self.memory)?;
        Ok(Some(hold.range(request, *position, self.memory)?))
    }

    fn fill(&mut self, responses: &mut [ResponseOp]) -> Result<(), Failure> {
        for response in responses.iter_mut().filter_map(|op| op.response.as_mut()) {
            if let Response::ResponseTxn(inner) = response {
                self.fill(&mut inner.responses)?;
                continue;
            }
            let Some(mut found) = self.next()? else {
                continue;
            };
            match response {
                Response::ResponseRange(range) => {
                    (range.kvs, range.count, range.more) = (found.kvs, found.count, found.more)
                }
                Response::ResponsePut(put) => put.prev_kv = found.kvs.pop(),
                Response::ResponseDeleteRange(delete) => delete.prev_kvs = found.kvs,
                Response::ResponseTxn(_) => {}
            }
        }
        Ok(())
    }
}

impl PartialEq for Incomplete {
    fn eq(&self, other: &Incomplete) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for Incomplete {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Incomplete").field(&self.0.outcome).finish()
    }
}
