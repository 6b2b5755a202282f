use bytes::Bytes;
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request as OpRequest};
use prost_reflect::DynamicMessage;

use crate::support::reflect::reflect;

/// Maximum length of a request's description in a report, in bytes.
const MAX_DESCRIPTION: usize = 1500;

/// One request to both servers. Lease and member ids are canonical: `normalise::Ids` maps them to the real ids.
#[derive(Clone, Debug)]
pub enum Request {
    Range(pb::RangeRequest),
    RangeStream(pb::RangeRequest),
    Put(pb::PutRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compact(pb::CompactionRequest),
    LeaseGrant(pb::LeaseGrantRequest),
    LeaseRevoke(pb::LeaseRevokeRequest),
    /// All requests are sent on one stream, which is then half-closed.
    LeaseKeepAlive(Vec<pb::LeaseKeepAliveRequest>),
    LeaseTimeToLive(pb::LeaseTimeToLiveRequest),
    LeaseLeases,
    MemberList(pb::MemberListRequest),
    /// URLs may be canonical, for example `peer-url-1`.
    MemberAdd(pb::MemberAddRequest),
    MemberRemove(pb::MemberRemoveRequest),
    MemberUpdate(pb::MemberUpdateRequest),
    MemberPromote(pb::MemberPromoteRequest),
    Alarm(pb::AlarmRequest),
    Status,
    Defragment,
    Hash,
    HashKv(pb::HashKvRequest),
    MoveLeader(pb::MoveLeaderRequest),
    Downgrade(pb::DowngradeRequest),
    WatchCreate {
        stream: usize,
        create: pb::WatchCreateRequest,
    },
    WatchCancel {
        stream: usize,
        id: i64,
    },
    WatchProgress {
        stream: usize,
    },
    /// A watch request without any field.
    WatchUnset {
        stream: usize,
    },
    /// Any bytes to any path, for unknown methods and invalid messages.
    Raw {
        path: &'static str,
        body: Bytes,
    },
}

impl Request {
    /// Chooses the member that gets the request, by its position. Position 0 was the leader when the
    /// clusters started.
    pub fn via(self, position: usize) -> Op {
        Op {
            member: position,
            ..Op::new(self)
        }
    }

    /// Whether a part of the response may come from the member's own state, which may be older than
    /// the leader's: for example the serializable reads of a txn, or the revision in the header of a
    /// lease grant.
    pub fn is_local(&self) -> bool {
        match self {
            Self::Range(range) | Self::RangeStream(range) => range.serializable,
            Self::Txn(_) | Self::LeaseTimeToLive(_) | Self::LeaseLeases => true,
            Self::LeaseKeepAlive(_) | Self::LeaseGrant(_) => true,
            Self::Status | Self::Defragment | Self::Hash | Self::HashKv(_) => true,
            Self::WatchCreate { .. } | Self::WatchCancel { .. } => true,
            Self::WatchProgress { .. } | Self::WatchUnset { .. } => true,
            _ => false,
        }
    }

    /// Returns the protobuf message, with the names and types of its fields. If the request has several
    /// messages, returns the first one. For raw bytes, returns `None`.
    pub fn message(&self) -> Option<DynamicMessage> {
        Some(match self {
            Self::Range(range) | Self::RangeStream(range) => reflect("RangeRequest", range),
            Self::Put(put) => reflect("PutRequest", put),
            Self::DeleteRange(delete) => reflect("DeleteRangeRequest", delete),
            Self::Txn(txn) => reflect("TxnRequest", txn),
            Self::Compact(compact) => reflect("CompactionRequest", compact),
            Self::LeaseGrant(grant) => reflect("LeaseGrantRequest", grant),
            Self::LeaseRevoke(revoke) => reflect("LeaseRevokeRequest", revoke),
            Self::LeaseKeepAlive(requests) => {
                let first = requests.first().copied().unwrap_or_default();
                reflect("LeaseKeepAliveRequest", &first)
            }
            Self::LeaseTimeToLive(lease) => reflect("LeaseTimeToLiveRequest", lease),
            Self::LeaseLeases => reflect("LeaseLeasesRequest", &pb::LeaseLeasesRequest {}),
            Self::MemberList(list) => reflect("MemberListRequest", list),
            Self::MemberAdd(add) => reflect("MemberAddRequest", add),
            Self::MemberRemove(remove) => reflect("MemberRemoveRequest", remove),
            Self::MemberUpdate(update) => reflect("MemberUpdateRequest", update),
            Self::MemberPromote(promote) => reflect("MemberPromoteRequest", promote),
            Self::Alarm(alarm) => reflect("AlarmRequest", alarm),
            Self::Status => reflect("StatusRequest", &pb::StatusRequest {}),
            Self::Defragment => reflect("DefragmentRequest", &pb::DefragmentRequest {}),
            Self::Hash => reflect("HashRequest", &pb::HashRequest {}),
            Self::HashKv(hash) => reflect("HashKVRequest", hash),
            Self::MoveLeader(to) => reflect("MoveLeaderRequest", to),
            Self::Downgrade(downgrade) => reflect("DowngradeRequest", downgrade),
            Self::WatchCreate { create, .. } => reflect("WatchCreateRequest", create),
            Self::WatchCancel { id, .. } => {
                let cancel = pb::WatchCancelRequest { watch_id: *id };
                reflect("WatchCancelRequest", &cancel)
            }
            Self::WatchProgress { .. } => {
                reflect("WatchProgressRequest", &pb::WatchProgressRequest {})
            }
            Self::WatchUnset { .. } => reflect("WatchRequest", &pb::WatchRequest::default()),
            Self::Raw { .. } => return None,
        })
    }

    pub fn describe(&self) -> String {
        let mut text = format!("{self:?}");
        if text.len() > MAX_DESCRIPTION {
            let mut end = MAX_DESCRIPTION;
            while !text.is_char_boundary(end) {
                end -= 1;
            }
            let length = text.len();
            text.truncate(end);
            text.push_str(&format!("… ({length} bytes)"));
        }
        text
    }
}

/// A request as an operation of a txn.
pub fn op(request: Request) -> pb::RequestOp {
    let operation = match request {
        Request::Range(range) => OpRequest::RequestRange(range),
        Request::Put(put) => OpRequest::RequestPut(put),
        Request::DeleteRange(delete) => OpRequest::RequestDeleteRange(delete),
        Request::Txn(txn) => OpRequest::RequestTxn(txn),
        other => panic!("a txn cannot contain {other:?}"),
    };
    pb::RequestOp {
        request: Some(operation),
    }
}

/// Metadata sent with a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Metadata {
    #[default]
    None,
    HasLeader,
    ApiVersion,
    /// `client-api-version` with bytes that are not UTF-8.
    BadApiVersion,
}

/// A request, its metadata, and the position of the member that gets it.
#[derive(Clone, Debug)]
pub struct Op {
    pub member: usize,
    pub metadata: Metadata,
    pub request: Request,
}

impl Op {
    pub fn new(request: Request) -> Self {
        Self {
            member: 0,
            metadata: Metadata::None,
            request,
        }
    }

    pub fn describe(&self) -> String {
        let request = self.request.describe();
        format!("member {} {:?} {request}", self.member, self.metadata)
    }
}

impl From<Request> for Op {
    fn from(request: Request) -> Self {
        Self::new(request)
    }
}
