//! The paths below `/v3/` and their RPCs, as in etcd. `RangeStream` has no path.

use crate::rights::{Method, RPCS, Rpc};

/// Finds the RPC of a path. `path` is the part after `/v3/`.
pub fn find(path: &str) -> Option<&'static Rpc> {
    let (_, method) = ROUTES.iter().find(|(route, _)| *route == path)?;
    RPCS.get(*method as usize)
}

#[rustfmt::skip]
const ROUTES: &[(&str, Method)] = &[
    ("kv/range", Method::Range),
    ("kv/put", Method::Put),
    ("kv/deleterange", Method::DeleteRange),
    ("kv/txn", Method::Txn),
    ("kv/compaction", Method::Compact),
    // Older clients call these three lease RPCs with the prefix `kv/`.
    ("kv/lease/revoke", Method::LeaseRevoke),
    ("kv/lease/timetolive", Method::LeaseTimeToLive),
    ("kv/lease/leases", Method::LeaseLeases),
    ("watch", Method::Watch),
    ("lease/grant", Method::LeaseGrant),
    ("lease/revoke", Method::LeaseRevoke),
    ("lease/keepalive", Method::LeaseKeepAlive),
    ("lease/timetolive", Method::LeaseTimeToLive),
    ("lease/leases", Method::LeaseLeases),
    ("cluster/member/add", Method::MemberAdd),
    ("cluster/member/remove", Method::MemberRemove),
    ("cluster/member/update", Method::MemberUpdate),
    ("cluster/member/list", Method::MemberList),
    ("cluster/member/promote", Method::MemberPromote),
    ("maintenance/alarm", Method::Alarm),
    ("maintenance/status", Method::Status),
    ("maintenance/defragment", Method::Defragment),
    ("maintenance/hash", Method::Hash),
    ("maintenance/hashkv", Method::HashKv),
    ("maintenance/snapshot", Method::Snapshot),
    ("maintenance/transfer-leadership", Method::MoveLeader),
    ("maintenance/downgrade", Method::Downgrade),
    ("auth/enable", Method::AuthEnable),
    ("auth/disable", Method::AuthDisable),
    ("auth/status", Method::AuthStatus),
    ("auth/authenticate", Method::Authenticate),
    ("auth/user/add", Method::UserAdd),
    ("auth/user/get", Method::UserGet),
    ("auth/user/list", Method::UserList),
    ("auth/user/delete", Method::UserDelete),
    ("auth/user/changepw", Method::UserChangePassword),
    ("auth/user/grant", Method::UserGrantRole),
    ("auth/user/revoke", Method::UserRevokeRole),
    ("auth/role/add", Method::RoleAdd),
    ("auth/role/get", Method::RoleGet),
    ("auth/role/list", Method::RoleList),
    ("auth/role/delete", Method::RoleDelete),
    ("auth/role/grant", Method::RoleGrantPermission),
    ("auth/role/revoke", Method::RoleRevokePermission),
    ("lock/lock", Method::Lock),
    ("lock/unlock", Method::Unlock),
    ("election/campaign", Method::Campaign),
    ("election/proclaim", Method::Proclaim),
    ("election/leader", Method::Leader),
    ("election/observe", Method::Observe),
    ("election/resign", Method::Resign),
    // Not in etcd.
    ("admin/usage", Method::Usage),
    ("admin/top", Method::Top),
    ("admin/store/create", Method::StoreCreate),
    ("admin/store/update", Method::StoreUpdate),
    ("admin/store/delete", Method::StoreDelete),
    ("admin/store/list", Method::StoreList),
    ("admin/store/restore", Method::StoreRestore),
    ("admin/replica/add", Method::ReplicaAdd),
    ("admin/replica/declare", Method::ReplicaDeclare),
    ("admin/replica/list", Method::ReplicaList),
    ("admin/replica/switch", Method::ReplicaSwitch),
    ("admin/replica/forget", Method::ReplicaForget),
    ("admin/archive/changes", Method::ArchiveChanges),
    ("admin/archive/export", Method::ArchiveExport),
    ("admin/archive/prove", Method::ArchiveProve),
    ("admin/migration/describe", Method::MigrationDescribe),
    ("admin/migration/check", Method::MigrationCheck),
    ("admin/migration/setstandby", Method::MigrationSetStandby),
    ("admin/migration/replay", Method::MigrationReplay),
    ("admin/migration/exportclosed", Method::MigrationExportClosed),
];

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{TxnRequest, request_op::Request};
    use mainstay_wire::grpc::PREFIX_BYTES;
    use mainstay_wire::json::{MessageTypes, to_message};
    use prost::Message;

    use super::*;

    #[test]
    fn every_rpc_except_range_stream_has_a_path() {
        let etcd_rpcs = RPCS.iter().filter(|rpc| !rpc.service.starts_with("grpc."));
        for rpc in etcd_rpcs {
            let has_path = ROUTES.iter().any(|(_, method)| *method == rpc.method);
            assert_eq!(has_path, rpc.method != Method::RangeStream, "{}", rpc.name);
        }
    }

    #[test]
    fn every_path_has_message_types() {
        for (path, method) in ROUTES {
            let rpc = find(path).unwrap();
            assert_eq!(rpc.method, *method, "{path}");
            assert!(
                MessageTypes::of_method(rpc.service, rpc.name).is_some(),
                "{path}"
            );
        }
        assert!(find("kv/range/").is_none());
    }

    #[test]
    fn a_txn_of_the_maximum_depth_is_read() {
        let mut text = r#"{"success":[{"request_put":{"key":"YQ=="}}]}"#.to_owned();
        for _ in 1..mainstay_apply::TXN_DEPTH_MAX {
            text = format!(r#"{{"success":[{{"request_txn":{text}}}]}}"#);
        }
        let types = MessageTypes::of_method("etcdserverpb.KV", "Txn").unwrap();
        let message = to_message(text.as_bytes(), types.request).unwrap();
        let (mut txn, mut depth) = (TxnRequest::decode(&message[PREFIX_BYTES..]).unwrap(), 1);
        while let Some(Request::RequestTxn(inner)) = txn.success.pop().and_then(|op| op.request) {
            txn = inner;
            depth += 1;
        }
        assert_eq!(depth, mainstay_apply::TXN_DEPTH_MAX);
    }
}
