//! Results of commands.

use mainstay_proto::entry::StoreRow;
use mainstay_proto::etcdserverpb::{
    AlarmMember, DeleteRangeResponse, LeaseGrantResponse, PutResponse, TxnResponse,
};

use crate::{ApplyError, Incomplete};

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
