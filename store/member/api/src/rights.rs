//! The table of RPCs. An RPC that is not in this table cannot be called.
//!
//! A row has what the rest of the crate needs before it decodes a request: the kind of call, the
//! required permission, whether a learner and a standby serve it, and in which stores it works.
//! The permissions `Token` and `Root` are checked
//! before the handler is called, and again at apply if the request becomes a log entry. The other
//! permissions depend on the request, so the handler checks them.

use mainstay_wire::shorten::shorten;

/// Whether each side sends one message or many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcKind {
    Unary,
    ServerStream,
    Bidi,
}

impl RpcKind {
    /// The value of the label `grpc_type`.
    pub fn label(self) -> &'static str {
        match self {
            RpcKind::Unary => "unary",
            RpcKind::ServerStream => "server_stream",
            RpcKind::Bidi => "bidi_stream",
        }
    }
}

/// The permission that an RPC requires while authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// No credentials.
    Public,
    /// Valid credentials of any user.
    Token,
    /// Read or write permission for every key range in the request, including nested ones.
    Keys,
    /// Permission for the keys of the lease in the request.
    LeaseKeys,
    /// The role root.
    Root,
    /// The role root. A caller does not need this role to ask for its own user or for one of its own
    /// roles.
    RootOrOwn,
}

/// Whether a learner serves the RPC. A replica serves all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Learner {
    Serves,
    /// Serves only serializable requests.
    Serializable,
    Refuses,
}

/// In which stores the RPC works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The response does not depend on the data of a store, or it logs the client in. The header `mainstay-store` is ignored.
    Anywhere,
    /// It reads or changes only the store of its client.
    Store,
    /// Like `Store`. Root of the default store may also choose a store with the header `mainstay-store`.
    StoreOrRoot,
    /// It concerns all stores, so only the clients of the default store may call it.
    Cluster,
}

/// Whether a standby serves the RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InStandby {
    Open,
    /// Only for the clients of the default store. The backup job of a store that has moved away must fail.
    Host,
    /// Only with the header `mainstay-store`.
    Closed,
}

/// One RPC.
#[derive(Clone, Copy, Debug)]
pub struct Rpc {
    pub method: Method,
    /// The full name, `package.Service`.
    pub service: &'static str,
    pub name: &'static str,
    pub kind: RpcKind,
    pub right: Right,
    pub learner: Learner,
    pub scope: Scope,
    pub standby: InStandby,
}

macro_rules! rpcs {
    ($($service:literal { $($method:ident $name:literal $kind:ident $right:ident $learner:ident $scope:ident $standby:ident;)*
    })*) => {
        /// All RPCs of the server.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Method { $($($method,)*)* }

        /// The table, in the order of [`Method`].
        pub const RPCS: &[Rpc] = &[$($(Rpc {
            method: Method::$method,
            service: $service,
            name: $name,
            kind: RpcKind::$kind,
            right: Right::$right,
            learner: Learner::$learner,
            scope: Scope::$scope,
            standby: InStandby::$standby,
        },)*)*];

        /// Finds an RPC by the path of its HTTP/2 request.
        pub fn find(path: &str) -> Option<&'static Rpc> {
            let method = match path {
                $($(concat!("/", $service, "/", $name) => Method::$method,)*)*
                _ => return None,
            };
            RPCS.get(method as usize)
        }
    };
}

