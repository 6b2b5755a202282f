//! Describes an encoded request for the log. Only the fields that are named here are shown, so a
//! new kind of request cannot bring a value or password into the log.

use std::fmt::{self, Display, Formatter};

use bytes::Bytes;
use mainstay_apply::describe::{self, Keys, Text};
use mainstay_ids::MemberId;
use mainstay_proto::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use mainstay_proto::{admin, v3electionpb as election, v3lockpb as lock};
use prost::Message;

use crate::rights::Method;

const CLIENTS_MAX: usize = 64;
const VOTERS_MAX: usize = 64;

/// The keys, names or ids in the encoded request of a method.
pub struct Content<'a>(pub Method, pub &'a Bytes);

impl Content<'_> {
    fn show<T: Message + Default>(&self, show: impl FnOnce(&T) -> fmt::Result) -> fmt::Result {
        match T::decode(self.1.clone()) {
            Ok(request) if !self.1.is_empty() => show(&request),
            _ => Ok(()),
        }
    }
}

impl Display for Content<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Method::Put => self.show(|r| describe::put(f, r)),
            Method::Range | Method::RangeStream => self.show(|r| describe::range(f, r)),
            Method::DeleteRange => self.show(|r| describe::delete(f, r)),
            Method::Txn => self.show(|r| describe::txn(f, r)),
            Method::Compact => {
                self.show(|r: &pb::CompactionRequest| write!(f, "revision:{}", r.revision))
            }
            Method::LeaseGrant => self.show(|r: &pb::LeaseGrantRequest| lease(f, r.id)),
            Method::LeaseRevoke => self.show(|r: &pb::LeaseRevokeRequest| lease(f, r.id)),
            Method::LeaseKeepAlive => self.show(|r: &pb::LeaseKeepAliveRequest| lease(f, r.id)),
            Method::LeaseTimeToLive => self.show(|r: &pb::LeaseTimeToLiveRequest| lease(f, r.id)),
            Method::MemberRemove => {
                self.show(|r: &pb::MemberRemoveRequest| member(f, MemberId(r.id)))
            }
            Method::MemberUpdate => {
                self.show(|r: &pb::MemberUpdateRequest| member(f, MemberId(r.id)))
            }
            Method::MemberPromote => {
                self.show(|r: &pb::MemberPromoteRequest| member(f, MemberId(r.id)))
            }
            Method::MoveLeader => {
                self.show(|r: &pb::MoveLeaderRequest| member(f, MemberId(r.target_id)))
            }
            Method::Lock => self.show(|r: &lock::LockRequest| key(f, &r.name)),
            Method::Unlock => self.show(|r: &lock::UnlockRequest| key(f, &r.key)),
            Method::Campaign => self.show(|r: &election::CampaignRequest| key(f, &r.name)),
            Method::Leader | Method::Observe => {
                self.show(|r: &election::LeaderRequest| key(f, &r.name))
            }
            Method::Proclaim => self.show(|r: &election::ProclaimRequest| leader(f, &r.leader)),
            Method::Resign => self.show(|r: &election::ResignRequest| leader(f, &r.leader)),
            Method::MemberAdd => {
                self.show(|r: &pb::MemberAddRequest| name(f, "urls", &r.peer_ur_ls.join(",")))
            }
            Method::MigrationSetStandby => {
                self.show(|r: &admin::SetStandbyRequest| write!(f, "store:{}", r.store))
            }
            Method::Alarm => {
                self.show(|r: &pb::AlarmRequest| write!(f, "{:?} {:?}", r.action(), r.alarm()))
            }
            Method::StoreCreate | Method::StoreUpdate => {
                self.show(|r: &admin::CreateStoreRequest| {
                    r.settings.iter().try_for_each(|it| {
                        name(f, "name", &it.name)?;
                        it.clients
                            .iter()
                            .take(CLIENTS_MAX)
                            .try_for_each(|client| name(f, " client", client))
                    })
                })
            }
            Method::UserGrantRole | Method::UserRevokeRole => {
                self.show(|r: &pb::AuthUserGrantRoleRequest| {
                    name(f, "name", &r.user).and(name(f, " role", &r.role))
                })
            }
            Method::RoleGrantPermission => self.show(|r: &pb::AuthRoleGrantPermissionRequest| {
                name(f, "name", &r.name)?;
                r.perm.iter().try_for_each(|it| {
                    write!(f, " {:?} {}", it.perm_type(), Keys(&it.key, &it.range_end))
                })
            }),
            Method::RoleRevokePermission => self.show(|r: &pb::AuthRoleRevokePermissionRequest| {
                name(f, "name", &r.role)?;
                write!(f, " {}", Keys(&r.key, &r.range_end))
            }),
            Method::ReplicaAdd => {
                self.show(|r: &admin::AddReplicaRequest| name(f, "urls", &r.peer_urls.join(",")))
            }
            Method::ReplicaDeclare => {
                self.show(|r: &admin::DeclareReplicaRequest| member(f, MemberId(r.id)))
            }
            Method::ReplicaSwitch => self.show(|r: &admin::SwitchVotersRequest| {
                let voters = r.voters.iter().take(VOTERS_MAX).copied().map(MemberId);
                write!(f, "voters:{:?}", Vec::from_iter(voters))
            }),
            // The first field of all these requests is the name of a user, role or store.
            Method::Authenticate
            | Method::UserAdd
            | Method::UserGet
            | Method::UserDelete
            | Method::UserChangePassword
            | Method::StoreDelete
            | Method::RoleAdd
            | Method::RoleGet
            | Method::RoleDelete => {
                self.show(|r: &pb::AuthUserGetRequest| name(f, "name", &r.name))
            }
            _ => Ok(()),
        }
    }
}

