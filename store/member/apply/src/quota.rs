//! The quota, and what a command costs.

use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request},
};

/// The quota in bytes that applies if the configured quota is 0 (etcd's default).
const QUOTA_DEFAULT: i64 = 2 << 30;

/// Bytes that a put costs in addition to key and value (etcd's estimate of a record's overhead).
const PUT_OVERHEAD: i64 = 256;

/// Bytes that a lease costs (etcd's estimate).
const LEASE_COST: i64 = 64;

/// The limit for logical bytes. Apply checks this limit. All members have the same number of logical
/// bytes at the same entry, so they all raise the NOSPACE alarm at the same entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// `None` means no limit.
    bytes: Option<i64>,
}

impl Quota {
    pub fn new(bytes: i64) -> Quota {
        let bytes = match bytes {
            0 => Some(QUOTA_DEFAULT),
            bytes => (bytes > 0).then_some(bytes),
        };
        Quota { bytes }
    }

    /// A standby leaves the last tenth of a cluster to the stores that serve.
    pub fn for_standbys(self) -> i64 {
        self.bytes.map_or(i64::MAX, |quota| quota / 10 * 9)
    }

    pub fn allows(self, bytes: i64) -> bool {
        self.bytes.is_none_or(|quota| bytes < quota)
    }
}

/// The quota to write into an entry. In an entry, 0 means "this entry has no quota of its own", so a
/// configured 0 is written as the default quota.
pub(crate) fn for_entry(bytes: i64) -> i64 {
    match bytes {
        0 => QUOTA_DEFAULT,
        bytes => bytes,
    }
}

/// Estimates, as etcd does, how many bytes a command adds to the store. Returns 0 for commands that
/// NOSPACE does not forbid.
pub fn cost(body: &Body) -> i64 {
    match body {
        Body::Put(request) => put_cost(request),
        Body::Txn(request) => txn_cost(request),
        Body::LeaseGrant(_) => LEASE_COST,
        _ => 0,
    }
}

/// The cost of the more expensive branch, because it is not known yet which one is taken.
fn txn_cost(request: &TxnRequest) -> i64 {
    list_cost(&request.success).max(list_cost(&request.failure))
}

fn list_cost(list: &[RequestOp]) -> i64 {
    let cost = |op: &RequestOp| match &op.request {
        Some(Request::RequestPut(request)) => put_cost(request),
        Some(Request::RequestTxn(request)) => txn_cost(request),
        _ => 0,
    };
    list.iter().map(cost).fold(0, i64::saturating_add)
}

fn put_cost(request: &PutRequest) -> i64 {
    let bytes = request.key.len().saturating_add(request.value.len());
    PUT_OVERHEAD.saturating_add(i64::try_from(bytes).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key_len: usize, value_len: usize) -> RequestOp {
        let (key, value) = (vec![0; key_len].into(), vec![0; value_len].into());
        let put = PutRequest {
            key,
            value,
            ..PutRequest::default()
        };
        RequestOp {
            request: Some(Request::RequestPut(put)),
        }
    }

    #[test]
    fn a_txn_costs_as_much_as_its_more_expensive_branch() {
        let range = RequestOp {
            request: Some(Request::RequestRange(Default::default())),
        };
        let inner = TxnRequest {
            success: vec![put(1, 1), range.clone()],
            failure: vec![put(10, 1000)],
            ..TxnRequest::default()
        };
        assert_eq!(txn_cost(&inner), 256 + 1010);
        let nested = RequestOp {
            request: Some(Request::RequestTxn(inner)),
        };
        let outer = TxnRequest {
            success: vec![nested, put(2, 2)],
            failure: vec![put(3, 3)],
            ..TxnRequest::default()
        };
        assert_eq!(txn_cost(&outer), 256 + 1010 + 256 + 4);
        let reads = TxnRequest {
            success: vec![range],
            ..TxnRequest::default()
        };
        assert_eq!(cost(&Body::Txn(reads)), 0);
    }

    #[test]
    fn zero_is_the_default_and_negative_means_no_quota() {
        assert_eq!(Quota::new(0).bytes, Some(2 << 30));
        assert_eq!(Quota::new(-1).bytes, None);
        assert_eq!(Quota::new(5).bytes, Some(5));
    }
}
