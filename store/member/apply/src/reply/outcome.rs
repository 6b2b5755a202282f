//! Results of commands.

use std::{collections::BTreeMap, fmt, sync::Arc};

use mainstay_mvcc::{Hold, ListFormat, Listing, Position, RangeResult, Store, work::ReadMemory};
use mainstay_proto::entry::StoreRow;
use mainstay_proto::etcdserverpb::{
    AlarmMember, DeleteRangeResponse, LeaseGrantResponse, PutResponse, RangeRequest, ResponseOp,
    TxnResponse, response_op::Response,
};

use crate::{ApplyError, error::Failure};

/// The ranges of a txn may always have this size together.
pub(crate) const RANGES_BYTES_MIN: usize = 64 << 20;

/// The result of an applied command. Headers contain only the revision; the API adds the cluster id,
/// the member id and the term.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    /// One of the three above, without its longer reads.
    Incomplete(Incomplete),
    /// The compaction is committed. `revision` is the latest one of the store, not the compact
    /// revision.
    Compact {
        revision: i64,
    },
    LeaseGrant(LeaseGrantResponse),
    LeaseRevoke {
        revision: i64,
    },
    Alarm {
        alarms: Vec<AlarmMember>,
        revision: i64,
    },
    /// Users or roles were changed. `revision` is the latest one of the store.
    Auth {
        revision: i64,
    },
    /// A user has logged in with the entry at this index.
    Authenticated {
        index: u64,
        revision: i64,
    },
    /// The store that was created, changed or deleted.
    Store(Box<StoreRow>),
    /// The command has no result. It sets the attributes of a member, the cluster version, a downgrade
    /// job or a stamp, or it is a `LeaseRevoke` from an old term, which is ignored.
    Done,
}

/// The reply to the request, for the member that received it.
pub type Reply = Result<Outcome, ApplyError>;

/// The reads by the number of their operation.
pub(crate) type Reads = BTreeMap<usize, (RangeRequest, Position)>;

/// The outcome of an applied write, without some of its reads. While it exists, the store keeps compacted records.
#[derive(Clone)]
pub struct Incomplete(pub(crate) Arc<Parts>);

pub(crate) struct Parts {
    pub outcome: Outcome,
    pub reads: Reads,
    pub hold: Hold,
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

/// Refuses a further range of a txn whose response already has twice the size of the store.
pub(crate) fn check_size(store: &Store, memory: &dyn ReadMemory) -> Result<(), ApplyError> {
    match memory.taken() > RANGES_BYTES_MIN && memory.taken() > 2 * store.list_bytes() {
        true => Err(ApplyError::ResponseTooLarge),
        false => Ok(()),
    }
}
