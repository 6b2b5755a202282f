//! The table of RPCs. An RPC that is not in this table cannot be called.
//!
//! A row has what the rest of the crate needs before it decodes a request: the kind of call, the
//! required permission, and whether a learner serves it. The permissions `Token` and `Root` are checked
//! before the handler is called, and again at apply if the request becomes a log entry. The other
//! permissions depend on the request, so the handler checks them.

use crate::shorten::shorten;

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

/// Whether a learner serves the RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Learner {
    Serves,
    /// Serves only serializable requests.
    Serializable,
    Refuses,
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
}

macro_rules! rpcs {
    ($($service:literal { $($method:ident $name:literal $kind:ident $right:ident $learner:ident;)*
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

// The columns: method, name in the path, kind, right, learner.
rpcs! {
    "etcdserverpb.KV" {
        Range "Range" Unary Keys Serializable;
        RangeStream "RangeStream" ServerStream Keys Refuses;
        Put "Put" Unary Keys Refuses;
        DeleteRange "DeleteRange" Unary Keys Refuses;
        Txn "Txn" Unary Keys Refuses;
        Compact "Compact" Unary Root Refuses;
    }
    "etcdserverpb.Watch" {
        Watch "Watch" Bidi Keys Refuses;
    }
    "etcdserverpb.Lease" {
        LeaseGrant "LeaseGrant" Unary Token Refuses;
        LeaseRevoke "LeaseRevoke" Unary LeaseKeys Refuses;
        LeaseKeepAlive "LeaseKeepAlive" Bidi LeaseKeys Refuses;
        LeaseTimeToLive "LeaseTimeToLive" Unary LeaseKeys Refuses;
        LeaseLeases "LeaseLeases" Unary LeaseKeys Refuses;
    }
    "etcdserverpb.Cluster" {
        MemberAdd "MemberAdd" Unary Root Refuses;
        MemberRemove "MemberRemove" Unary Root Refuses;
        MemberUpdate "MemberUpdate" Unary Root Refuses;
        MemberList "MemberList" Unary Token Refuses;
        MemberPromote "MemberPromote" Unary Root Refuses;
    }
    "etcdserverpb.Maintenance" {
        Alarm "Alarm" Unary Token Refuses;
        Status "Status" Unary Token Serves;
        Defragment "Defragment" Unary Root Refuses;
        Hash "Hash" Unary Root Refuses;
        HashKv "HashKV" Unary Root Refuses;
        Snapshot "Snapshot" ServerStream Root Serves;
        MoveLeader "MoveLeader" Unary Root Refuses;
        Downgrade "Downgrade" Unary Root Refuses;
    }
    "etcdserverpb.Auth" {
        AuthEnable "AuthEnable" Unary Root Refuses;
        AuthDisable "AuthDisable" Unary Root Refuses;
        AuthStatus "AuthStatus" Unary Public Refuses;
        Authenticate "Authenticate" Unary Public Refuses;
        UserAdd "UserAdd" Unary Root Refuses;
        UserGet "UserGet" Unary RootOrOwn Refuses;
        UserList "UserList" Unary Root Refuses;
        UserDelete "UserDelete" Unary Root Refuses;
        UserChangePassword "UserChangePassword" Unary Root Refuses;
        UserGrantRole "UserGrantRole" Unary Root Refuses;
        UserRevokeRole "UserRevokeRole" Unary Root Refuses;
        RoleAdd "RoleAdd" Unary Root Refuses;
        RoleGet "RoleGet" Unary RootOrOwn Refuses;
        RoleList "RoleList" Unary Root Refuses;
        RoleDelete "RoleDelete" Unary Root Refuses;
        RoleGrantPermission "RoleGrantPermission" Unary Root Refuses;
        RoleRevokePermission "RoleRevokePermission" Unary Root Refuses;
    }
    "v3lockpb.Lock" {
        Lock "Lock" Unary Keys Refuses;
        Unlock "Unlock" Unary Keys Refuses;
    }
    "v3electionpb.Election" {
        Campaign "Campaign" Unary Keys Refuses;
        Proclaim "Proclaim" Unary Keys Refuses;
        Leader "Leader" Unary Keys Refuses;
        Observe "Observe" ServerStream Keys Refuses;
        Resign "Resign" Unary Keys Refuses;
    }
    "mainstay.admin.Admin" {
        Usage "Usage" Unary Root Serves;
    }
    "grpc.health.v1.Health" {
        HealthCheck "Check" Unary Public Serves;
        HealthWatch "Watch" ServerStream Public Serves;
    }
    "grpc.reflection.v1.ServerReflection" {
        Reflection "ServerReflectionInfo" Bidi Public Serves;
    }
    "grpc.reflection.v1alpha.ServerReflection" {
        ReflectionAlpha "ServerReflectionInfo" Bidi Public Serves;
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
