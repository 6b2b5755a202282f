//! One row for each RPC: a request of a tenant, and what it may get. In Base64, `aw==` is the key `k`, and `AA==` to `AA==`
//! are all keys.

use Expected::{Denied, Same, Varies};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// It succeeds, and the response does not depend on the other stores.
    Same,
    /// Like `Same`, but the response has a time or a random number.
    Varies,
    Denied,
}

/// The RPC, its path below `/v3/` if it has one, the request, and the result.
pub type Row = (&'static str, &'static str, &'static str, Expected);

const ALL_KEYS: &str = r#"{"key":"AA==","range_end":"AA=="}"#;
const LEASE: &str = r#"{"ID":7}"#;
const ALICE: &str = r#"{"name":"alice"}"#;
const READERS: &str = r#"{"role":"readers"}"#;
const SETTINGS: &str = r#"{"settings":{"name":"victim","clients":["thief"]},"replace":true}"#;
const LEADER: &str = r#"{"leader":{"name":"ZQ==","key":"ZS83","rev":6,"lease":7}}"#;

/// The rows run in this order in an empty store, whose client has the name `tenant`.
#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    ("Lease.LeaseGrant", "lease/grant", r#"{"ID":7,"TTL":600}"#, Same),
    ("KV.Put", "kv/put", r#"{"key":"aw==","value":"dg==","lease":7,"prev_kv":true}"#, Same),
    ("KV.Range", "kv/range", ALL_KEYS, Same),
    ("KV.RangeStream", "", ALL_KEYS, Same),
    ("KV.Txn", "kv/txn", r#"{"success":[{"request_range":{"key":"AA==","range_end":"AA==","count_only":true}}]}"#, Same),
    ("Watch.Watch", "watch", r#"{"create_request":{"key":"AA==","range_end":"AA==","start_revision":1}}"#, Same),
    ("KV.DeleteRange", "kv/deleterange", r#"{"key":"AA==","range_end":"AA==","prev_kv":true}"#, Same),
    ("KV.Compact", "kv/compaction", r#"{"revision":3,"physical":true}"#, Same),
    ("Lease.LeaseKeepAlive", "lease/keepalive", LEASE, Same),
    ("Lease.LeaseTimeToLive", "lease/timetolive", r#"{"ID":8,"keys":true}"#, Same),
    ("Lease.LeaseTimeToLive", "kv/lease/timetolive", r#"{"ID":7,"keys":true}"#, Varies),
    ("Lease.LeaseLeases", "lease/leases", "{}", Same),
    ("Lease.LeaseLeases", "kv/lease/leases", "{}", Same),
    ("Lock.Lock", "lock/lock", r#"{"name":"bA==","lease":7}"#, Same),
    ("Lock.Unlock", "lock/unlock", r#"{"key":"bC83"}"#, Same),
    ("Election.Campaign", "election/campaign", r#"{"name":"ZQ==","lease":7,"value":"dg=="}"#, Same),
    ("Election.Proclaim", "election/proclaim", LEADER, Same),
    ("Election.Leader", "election/leader", r#"{"name":"ZQ=="}"#, Same),
    ("Election.Observe", "election/observe", r#"{"name":"ZQ=="}"#, Same),
    ("Election.Resign", "election/resign", LEADER, Same),
    ("Lease.LeaseRevoke", "lease/revoke", LEASE, Same),
    ("Lease.LeaseGrant", "lease/grant", r#"{"ID":8,"TTL":600}"#, Same),
    ("Lease.LeaseRevoke", "kv/lease/revoke", r#"{"ID":8}"#, Same),
    ("Maintenance.Alarm", "maintenance/alarm", "{}", Same),
    ("Maintenance.Alarm", "maintenance/alarm", r#"{"action":"ACTIVATE","memberID":1,"alarm":"CORRUPT"}"#, Same),
    ("Maintenance.Alarm", "maintenance/alarm", r#"{"action":"DEACTIVATE","memberID":1,"alarm":"NOSPACE"}"#, Same),
    ("Maintenance.Status", "maintenance/status", "{}", Same),
    ("Maintenance.Defragment", "maintenance/defragment", "{}", Same),
    ("Maintenance.Hash", "maintenance/hash", "{}", Same),
    ("Maintenance.HashKV", "maintenance/hashkv", "{}", Same),
    ("Maintenance.Snapshot", "maintenance/snapshot", "{}", Same),
    ("Admin.Usage", "admin/usage", "{}", Same),
    ("Admin.Top", "admin/top", "{}", Same),
    ("Cluster.MemberList", "cluster/member/list", "{}", Same),

    ("Cluster.MemberAdd", "cluster/member/add", r#"{"peerURLs":["https://127.0.0.1:9"],"isLearner":true}"#, Denied),
    ("Cluster.MemberRemove", "cluster/member/remove", LEASE, Denied),
    ("Cluster.MemberUpdate", "cluster/member/update", r#"{"ID":7,"peerURLs":["https://127.0.0.1:9"]}"#, Denied),
    ("Cluster.MemberPromote", "cluster/member/promote", LEASE, Denied),
    ("Maintenance.MoveLeader", "maintenance/transfer-leadership", "{}", Denied),
    ("Maintenance.Downgrade", "maintenance/downgrade", r#"{"action":"ENABLE","version":"3.6"}"#, Denied),
    ("Replicas.Add", "admin/replica/add", "{}", Denied),
    ("Replicas.Declare", "admin/replica/declare", r#"{"id":7}"#, Denied),
    ("Replicas.List", "admin/replica/list", "{}", Denied),
    ("Replicas.Switch", "admin/replica/switch", r#"{"voters":[7]}"#, Denied),
    ("Replicas.Forget", "admin/replica/forget", "{}", Denied),
    ("Stores.Create", "admin/store/create", SETTINGS, Denied),
    ("Stores.Update", "admin/store/update", SETTINGS, Denied),
    ("Stores.Delete", "admin/store/delete", r#"{"name":"victim"}"#, Denied),
    ("Archive.Changes", "admin/archive/changes", r#"{"stamp":{"id":1}}"#, Denied),
    ("Archive.Export", "admin/archive/export", r#"{"store":1,"stamp":{"id":1}}"#, Denied),
    ("Archive.Prove", "admin/archive/prove", "{}", Denied),
    ("Migration.Describe", "admin/migration/describe", r#"{"store":"victim"}"#, Denied),
    ("Migration.Check", "admin/migration/check", r#"{"settings":{"name":"victim"}}"#, Denied),
    ("Migration.SetStandby", "admin/migration/setstandby", r#"{"store":1,"state":{"phase":"CLOSED","version":1}}"#, Denied),
    ("Migration.Replay", "admin/migration/replay", r#"{"store":1}"#, Denied),
    ("Migration.ExportClosed", "admin/migration/exportclosed", r#"{"store":1}"#, Denied),
    ("Stores.List", "admin/store/list", "{}", Denied),
    ("Stores.Restore", "admin/store/restore", SETTINGS, Denied),

    ("Auth.AuthStatus", "auth/status", "{}", Same),
    ("Auth.UserAdd", "auth/user/add", r#"{"name":"alice","password":"a"}"#, Same),
    ("Auth.RoleAdd", "auth/role/add", r#"{"name":"readers"}"#, Same),
    ("Auth.RoleGrantPermission", "auth/role/grant", r#"{"name":"readers","perm":{"key":"aw=="}}"#, Same),
    ("Auth.UserGrantRole", "auth/user/grant", r#"{"user":"alice","role":"readers"}"#, Same),
    ("Auth.UserChangePassword", "auth/user/changepw", r#"{"name":"alice","password":"b"}"#, Same),
    ("Auth.UserGet", "auth/user/get", ALICE, Same),
    ("Auth.UserList", "auth/user/list", "{}", Same),
    ("Auth.RoleGet", "auth/role/get", READERS, Same),
    ("Auth.RoleList", "auth/role/list", "{}", Same),
    ("Auth.RoleRevokePermission", "auth/role/revoke", r#"{"role":"readers","key":"aw=="}"#, Same),
    ("Auth.UserRevokeRole", "auth/user/revoke", r#"{"name":"alice","role":"readers"}"#, Same),
    ("Auth.RoleDelete", "auth/role/delete", READERS, Same),
    ("Auth.UserDelete", "auth/user/delete", ALICE, Same),
    ("Auth.UserAdd", "auth/user/add", r#"{"name":"root","password":"own"}"#, Same),
    ("Auth.UserGrantRole", "auth/user/grant", r#"{"user":"root","role":"root"}"#, Same),
    ("Auth.UserAdd", "auth/user/add", r#"{"name":"tenant","options":{"no_password":true}}"#, Same),
    ("Auth.UserGrantRole", "auth/user/grant", r#"{"user":"tenant","role":"root"}"#, Same),
    ("Auth.AuthDisable", "auth/disable", "{}", Same),
    ("Auth.AuthEnable", "auth/enable", "{}", Same),
    ("Auth.Authenticate", "auth/authenticate", r#"{"name":"root","password":"own"}"#, Varies),
    // The role root of a store is not that of the cluster.
    ("Stores.List", "admin/store/list", "{}", Denied),
    ("Cluster.MemberRemove", "cluster/member/remove", LEASE, Denied),
];

/// The pages outside of `/v3/`, and the status that a tenant gets.
pub const PAGES: &[(&str, u16)] = &[
    ("/metrics", 403),
    ("/member", 403),
    ("/member?watch=true", 403),
    ("/debug/vars", 403),
    ("/health", 200),
    ("/livez?verbose", 200),
    ("/readyz?verbose", 200),
    ("/version", 200),
];
