//! The state that one command can read and change.

use mainstay_auth::AuthUpdate;
use mainstay_ids::MemberId;
use mainstay_lease::LeaseUpdate;
use mainstay_mvcc::Batch;
use mainstay_proto::etcdserverpb::ResponseHeader;

use super::response_reads::ResponseReads;
use crate::state::alarm::Alarms;

/// Everything that a command needs while it is applied.
pub(crate) struct Context<'c, 'w, 'l> {
    pub batch: &'c mut Batch<'w>,
    pub leases: &'c mut LeaseUpdate<'l>,
    pub alarms: &'c mut Alarms,
    pub auth: &'c mut AuthUpdate<'l>,
    pub reads: ResponseReads,
    /// The member that received the request.
    pub proposer: MemberId,
    /// Term and index of the entry.
    pub term: u64,
    pub index: u64,
}

/// A header with only the revision. The API adds the cluster id, the member id and the term. In the
/// responses inside a txn, these three fields stay empty, as in etcd.
pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision,
        ..ResponseHeader::default()
    })
}

/// A key that moves from one lease to another when its mutation is finished; 0 means no lease.
pub(crate) struct Attachment {
    pub key: bytes::Bytes,
    pub from: i64,
    pub to: i64,
}

/// Updates the leases of the keys that a finished mutation changed.
pub(crate) fn attach_all(leases: &mut LeaseUpdate<'_>, attachments: Vec<Attachment>) {
    for Attachment { key, from, to } in attachments {
        leases.attach(&key, from, to);
    }
}
