//! Requests for scripts, with short names.

use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;

use crate::compare::request::Request;

/// Converts a text to bytes, one byte per character: `ÿ` becomes 0xff. Characters above 255 are not
/// supported.
pub fn bytes(text: &str) -> Bytes {
    text.chars()
        .map(|letter| u32::from(letter) as u8)
        .collect::<Vec<u8>>()
        .into()
}

pub fn put(key: &str, value: &str) -> Request {
    Request::Put(put_fields(key, value))
}

pub fn put_fields(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: bytes(key),
        value: bytes(value),
        ..pb::PutRequest::default()
    }
}

/// A put that attaches the key to a lease.
pub fn leased_put(key: &str, lease: i64) -> Request {
    Request::Put(pb::PutRequest {
        lease,
        ..put_fields(key, "v")
    })
}

pub fn get(key: &str) -> Request {
    Request::Range(range(key, ""))
}

pub fn get_all() -> Request {
    Request::Range(range("\0", "\0"))
}

pub fn get_at(key: &str, revision: i64) -> Request {
    Request::Range(pb::RangeRequest {
        revision,
        ..range(key, "")
    })
}

pub fn range(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: bytes(key),
        range_end: bytes(end),
        ..pb::RangeRequest::default()
    }
}

/// Two requests that read this range: a `Range` and a `RangeStream`.
pub fn both_reads(range: pb::RangeRequest) -> [Request; 2] {
    [Request::Range(range.clone()), Request::RangeStream(range)]
}

/// Like [`both_reads`], with a third request that only counts the keys in the range.
pub fn reads_and_count(range: pb::RangeRequest) -> [Request; 3] {
    let count = Request::Range(pb::RangeRequest {
        count_only: true,
        ..range.clone()
    });
    let [read, stream] = both_reads(range);
    [read, count, stream]
}

pub fn delete(key: &str, end: &str) -> Request {
    Request::DeleteRange(pb::DeleteRangeRequest {
        key: bytes(key),
        range_end: bytes(end),
        prev_kv: true,
    })
}

/// A txn without compares, so the server always executes the `success` branch.
pub fn txn(success: Vec<pb::RequestOp>, failure: Vec<pb::RequestOp>) -> Request {
    Request::Txn(pb::TxnRequest {
        success,
        failure,
        ..pb::TxnRequest::default()
    })
}

pub fn compact(revision: i64, physical: bool) -> Request {
    Request::Compact(pb::CompactionRequest { revision, physical })
}

pub fn hash(revision: i64) -> Request {
    Request::HashKv(pb::HashKvRequest { revision })
}

pub fn grant(id: i64, ttl: i64) -> Request {
    Request::LeaseGrant(pb::LeaseGrantRequest { ttl, id })
}

pub fn revoke(id: i64) -> Request {
    Request::LeaseRevoke(pb::LeaseRevokeRequest { id })
}

pub fn keep_alives(ids: &[i64]) -> Request {
    let ids = ids.iter().copied();
    Request::LeaseKeepAlive(ids.map(|id| pb::LeaseKeepAliveRequest { id }).collect())
}

pub fn time_to_live(id: i64) -> Request {
    Request::LeaseTimeToLive(pb::LeaseTimeToLiveRequest { id, keys: true })
}

pub fn members(linearizable: bool) -> Request {
    Request::MemberList(pb::MemberListRequest { linearizable })
}

pub fn watch(stream: usize, create: pb::WatchCreateRequest) -> Request {
    Request::WatchCreate { stream, create }
}

pub fn progress(stream: usize) -> Request {
    Request::WatchProgress { stream }
}

/// A watch of a range, for [`watch`].
pub fn create(key: &str, end: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: bytes(key),
        range_end: bytes(end),
        ..pb::WatchCreateRequest::default()
    }
}

/// Like [`create`], with the previous value in each event.
pub fn create_with_previous(key: &str, end: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        prev_kv: true,
        ..create(key, end)
    }
}

/// Like [`create`], but the watch starts at `start_revision`.
pub fn create_from(start_revision: i64, key: &str, end: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        start_revision,
        ..create(key, end)
    }
}
