//! Names of the buckets of etcd 3.7, and fixed keys of rows.

pub const ALARM: &[u8] = b"alarm";
pub const AUTH: &[u8] = b"auth";
pub const AUTH_ROLES: &[u8] = b"authRoles";
pub const AUTH_USERS: &[u8] = b"authUsers";
pub const CLUSTER: &[u8] = b"cluster";
pub const KEY: &[u8] = b"key";
pub const LEASE: &[u8] = b"lease";
pub const MEMBERS: &[u8] = b"members";
pub const MEMBERS_REMOVED: &[u8] = b"members_removed";
pub const META: &[u8] = b"meta";
/// Not in etcd. The bucket with the settings of a store, and the key of its only row.
pub const SETTINGS: &[u8] = b"settings";

/// Not in etcd. Only a standby has this bucket, so older releases refuse its backup. Its only row has the same name, and
/// the revision of the backup. It counts only at that revision, because an etcd would keep the bucket for ever.
pub const STANDBY: &[u8] = b"standby";
const STORES: &str = "store/";

/// What stands before the names of the buckets of another store than the default store.
pub fn store_prefix(store: &str) -> Vec<u8> {
    format!("{STORES}{store}/").into()
}

/// The store and the bucket in a name that has a [`store_prefix`].
pub fn split_store(name: &[u8]) -> Option<(&str, &[u8])> {
    let (store, bucket) = str::from_utf8(name)
        .ok()?
        .strip_prefix(STORES)?
        .split_once('/')?;
    Some((store, bucket.as_bytes()))
}

/// Rows of `auth`.
pub const AUTH_ENABLED: &[u8] = b"authEnabled";
pub const AUTH_REVISION: &[u8] = b"authRevision";
/// Row of `cluster`: the version as text.
pub const CLUSTER_VERSION: &[u8] = b"clusterVersion";
/// Row of `cluster`: a downgrade job as JSON.
pub const DOWNGRADE: &[u8] = b"downgrade";
/// Rows of `meta`. Revisions are encoded like keys of the bucket `key`; index and term are 8 bytes,
/// big-endian.
pub const CONF_STATE: &[u8] = b"confState";
pub const CONSISTENT_INDEX: &[u8] = b"consistent_index";
pub const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";
pub const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
pub const STORAGE_VERSION: &[u8] = b"storageVersion";
/// Only in the backup of a cluster with stores: the id of a store, or in the default store the highest id so far.
pub const STORE_ID: &[u8] = b"storeId";
/// Only in the backup of one store: its settings, which tell its owner.
pub const STORE_SETTINGS: &[u8] = b"storeSettings";
pub const TERM: &[u8] = b"term";

/// The storage version of an export if the store has no cluster version.
pub const VERSION: &str = "3.7.0";

/// The message in a row of the bucket `lease`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaseRow {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Granted TTL in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    /// Remaining seconds at a lease checkpoint, if checkpoints are enabled.
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}