// The columns: method, name in the path, kind, right, learner, scope, standby.
rpcs! {
    "etcdserverpb.KV" {
        Range "Range" Unary Keys Serializable StoreOrRoot Closed;
        RangeStream "RangeStream" ServerStream Keys Refuses StoreOrRoot Closed;
        Put "Put" Unary Keys Refuses Store Closed;
        DeleteRange "DeleteRange" Unary Keys Refuses Store Closed;
        Txn "Txn" Unary Keys Refuses Store Closed;
        Compact "Compact" Unary Root Refuses StoreOrRoot Closed;
    }
    "etcdserverpb.Watch" {
        Watch "Watch" Bidi Keys Refuses StoreOrRoot Closed;
    }
    "etcdserverpb.Lease" {
        LeaseGrant "LeaseGrant" Unary Token Refuses Store Closed;
        LeaseRevoke "LeaseRevoke" Unary LeaseKeys Refuses Store Closed;
        LeaseKeepAlive "LeaseKeepAlive" Bidi LeaseKeys Refuses Store Closed;
        LeaseTimeToLive "LeaseTimeToLive" Unary LeaseKeys Refuses StoreOrRoot Closed;
        LeaseLeases "LeaseLeases" Unary LeaseKeys Refuses Store Closed;
    }
    "etcdserverpb.Cluster" {
        MemberAdd "MemberAdd" Unary Root Refuses Cluster Open;
        MemberRemove "MemberRemove" Unary Root Refuses Cluster Open;
        MemberUpdate "MemberUpdate" Unary Root Refuses Cluster Open;
        MemberList "MemberList" Unary Token Refuses Anywhere Open;
        MemberPromote "MemberPromote" Unary Root Refuses Cluster Open;
    }
    "etcdserverpb.Maintenance" {
        Alarm "Alarm" Unary Token Refuses StoreOrRoot Host;
        Status "Status" Unary Token Serves StoreOrRoot Open;
        Defragment "Defragment" Unary Root Refuses Store Host;
        Hash "Hash" Unary Root Refuses Store Host;
        HashKv "HashKV" Unary Root Refuses StoreOrRoot Host;
        Snapshot "Snapshot" ServerStream Root Serves StoreOrRoot Host;
        MoveLeader "MoveLeader" Unary Root Refuses Cluster Open;
        Downgrade "Downgrade" Unary Root Refuses Cluster Open;
    }
    "etcdserverpb.Auth" {
        AuthEnable "AuthEnable" Unary Root Refuses Store Closed;
        AuthDisable "AuthDisable" Unary Root Refuses Store Closed;
        AuthStatus "AuthStatus" Unary Public Refuses StoreOrRoot Host;
        Authenticate "Authenticate" Unary Public Refuses Anywhere Closed;
        UserAdd "UserAdd" Unary Root Refuses Store Closed;
        UserGet "UserGet" Unary RootOrOwn Refuses Store Closed;
        UserList "UserList" Unary Root Refuses Store Closed;
        UserDelete "UserDelete" Unary Root Refuses Store Closed;
        UserChangePassword "UserChangePassword" Unary Root Refuses Store Closed;
        UserGrantRole "UserGrantRole" Unary Root Refuses Store Closed;
        UserRevokeRole "UserRevokeRole" Unary Root Refuses Store Closed;
        RoleAdd "RoleAdd" Unary Root Refuses Store Closed;
        RoleGet "RoleGet" Unary RootOrOwn Refuses Store Closed;
        RoleList "RoleList" Unary Root Refuses Store Closed;
        RoleDelete "RoleDelete" Unary Root Refuses Store Closed;
        RoleGrantPermission "RoleGrantPermission" Unary Root Refuses Store Closed;
        RoleRevokePermission "RoleRevokePermission" Unary Root Refuses Store Closed;
    }
    "v3lockpb.Lock" {
        Lock "Lock" Unary Keys Refuses Store Closed;
        Unlock "Unlock" Unary Keys Refuses Store Closed;
    }
    "v3electionpb.Election" {
        Campaign "Campaign" Unary Keys Refuses Store Closed;
        Proclaim "Proclaim" Unary Keys Refuses Store Closed;
        Leader "Leader" Unary Keys Refuses Store Closed;
        Observe "Observe" ServerStream Keys Refuses Store Closed;
        Resign "Resign" Unary Keys Refuses Store Closed;
    }
    "mainstay.admin.Admin" {
        Usage "Usage" Unary Root Serves StoreOrRoot Host;
        Top "Top" Unary Root Serves StoreOrRoot Host;
    }
    "mainstay.admin.Stores" {
        StoreCreate "Create" Unary Root Refuses Cluster Open;
        StoreUpdate "Update" Unary Root Refuses Cluster Open;
        StoreDelete "Delete" Unary Root Refuses Cluster Open;
        StoreList "List" Unary Root Refuses Cluster Open;
        StoreRestore "Restore" Bidi Root Refuses Cluster Open;
    }
    "mainstay.admin.Replicas" {
        ReplicaAdd "Add" Unary Root Refuses Cluster Open;
        ReplicaDeclare "Declare" Unary Root Refuses Cluster Open;
        ReplicaList "List" Unary Root Refuses Cluster Open;
        ReplicaSwitch "Switch" Unary Root Refuses Cluster Open;
        ReplicaForget "Forget" Unary Root Refuses Cluster Open;
    }
    "mainstay.admin.Archive" {
        ArchiveChanges "Changes" Unary Root Refuses Cluster Open;
        ArchiveExport "Export" ServerStream Root Refuses Cluster Open;
        ArchiveProve "Prove" Unary Root Refuses Cluster Open;
    }
    "mainstay.admin.Migration" {
        MigrationDescribe "Describe" Unary Root Refuses Cluster Open;
        MigrationCheck "Check" Unary Root Refuses Cluster Open;
        MigrationSetStandby "SetStandby" Unary Root Refuses Cluster Open;
        MigrationReplay "Replay" Unary Root Refuses Cluster Open;
        MigrationExportClosed "ExportClosed" ServerStream Root Refuses Cluster Open;
    }
    "grpc.health.v1.Health" {
        HealthCheck "Check" Unary Public Serves Anywhere Open;
        HealthWatch "Watch" ServerStream Public Serves Anywhere Open;
    }
    "grpc.reflection.v1.ServerReflection" {
        Reflection "ServerReflectionInfo" Bidi Public Serves Anywhere Open;
    }
    "grpc.reflection.v1alpha.ServerReflection" {
        ReflectionAlpha "ServerReflectionInfo" Bidi Public Serves Anywhere Open;
    }
}