fn name(f: &mut Formatter<'_>, field: &str, name: &str) -> fmt::Result {
    write!(f, "{field}:\"{}\"", Text(name.as_bytes()))
}

fn key(f: &mut Formatter<'_>, key: &[u8]) -> fmt::Result {
    Keys(key, b"").fmt(f)
}

fn leader(f: &mut Formatter<'_>, leader: &Option<election::LeaderKey>) -> fmt::Result {
    leader.iter().try_for_each(|leader| key(f, &leader.key))
}

fn lease(f: &mut Formatter<'_>, id: i64) -> fmt::Result {
    write!(f, "lease:{id:x}")
}

fn member(f: &mut Formatter<'_>, id: MemberId) -> fmt::Result {
    write!(f, "member:{id}")
}

/// Besides the writes, which `audit/write.rs` logs.
pub fn is_audited(method: Method, message: &Bytes, is_visit: bool) -> bool {
    is_administrative(method, message)
        || (is_visit
            && matches!(
                method,
                Method::Range | Method::RangeStream | Method::Txn | Method::Watch
            ))
        || matches!(
            method,
            Method::StoreCreate
                | Method::StoreUpdate
                | Method::StoreDelete
                | Method::StoreRestore
                | Method::MigrationSetStandby
                | Method::Snapshot
                | Method::ArchiveExport
                | Method::MigrationExportClosed
        )
}

/// Whether the request changes members, users, roles, alarms, the leader or the cluster version.
pub fn is_administrative(method: Method, message: &Bytes) -> bool {
    match method {
        Method::Alarm => pb::AlarmRequest::decode(message.clone())
            .is_ok_and(|request| request.action != AlarmAction::Get as i32),
        Method::MemberAdd
        | Method::MemberRemove
        | Method::MemberUpdate
        | Method::MemberPromote
        | Method::ReplicaAdd
        | Method::ReplicaDeclare
        | Method::ReplicaSwitch
        | Method::ReplicaForget
        | Method::MoveLeader
        | Method::Downgrade
        | Method::AuthEnable
        | Method::AuthDisable
        | Method::UserAdd
        | Method::UserDelete
        | Method::UserChangePassword
        | Method::UserGrantRole
        | Method::UserRevokeRole
        | Method::RoleAdd
        | Method::RoleDelete
        | Method::RoleGrantPermission
        | Method::RoleRevokePermission => true,
        _ => false,
    }
}
