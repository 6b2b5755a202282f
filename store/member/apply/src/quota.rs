//! The quota, and the commands that active alarms forbid.

use mainstay_ids::StoreId;
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{AlarmType, PutRequest, RequestOp, TxnRequest, request_op::Request},
};

use crate::{ApplyError, context::Context, error::Failure, writers::Writers};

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

/// What limits the commands of one store, apart from its own alarms.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Space {
    /// The logical bytes of all other stores.
    pub bytes_of_others: i64,
    /// `None` for the default store, whose quota and alarms are those of the cluster.
    own_quota: Option<Quota>,
    is_cluster_full: bool,
    is_cluster_corrupt: bool,
}

impl Space {
    /// The caller must subtract the bytes of this store from `bytes_of_others`.
    pub(crate) fn of(writers: &Writers, store: StoreId) -> Space {
        let other = writers.others.get(&store);
        let is_active = |alarm| other.is_some() && writers.default.alarms.is_active(alarm);
        Space {
            bytes_of_others: writers.bytes,
            own_quota: other.map(|other| Quota::new(other.tenant.settings().quota_bytes)),
            is_cluster_full: is_active(AlarmType::Nospace),
            is_cluster_corrupt: is_active(AlarmType::Corrupt),
        }
    }

    /// Whether a standby of this size can grow.
    pub(crate) fn allows_standby(self, of_cluster: Quota, bytes: i64) -> bool {
        let total = bytes.saturating_add(self.bytes_of_others);
        match self.own_quota {
            Some(own) => {
                own.allows(bytes) && !self.is_cluster_full && total < of_cluster.for_standbys()
            }
            None => of_cluster.allows(total),
        }
    }

    /// Refuses a command that an active alarm forbids or that would exceed the quota. If the command
    /// would exceed the quota, this also raises a NOSPACE alarm for the member that received the
    /// request. The alarm stays active until it is disarmed, even if space is freed. A store that has space
    /// of its own gets no alarm when the cluster is full.
    pub(crate) fn admit(
        self,
        of_cluster: Quota,
        context: &mut Context<'_, '_, '_>,
        body: &Body,
    ) -> Result<(), Failure> {
        let is_corrupt = || self.is_cluster_corrupt || context.alarms.is_active(AlarmType::Corrupt);
        if is_forbidden_by_corrupt(body) && is_corrupt() {
            return Err(ApplyError::Corrupt.into());
        }
        let cost = cost(body);
        if cost == 0 {
            return Ok(());
        }
        if self.is_cluster_full || context.alarms.is_active(AlarmType::Nospace) {
            return Err(ApplyError::NoSpace.into());
        }
        let bytes = context.batch.logical_bytes().saturating_add(cost);
        let fits_cluster = of_cluster.allows(bytes.saturating_add(self.bytes_of_others));
        if self
            .own_quota
            .map_or(fits_cluster, |quota| quota.allows(bytes))
        {
            return fits_cluster.then_some(()).ok_or(ApplyError::NoSpace.into());
        }
        context
            .alarms
            .raise(context.batch, AlarmType::Nospace as i32, context.proposer)?;
        Err(ApplyError::NoSpace.into())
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

/// Whether an active CORRUPT alarm forbids the command. It forbids all changes of keys and leases.
fn is_forbidden_by_corrupt(body: &Body) -> bool {
    match body {
        Body::Put(_)
        | Body::DeleteRange(_)
        | Body::Txn(_)
        | Body::Compact(_)
        | Body::LeaseGrant(_)
        | Body::Replay(_)
        | Body::LeaseRevoke(_) => true,
        Body::Alarm(_)
        | Body::Stamp(_)
        | Body::StoreChange(_)
        | Body::Publish(_)
        | Body::ClusterVersion(_)
        | Body::Downgrade(_)
        | Body::Authenticate(_)
        | Body::AuthEnable(_)
        | Body::AuthDisable(_)
        | Body::UserAdd(_)
        | Body::UserChangePassword(_)
        | Body::UserDelete(_)
        | Body::UserGrantRole(_)
        | Body::UserRevokeRole(_)
        | Body::RoleAdd(_)
        | Body::RoleDelete(_)
        | Body::RoleGrantPermission(_)
        | Body::RoleRevokePermission(_) => false,
    }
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