/// The error text for an unknown path, as in grpc-go.
pub fn unknown_method_text(path: &str) -> String {
    let path = &*shorten(path);
    let trimmed = path.strip_prefix('/').unwrap_or(path);
    let Some((service, name)) = trimmed.rsplit_once('/') else {
        return format!("malformed method name: {path:?}");
    };
    if RPCS.iter().any(|rpc| rpc.service == service) {
        format!("unknown method {name} for service {service}")
    } else {
        format!("unknown service {service}")
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_rpc_of_the_proto_files_is_in_the_table() {
        let files = FileDescriptorSet::decode(mainstay_proto::FILE_DESCRIPTORS).unwrap();
        let mut checked = 0;
        for file in &files.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let rpc = find(&path).unwrap_or_else(|| panic!("{path} is not in the table"));
                    let kind = match (method.client_streaming(), method.server_streaming()) {
                        (false, false) => RpcKind::Unary,
                        (false, true) => RpcKind::ServerStream,
                        _ => RpcKind::Bidi,
                    };
                    assert_eq!(rpc.kind, kind, "{path}");
                    checked += 1;
                }
            }
        }
        let in_table = RPCS
            .iter()
            .filter(|rpc| !rpc.service.starts_with("grpc."))
            .count();
        assert_eq!(checked, in_table);
    }

    #[test]
    fn the_table_has_the_order_of_the_methods() {
        for (at, rpc) in RPCS.iter().enumerate() {
            assert_eq!(rpc.method as usize, at);
            let path = format!("/{}/{}", rpc.service, rpc.name);
            assert_eq!(find(&path).map(|found| found.method), Some(rpc.method));
        }
    }

    #[test]
    fn only_health_reflection_and_two_auth_methods_are_public() {
        let public: Vec<_> = RPCS
            .iter()
            .filter(|rpc| rpc.right == Right::Public && !rpc.service.starts_with("grpc."))
            .map(|rpc| rpc.name)
            .collect();
        assert_eq!(public, ["AuthStatus", "Authenticate"]);
    }

    #[test]
    fn errors_for_unknown_names_are_those_of_grpc_go() {
        assert_eq!(
            unknown_method_text("/etcdserverpb.KV/Rename"),
            "unknown method Rename for service etcdserverpb.KV"
        );
        assert_eq!(
            unknown_method_text("/v2lockpb.Lock/Lock"),
            "unknown service v2lockpb.Lock"
        );
        assert_eq!(
            unknown_method_text("/nothing"),
            "malformed method name: \"/nothing\""
        );
    }
}
