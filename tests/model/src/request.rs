//! The requests that the load generator sends, with the fields that the checkers need.

use serde::{Deserialize, Serialize};

/// One request. A transaction contains further requests: ranges, puts, deletes and nested
/// transactions. A `ttl` is in seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Range(Range),
    Put(Put),
    DeleteRange(DeleteRange),
    Txn(Txn),
    Compact { revision: i64 },
    LeaseGrant { id: i64, ttl: i64 },
    LeaseRevoke { id: i64 },
    LeaseKeepAlive { id: i64 },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    pub key: String,
    pub range_end: String,
    /// 0 requests the latest revision.
    pub revision: i64,
    /// 0 means no limit.
    pub limit: i64,
    pub serializable: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    pub key: String,
    pub value: String,
    pub lease: i64,
    pub prev_kv: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRange {
    pub key: String,
    pub range_end: String,
    pub prev_kv: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txn {
    pub compare: Vec<Compare>,
    pub success: Vec<Request>,
    pub failure: Vec<Request>,
}

/// One condition of a transaction, on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    pub key: String,
    pub relation: Relation,
    pub target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Relation {
    Equal,
    Greater,
    Less,
    NotEqual,
}

/// The compared field of the key, and the value it is compared with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    Version(i64),
    Create(i64),
    Mod(i64),
    Value(String),
    Lease(i64),
}

impl Request {
    /// A linearizable read of one key.
    #[must_use]
    pub fn get(key: &str) -> Request {
        Request::Range(Range {
            key: key.into(),
            ..Range::default()
        })
    }

    /// A put without a lease. It does not request the previous value.
    #[must_use]
    pub fn put(key: &str, value: &str) -> Request {
        Request::put_with_lease(key, value, 0)
    }

    #[must_use]
    pub fn put_with_lease(key: &str, value: &str, lease: i64) -> Request {
        Request::Put(Put {
            key: key.into(),
            value: value.into(),
            lease,
            prev_kv: false,
        })
    }

    /// Deletes a range, or one key if `range_end` is empty.
    #[must_use]
    pub fn delete(key: &str, range_end: &str, prev_kv: bool) -> Request {
        Request::DeleteRange(DeleteRange {
            key: key.into(),
            range_end: range_end.into(),
            prev_kv,
        })
    }

    /// Whether the response may be older than what the cluster has acknowledged. This includes
    /// keep-alives: in etcd, the member that gets the request fills in the response header from its own
    /// state, before the lease is renewed.
    #[must_use]
    pub fn may_be_stale(&self) -> bool {
        match self {
            Request::Range(range) => range.serializable,
            Request::LeaseKeepAlive { .. } => true,
            _ => false,
        }
    }

    /// The request itself, or the operations in both branches of a transaction.
    #[must_use]
    pub fn operations(&self) -> Vec<&Request> {
        match self {
            Request::Txn(txn) => {
                let branches = txn.success.iter().chain(&txn.failure);
                branches.flat_map(Request::operations).collect()
            }
            _ => vec![self],
        }
    }

    /// All puts among [`Self::operations`].
    pub fn puts(&self) -> impl Iterator<Item = &Put> {
        let operations = self.operations().into_iter();
        operations.filter_map(|operation| match operation {
            Request::Put(put) => Some(put),
            _ => None,
        })
    }
}
